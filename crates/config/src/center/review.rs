//! Checks of a document that need more than a parser: its previous version, the other documents, or
//! the registry. Internal: this interface can change in any release.

use std::sync::Arc;

use catena_client::{pb::RangeRequest, request};
use futures_util::future::BoxFuture;
use serde_json::Value;

use super::{Change, ConfigCenter, publish::check_content};
pub use crate::documents::Override;
use crate::{AppName, DocumentName, Error, Format, Result, documents::KeyKind};

/// Judges documents for a [`ConfigCenter`].
pub trait Reviewer: Send + Sync {
    /// The application for which this one is another name, if there is one.
    fn main_name(&self, application: &str) -> Option<&'static str>;

    /// The applications that would read a document, but that this system does not use. Their parsers do
    /// not apply, so other programs can have their names.
    fn unused<'a>(&'a self, name: &'a DocumentName) -> BoxFuture<'a, Vec<&'static str>>;

    /// Why the document must not be published: a path in it, and a message.
    fn refusal<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Option<(String, String)>>;

    /// The parts of the document that may not do what was meant.
    fn warnings<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Vec<String>>;
}

/// A version of a document, and what it changes. Sealed values are not decrypted.
pub struct Draft<'a> {
    /// The centre that would publish it.
    pub center: &'a ConfigCenter,
    /// Its name.
    pub name: &'a DocumentName,
    /// Its own values; null unless it is a map.
    pub tree: Value,
    /// Whether it has only white space.
    pub is_blank: bool,
    /// Whether it is for some instances only.
    pub is_gray: bool,
    /// One entry for each application that has a parser, and would use the document.
    pub effects: Vec<Effect>,
    /// The result of [`Reviewer::unused`].
    pub unused: Vec<&'static str>,
}

/// What a document changes for one application.
pub struct Effect {
    /// The application. Its table has the same name.
    pub application: String,
    /// The merged documents without the change.
    pub before: Value,
    /// The merged documents with the change.
    pub after: Value,
    /// The values of the table that have no effect without the change.
    pub overrides_before: Vec<Override>,
    /// The values of the table that have no effect with the change.
    pub overrides: Vec<Override>,
    /// The parser's warnings about this document.
    pub(super) warnings: Vec<String>,
}

impl ConfigCenter {
    /// Lets `reviewer` judge each document that the parsers accept.
    #[doc(hidden)]
    #[must_use]
    pub fn with_reviewer(mut self, reviewer: Arc<dyn Reviewer>) -> Self {
        self.reviewer = Some(reviewer);
        self
    }

    /// The application for which this one is another name, or else this one.
    #[doc(hidden)]
    pub fn main_name<'a>(&self, application: &'a str) -> &'a str {
        let reviewer = self.reviewer.as_ref();
        let main = reviewer.and_then(|it| it.main_name(application));
        main.unwrap_or(application)
    }

    /// The application that is meant: `mesh` for `catena-mesh`. Documents that an earlier release has
    /// stored under the other name stay there, so that name is kept if it has `doc`, or any document
    /// for `None`.
    #[doc(hidden)]
    pub async fn resolve(&self, app: &AppName, doc: Option<&str>) -> Result<AppName> {
        let main = self.main_name(app.app());
        if main == app.app() {
            return Ok(app.clone());
        }

        let stored = match doc {
            Some(doc) => request::get(app.document(doc)?.key(KeyKind::Document)),
            None => request::get_prefix(app.prefix(KeyKind::Document)),
        };

        let count = self.kv.range(RangeRequest {
            count_only: true,
            ..stored
        });
        match count.await {
            Ok(response) if response.count > 0 => Ok(app.clone()),
            Err(error) if error.is_transient() => Err(error.into()),
            // The user may have rights only for the main name.
            Ok(_) | Err(_) => AppName::new(app.ns(), main),
        }
    }

    /// The parts of the stored document, or of a change to it, that have no effect or may not do what
    /// was meant. If the store does not answer, there are none.
    #[doc(hidden)]
    pub async fn warnings(&self, name: &DocumentName, change: Option<&Change>) -> Vec<String> {
        let Ok((stored, _)) = self.read(name).await else {
            return Vec::new();
        };

        let current = stored.content.as_ref().map(|it| &it.value);
        let Some(content) = change.map(|change| &change.content).or(current) else {
            return Vec::new();
        };

        let format = change.and_then(|change| change.format);
        let format: Format = format.unwrap_or_else(|| stored.meta_or_default(name, content).format);
        let draft = match self.draft(name, format, content, false).await {
            Ok((draft, _)) => draft,
            Err(Error::Store(_)) => return Vec::new(),
            Err(error) => return vec![format!("the document is rejected: {error}")],
        };

        let of_parsers = draft.effects.iter().flat_map(|effect| &effect.warnings);
        let mut warnings: Vec<_> = of_parsers.cloned().collect();
        if let Err(error) = check_content(name, format, content, None) {
            warnings.push(format!(
                "only programs with a parser of their own can use the document: {error}"
            ));
        }
        if let Some(reviewer) = &self.reviewer {
            warnings.extend(reviewer.warnings(&draft).await);
        }

        if change.is_none() && !draft.effects.is_empty() {
            let revision = stored.content.as_ref().map_or(0, |it| it.mod_revision);
            warnings.extend(self.gray_rules_before(name, revision).await.iter().map(|rule| {
                format!("the instances of the gray rule {rule} keep its older content: abort or renew the rule")
            }));
        }

        warnings.sort();
        warnings.dedup();
        warnings
    }

    /// The stored documents of an application with a parser, merged.
    #[doc(hidden)]
    pub async fn merged(&self, ns: &str, application: &str) -> Option<Value> {
        let parser = self.parsers.iter().find(|it| it.application == application);
        parser?.merged(self, ns).await
    }
}
