//! Checks new versions together with the other documents: with the parsers of the applications that would
//! use them, with the reviewer, and with the invariant.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use serde_json::Value;

use super::{
    ConfigCenter,
    conditions::Conditions,
    config_center::retry_compacted,
    dry_run::{AppParser, Baseline},
    review::{ApplyContext, Draft, DraftDocument, Refusal},
};
use crate::{
    AppName, DocumentName, Error, Format, Layer, Meta, Parser, Result, SHARED,
    apply::Fallbacks,
    documents::{Document, DocumentId, KeyKind},
    sources::{Reading, Scope, read_published},
};

/// The changes of one transaction. All are in one namespace.
pub(super) struct Proposal<'a> {
    pub(super) versions: Vec<NewVersion>,
    pub(super) apply: Option<&'a ApplyContext>,
}

/// A version of a document that is not stored yet, or its deletion.
pub(super) struct NewVersion {
    pub(super) name: DocumentName,
    pub(super) id: DocumentId,
    /// `None` for a deletion.
    pub(super) document: Option<Document>,
}

impl NewVersion {
    pub(super) fn deletion(name: &DocumentName) -> Self {
        let layer = match name.app().app() {
            app if app.contains('@') => Layer::Profile,
            SHARED => Layer::Shared,
            _ => Layer::App,
        };
        Self {
            name: name.clone(),
            id: DocumentId {
                layer,
                name: name.in_namespace().into(),
            },
            document: None,
        }
    }

    pub(super) fn of(name: &DocumentName, meta: &Meta, content: &Bytes) -> Self {
        Self::deletion(name).with_content(meta.format, content, meta.apply())
    }

    /// A version for all instances, which no apply publishes.
    pub(super) fn single(name: &DocumentName, format: Format, content: &Bytes) -> Self {
        Self::deletion(name).with_content(format, content, None)
    }

    /// The content of a gray rule.
    pub(super) fn gray(name: &DocumentName, format: Format, content: &Bytes) -> Self {
        let mut version = Self::deletion(name);
        version.id.layer = Layer::Gray;
        version.with_content(format, content, None)
    }

    fn with_content(mut self, format: Format, content: &Bytes, apply: Option<u64>) -> Self {
        self.document = Some(Document {
            id: self.id.clone(),
            format,
            bytes: content.clone(),
            // Differs from every stored version.
            version: u64::MAX,
            at_ms: u64::MAX,
            apply,
        });
        self
    }
}

impl Proposal<'_> {
    pub(super) fn of(version: NewVersion) -> Self {
        Self {
            versions: vec![version],
            apply: None,
        }
    }

    pub(super) fn namespace(&self) -> &str {
        self.versions
            .first()
            .map_or("", |version| version.name.app().ns())
    }

    /// The versions that the processes of a scope would receive.
    pub(super) fn versions_in(&self, scope: &Scope) -> Vec<&NewVersion> {
        let versions = self.versions.iter();
        versions
            .filter(|version| scope.contains(version.name.app()))
            .collect()
    }

    fn applications(&self) -> BTreeSet<&AppName> {
        self.versions
            .iter()
            .map(|version| version.name.app())
            .collect()
    }

    /// The profiles of an application whose processes would receive a version. `None` stands for the
    /// processes without a profile.
    fn profiles_of(&self, application: &str) -> BTreeSet<Option<&str>> {
        let applications = self.applications().into_iter().map(AppName::app);
        let profiles = applications.filter_map(|name| match name.split_once('@') {
            Some((own, profile)) => (own == application).then_some(Some(profile)),
            None => [SHARED, application].contains(&name).then_some(None),
        });
        profiles.collect()
    }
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
    /// are meant for a newer version of an application. A document still cannot add a hole to the rules
    /// of the gateway.
    #[must_use]
    pub fn without_parsers(mut self) -> Self {
        self.parsers = Arc::default();
        self.reviewer = None;
        self
    }

    /// Runs all checks, and adds the conditions under which their result holds.
    pub(super) async fn check_together<'a>(
        &'a self,
        proposal: &'a Proposal<'a>,
        conditions: &mut Conditions,
    ) -> Result<Draft<'a>, Refusal> {
        let draft = self.draft(proposal, conditions).await?;
        if let Some(reviewer) = &self.reviewer
            && let Some(refusal) = reviewer.refusal(&draft).await
        {
            return Err(refusal);
        }
        self.check_invariant(proposal, &draft, conditions).await?;
        Ok(draft)
    }

    /// Runs the parsers, and adds the conditions that the documents they have seen are unchanged.
    pub(super) async fn draft<'a>(
        &'a self,
        proposal: &'a Proposal<'a>,
        conditions: &mut Conditions,
    ) -> Result<Draft<'a>, Refusal> {
        let mut unused = Vec::new();
        if let Some(reviewer) = &self.reviewer {
            for application in proposal.applications() {
                unused.extend(reviewer.unused(application).await);
            }
        }

        let mut effects = Vec::new();
        for parser in self.parsers.iter() {
            if unused.contains(&&*parser.application) {
                continue;
            }
            for profile in proposal.profiles_of(&parser.application) {
                let scope = Scope::new(proposal.namespace(), &parser.application, profile)?;
                let baseline = self.baseline(parser, &scope, conditions).await?;
                effects.extend(parser.dry_run(&scope, baseline, proposal)?);
            }
        }

        let versions = proposal.versions.iter();
        Ok(Draft {
            center: self,
            namespace: proposal.namespace(),
            documents: versions.clone().filter_map(DraftDocument::of).collect(),
            is_gray: versions
                .clone()
                .any(|version| version.id.layer == Layer::Gray),
            apply: proposal.apply,
            effects,
            unused,
        })
    }

    /// Whether an application with a parser uses this document.
    pub(super) fn has_parser(&self, name: &DocumentName) -> bool {
        self.parsers.iter().any(|parser| parser.reads(name))
    }

    /// Starts the dry run of a process with the stored documents, and adds the conditions that they are
    /// unchanged.
    pub(super) async fn baseline(
        &self,
        parser: &AppParser,
        scope: &Scope,
        conditions: &mut Conditions,
    ) -> Result<Baseline> {
        // The histories take a request for each document, and only an invalid document needs them.
        let (stored, none) = self
            .read_others(scope, Reading::Current, conditions)
            .await?;
        if let Ok(process) = parser.start(stored.clone(), none)
            && !process.rejects_any()
        {
            return Ok(Baseline {
                stored,
                process: Ok(process),
            });
        }

        let read = self.read_others(scope, Reading::WithHistories, conditions);
        let (stored, fallbacks) = read.await?;
        Ok(Baseline {
            process: parser.start(stored.clone(), fallbacks),
            stored,
        })
    }

    /// Reads the documents of a scope. The weakest layers are left out as far as the publisher has no
    /// permission to read them.
    async fn read_others(
        &self,
        scope: &Scope,
        reading: Reading,
        conditions: &mut Conditions,
    ) -> Result<(Vec<Document>, Fallbacks)> {
        let mut scope = scope.clone();
        while !scope.apps.is_empty() {
            let read = || async { Ok(read_published(&*self.kv, &scope, reading).await?) };
            match retry_compacted(read).await {
                Ok((stored, histories, revision)) => {
                    for (_, app) in &scope.apps {
                        conditions.add_prefix(app.prefix(KeyKind::Document), revision);
                    }
                    let fallbacks = Fallbacks {
                        histories,
                        last_good: Vec::new(),
                    };
                    return Ok((stored, fallbacks));
                }
                Err(Error::Store(error)) if error.is_transient() || error.is_compacted() => {
                    return Err(error.into());
                }
                Err(_denied) => drop(scope.apps.remove(0)),
            }
        }
        Ok(Default::default())
    }
}
