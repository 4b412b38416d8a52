//! Checks of a document that need more than a parser: its previous version, the other documents, or
//! the registry. Internal: this interface can change in any release.

use std::{collections::BTreeSet, sync::Arc};

use catena_client::{pb::RangeRequest, request};
use futures_util::future::BoxFuture;
use serde_json::Value;

use super::{
    Change, ConfigCenter,
    conditions::Conditions,
    parsers::{NewVersion, Proposal},
    publish::check_content,
};
pub use crate::documents::Override;
use crate::{
    AppName, DocumentName, Error, Format, Result,
    apply::{Snapshot, Warning},
    documents::KeyKind,
    sources::Scope,
};

/// Judges documents for a [`ConfigCenter`].
pub trait Reviewer: Send + Sync {
    /// The application for which this one is another name, if there is one.
    fn main_name(&self, application: &str) -> Option<&'static str>;

    /// The applications that would read the documents of this one, but that this system does not use. Their
    /// parsers do not apply, so other programs can have their names.
    fn unused<'a>(&'a self, application: &'a AppName) -> BoxFuture<'a, Vec<&'static str>>;

    /// Why the documents must not be published.
    fn refusal<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Option<Refusal>>;

    /// For each document, the parts that may not do what was meant.
    fn warnings<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Vec<Vec<String>>>;
}

/// Why a change is refused.
#[derive(Debug)]
pub struct Refusal {
    /// The document with the fault, as `{application}/{document}`, if that is known.
    pub document: Option<Arc<str>>,
    /// The fault.
    pub error: Error,
}

impl Refusal {
    pub(super) fn of(name: &DocumentName, error: Error) -> Self {
        Self {
            document: Some(name.in_namespace().into()),
            error,
        }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self {
            document: None,
            error,
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        refusal.error
    }
}

/// What the checks know about an apply. Unlike a single publication, an apply is complete: no further
/// document follows.
#[derive(Clone, Debug, Default)]
pub struct ApplyContext {
    /// The services that the folder declares. They need not run yet.
    pub services: BTreeSet<String>,
    /// Whether the documents in the store are known.
    pub has_store: bool,
}

/// New versions of documents, and what they change together. Sealed values are not decrypted.
pub struct Draft<'a> {
    /// The centre that would publish them.
    pub center: &'a ConfigCenter,
    /// Their namespace.
    pub namespace: &'a str,
    /// The new versions. Deletions show only in `effects`.
    pub documents: Vec<DraftDocument<'a>>,
    /// Whether they are for some instances only.
    pub is_gray: bool,
    /// `None` for a single publication.
    pub apply: Option<&'a ApplyContext>,
    /// One entry for each application that has a parser, and would see a change.
    pub effects: Vec<Effect>,
    /// The results of [`Reviewer::unused`].
    pub unused: Vec<&'static str>,
}

impl Draft<'_> {
    /// The effects on the applications that read a document.
    pub fn effects_of(&self, name: &DocumentName) -> impl Iterator<Item = &Effect> {
        let effects = self.effects.iter();
        effects.filter(|effect| effect.scope.contains(name.app()))
    }

    /// Refuses the value at a path, in the document that sets it.
    pub fn refuse(&self, path: &str, message: String) -> Refusal {
        let table = path.split('.').next().unwrap_or_default();
        let mut effects = self.effects.iter();
        let effect = effects.find(|effect| effect.application == table);
        Refusal {
            document: effect.and_then(|effect| effect.new.documents.origin(path)),
            error: Error::explained(path, message),
        }
    }
}

/// A new version of a document.
pub struct DraftDocument<'a> {
    /// Its name.
    pub name: &'a DocumentName,
    /// Its own values; null unless it is a map.
    pub tree: Value,
    /// Whether it has only white space.
    pub is_blank: bool,
}

impl<'a> DraftDocument<'a> {
    pub(super) fn of(version: &'a NewVersion) -> Option<Self> {
        let document = version.document.as_ref()?;
        let tree = match document.format {
            // Plain text has no keys.
            Format::Text => Value::Null,
            format => format
                .tree(version.name.doc(), &document.bytes)
                .unwrap_or_default(),
        };
        Some(Self {
            name: &version.name,
            tree,
            is_blank: document.bytes.trim_ascii().is_empty(),
        })
    }

    /// Refuses the value at a path. The empty path is the whole document.
    pub fn refuse(&self, path: &str, message: String) -> Refusal {
        Refusal::of(self.name, Error::explained(path, message))
    }
}

/// What new versions change for one application.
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
    /// The parser's warnings about all documents.
    pub(super) warnings: Vec<Warning>,
    pub(super) scope: Scope,
    /// The configuration of a process without the change; `None` if no process can start.
    pub(super) old: Option<Arc<Snapshot>>,
    /// The configuration of a process with the change.
    pub(super) new: Arc<Snapshot>,
}

impl Effect {
    /// Whether a document has the application's table without the change.
    pub fn had_table(&self, name: &DocumentName) -> bool {
        let name = name.in_namespace();
        let mut documents = self.old.iter().flat_map(|old| &old.documents.0);
        documents
            .any(|(id, parsed)| *id.name == name && parsed.tree.get(&self.application).is_some())
    }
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
        let proposal = Proposal::of(NewVersion::single(name, format, content));
        let draft = match self.draft(&proposal, &mut Conditions::default()).await {
            Ok(draft) => draft,
            Err(Refusal {
                error: Error::Store(_),
                ..
            }) => return Vec::new(),
            Err(Refusal { error, .. }) => {
                return vec![format!("the document is rejected: {error}")];
            }
        };

        // A change that is not published yet makes no gray rule old.
        let [revision, ..] = if change.is_none() {
            stored.revisions()
        } else {
            [0; 3]
        };
        let warnings = self.warnings_of(&draft, revision).await.into_iter();
        let mut warnings: Vec<_> = warnings.map(|(_, warning)| warning).collect();
        if let Err(error) = check_content(name, format, content, None) {
            warnings.push(format!(
                "only programs with a parser of their own can use the document: {error}"
            ));
        }
        warnings.sort();
        warnings
    }

    /// The warnings about documents that are written at this revision of the store.
    pub(super) async fn warnings_of(
        &self,
        draft: &Draft<'_>,
        revision: i64,
    ) -> Vec<(DocumentName, String)> {
        let mut of_reviewer = match &self.reviewer {
            Some(reviewer) => reviewer.warnings(draft).await.into_iter(),
            None => Vec::new().into_iter(),
        };

        let mut all = Vec::new();
        for DraftDocument { name, .. } in &draft.documents {
            let mut warnings = BTreeSet::from_iter(of_reviewer.next().unwrap_or_default());
            let own: Option<Arc<str>> = Some(name.in_namespace().into());
            for effect in draft.effects_of(name) {
                let of_parser = effect
                    .warnings
                    .iter()
                    .filter(|warning| warning.document == own);
                warnings.extend(of_parser.map(Warning::to_string));
            }

            let has_parser = draft.effects_of(name).next().is_some();
            if has_parser && revision > 0 {
                warnings.extend(self.gray_rules_before(name, revision).await.iter().map(|rule| {
                    format!("the instances of the gray rule {rule} keep its older content: abort or renew the rule")
                }));
            }
            all.extend(
                warnings
                    .into_iter()
                    .map(|warning| ((*name).clone(), warning)),
            );
        }
        all
    }

    /// The stored documents of an application with a parser, merged.
    #[doc(hidden)]
    pub async fn merged(&self, ns: &str, application: &str) -> Option<Value> {
        let parser = self
            .parsers
            .iter()
            .find(|it| it.application == application)?;
        let scope = Scope::new(ns, application, None).ok()?;
        let baseline = self
            .baseline(parser, &scope, &mut Conditions::default())
            .await
            .ok()?;
        Some(baseline.process.ok()?.snapshot().documents.merged())
    }
}
