//! Refuses documents that the processes of an application would reject.
//!
//! The check is a dry run of such a process: it starts with the stored documents, and then receives
//! the new one. So other invalid documents have no influence, exactly as in a real process.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

use super::{ConfigCenter, config_center::retry_compacted};
use crate::{
    DocumentName, Error, Format, Layer, Outcome, Parser, Result, SHARED,
    apply::{Applier, Fallbacks, Startup, Warning, watched_value},
    documents::{Document, DocumentId},
    seal::Unsealer,
    sources::{Scope, Source, read_published},
};

/// How the processes of an application read their configuration.
#[derive(Clone)]
pub(super) struct AppParser {
    application: String,
    defaults: Value,
    parser: Parser<()>,
}

impl ConfigCenter {
    /// Checks the documents of an application, of its profiles and of `_shared` before they are
    /// published, rolled back, given to some instances or promoted.
    ///
    /// `parser` reads the new document, merged with `defaults` and the other stored documents. The
    /// document is refused if the parser fails, or if the document introduces a warning. Faults of
    /// other documents do not count. Neither do errors about sealed values and unresolved
    /// placeholders, because only the application knows their values.
    #[must_use]
    pub fn with_parser(mut self, application: &str, defaults: Value, parser: Parser<()>) -> Self {
        Arc::make_mut(&mut self.parsers).push(AppParser {
            application: application.to_owned(),
            defaults,
            parser,
        });
        self
    }

    /// The same centre without the checks of [`with_parser`](Self::with_parser), for documents that
    /// are meant for a newer version of an application.
    #[must_use]
    pub fn without_parsers(mut self) -> Self {
        self.parsers = Arc::default();
        self
    }

    /// Checks new content with the parsers of the applications that would use it.
    pub(super) async fn check_with_parsers(
        &self,
        name: &DocumentName,
        format: Format,
        content: &Bytes,
        is_gray: bool,
    ) -> Result<()> {
        let app = name.app().app();
        let (application, profile, layer) = match app.split_once('@') {
            Some((application, profile)) => (application, Some(profile), Layer::Profile),
            None if app == SHARED => (app, None, Layer::Shared),
            None => (app, None, Layer::App),
        };
        let new = Document {
            id: DocumentId {
                layer: if is_gray { Layer::Gray } else { layer },
                name: format!("{app}/{}", name.doc()).into(),
            },
            format,
            bytes: content.clone(),
            // Differs from every stored version.
            version: u64::MAX,
            at_ms: u64::MAX,
        };
        for parser in self.parsers.iter() {
            if app != SHARED && parser.application != application {
                continue;
            }
            let scope = Scope::new(name.app().ns(), &parser.application, profile)?;
            let read = || async { Ok(read_published(&*self.kv, &scope).await?) };
            let (stored, histories) = match retry_compacted(read).await {
                Err(Error::Store(error)) if error.is_transient() || error.is_compacted() => {
                    return Err(error.into());
                }
                // The publisher may have no permission to read the other documents.
                read => read.unwrap_or_default(),
            };
            let fallbacks = Fallbacks {
                histories,
                last_good: Vec::new(),
            };
            parser.dry_run(stored, fallbacks, &new)?;
        }
        Ok(())
    }
}

impl AppParser {
    fn dry_run(&self, stored: Vec<Document>, fallbacks: Fallbacks, new: &Document) -> Result<()> {
        let mut after = stored.clone();
        after.retain(|document| document.id.name != new.id.name);
        after.push(new.clone());
        let (applier, _watched, warnings_before) = match self.start(stored, fallbacks) {
            Ok((mut applier, watched)) => {
                let warnings = applier.warnings();
                applier.confirm();
                applier.apply(Source::Store, after);
                (applier, watched, warnings)
            }
            // No process can start so far, because a required value is missing.
            Err(before) => match self.start(after, Fallbacks::default()) {
                Ok((applier, watched)) => (applier, watched, Default::default()),
                // Another document may follow.
                Err(Error::Missing { .. }) => return Ok(()),
                Err(error) if error == before => return Ok(()),
                Err(error) => return Err(error),
            },
        };
        // `_shared` may have lists for other programs.
        let is_for_others = !new.id.is_own() && applier.is_in_effect(new);
        let state = applier
            .report()
            .remove(&(new.id.layer, new.id.name.clone()));
        if let Some(Outcome::Rejected(error)) = state.map(|state| state.outcome)
            && !is_for_others
        {
            return Err(error);
        }
        let warnings = applier.warnings();
        refuse_warnings(warnings.difference(&warnings_before), &new.id.name)
    }

    /// Starts the dry run of a process. The parser is in use as long as the returned value exists.
    fn start(
        &self,
        mut documents: Vec<Document>,
        fallbacks: Fallbacks,
    ) -> Result<(Applier, crate::WatchedValue<()>)> {
        let defaults = Document::from_tree(Layer::Defaults, "defaults", &self.defaults);
        documents.push(defaults);
        let startup = Startup {
            fallbacks,
            unsealer: Unsealer::dry_run(),
            is_store_optional: true,
            ..Startup::default()
        };
        let mut applier = Applier::start(documents, startup)?;
        let parser = self.parser.clone();
        let parser: Parser<()> = Arc::new(move |reader| reader.check_known_values(&parser));
        let watched = applier.watch(|snapshot| watched_value::parsed(snapshot, parser.clone()))?;
        Ok((applier, watched))
    }
}

/// Fails if there are warnings that do not belong to another document.
fn refuse_warnings<'a>(warnings: impl Iterator<Item = &'a Warning>, document: &str) -> Result<()> {
    let mut own =
        warnings.filter(|warning| warning.document.as_deref().is_none_or(|n| n == document));
    let Some(first) = own.next() else {
        return Ok(());
    };
    let others = own.map(|warning| format!("; {warning}"));
    Err(Error::explained(
        &first.path,
        first.message.clone() + &others.collect::<String>(),
    ))
}
