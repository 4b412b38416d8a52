//! The configuration documents in the store, as this process last read them, and which of them
//! apply to it.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use catena_client::pb::{KeyValueView, ResponseHeader};
use tracing::warn;

use super::history::HistoryReader;
use crate::{
    AppName, Companion, Format, GrayRule, Identity, Layer, Meta, Result, SHARED,
    documents::{Document, DocumentId, KeyKind},
};

/// Which documents in the store apply to a process.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// The applications whose documents the process uses, with their layers; weakest first.
    pub(crate) apps: Vec<(Layer, AppName)>,
    /// Decides which gray rules match.
    pub(crate) identity: Identity,
    /// The last of the applications, if it is a companion.
    pub(crate) companion: Option<Companion>,
}

impl Scope {
    /// The scope of an application, for an instance without an identity.
    pub(crate) fn new(ns: &str, app: &str, profile: Option<&str>) -> Result<Self> {
        let mut apps = vec![
            (Layer::Shared, AppName::new(ns, SHARED)?),
            (Layer::App, AppName::new(ns, app)?),
        ];
        if let Some(profile) = profile {
            let name = format!("{app}@{profile}");
            apps.push((Layer::Profile, AppName::new(ns, &name)?));
        }
        Ok(Self {
            apps,
            identity: Identity::default(),
            companion: None,
        })
    }

    /// The identity for the gray rules of an application, by its index.
    fn identity_for(&self, app: usize) -> &Identity {
        let companion = self.companion.as_ref();
        let companion = companion.filter(|_| app + 1 == self.apps.len());
        companion.map_or(&self.identity, |companion| &companion.identity)
    }

    pub(crate) fn contains(&self, application: &AppName) -> bool {
        self.apps.iter().any(|(_, own)| own == application)
    }

    pub(crate) fn has_profile(&self) -> bool {
        self.apps.iter().any(|(layer, _)| *layer == Layer::Profile)
    }
}

/// A document in the store.
#[derive(Clone)]
struct StoredDocument {
    kv: KeyValueView,
    /// Absent if the document was not written by [`ConfigCenter`](crate::ConfigCenter).
    meta: Option<Meta>,
}

/// The application, as an index into [`Scope::apps`], and the document's name.
type Name = (usize, String);

/// Documents and gray rules of a scope, as of one position of the store.
#[derive(Clone, Default)]
pub(crate) struct StoredDocuments {
    documents: BTreeMap<Name, StoredDocument>,
    gray_rules: BTreeMap<Name, BTreeMap<String, GrayRule>>,
    /// Documents that the store has lost, for example because it was restored from a backup. Each
    /// is used until the store has a newer one.
    lost: BTreeMap<DocumentId, Document>,
    pub(crate) position: StorePosition,
}

/// A revision of a certain cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct StorePosition {
    pub(crate) cluster: u64,
    pub(crate) revision: i64,
}

impl StorePosition {
    /// The position of the store when it sent a response.
    pub(crate) fn of(header: &ResponseHeader) -> Self {
        Self {
            cluster: header.cluster_id,
            revision: header.revision,
        }
    }

    /// Whether a store that is at `now` has lost revisions that were seen at `self`: it was
    /// restored from a backup, wiped or replaced.
    pub(crate) fn is_lost_in(self, now: Self) -> bool {
        self.revision > 0 && (now.cluster != self.cluster || now.revision < self.revision)
    }
}

/// A key in the store, split into its parts.
pub(crate) struct ParsedKey<'a> {
    /// The application, as an index into [`Scope::apps`].
    pub(crate) app: usize,
    pub(crate) kind: KeyKind,
    /// The key without its prefix.
    pub(crate) suffix: &'a str,
}

impl StoredDocuments {
    /// No documents, as of a position.
    #[cfg(test)]
    fn empty_at(position: StorePosition) -> Self {
        Self {
            position,
            ..Self::default()
        }
    }

    /// Inserts the value of a key. The metadata of a document must come after the document.
    pub(crate) fn insert(&mut self, key: &ParsedKey<'_>, kv: &KeyValueView) {
        match key.kind {
            KeyKind::Document => self.insert_document(key.app, key.suffix, kv, None),
            KeyKind::Meta => {
                let name = (key.app, key.suffix.to_owned());
                if let Some(stored) = self.documents.get_mut(&name) {
                    stored.meta = matching_meta(kv, stored.kv.mod_revision);
                }
            }
            KeyKind::Gray => self.insert_gray_rule(key, kv),
            KeyKind::History | KeyKind::Listener | KeyKind::Schema => {}
        }
    }

    /// Inserts a document with its metadata, both read at the same revision. Ignored if a newer
    /// version is known already.
    pub(crate) fn insert_document(
        &mut self,
        app: usize,
        doc: &str,
        kv: &KeyValueView,
        meta: Option<&KeyValueView>,
    ) {
        let name = (app, doc.to_owned());
        let is_newer = self
            .documents
            .get(&name)
            .is_none_or(|known| known.kv.mod_revision < kv.mod_revision);
        if is_newer {
            let stored = StoredDocument {
                kv: kv.clone(),
                meta: meta.and_then(|meta| matching_meta(meta, kv.mod_revision)),
            };
            self.documents.insert(name, stored);
        }
    }

    fn insert_gray_rule(&mut self, key: &ParsedKey<'_>, kv: &KeyValueView) {
        let Some((doc, rule)) = key.suffix.split_once('/') else {
            return;
        };

        match serde_json::from_slice(&kv.value) {
            Ok(parsed) => {
                let rules = self
                    .gray_rules
                    .entry((key.app, doc.to_owned()))
                    .or_default();
                rules.insert(rule.to_owned(), parsed);
            }
            // The error is not logged, since it quotes the rule's content.
            Err(_may_quote_content) => warn!(
                document = doc,
                rule, "cannot parse a gray rule; its last valid version stays in effect"
            ),
        }
    }

    /// Removes a key that was deleted at `revision`.
    pub(crate) fn remove(&mut self, key: &ParsedKey<'_>, revision: i64) {
        match key.kind {
            KeyKind::Document => {
                let name = (key.app, key.suffix.to_owned());
                let is_older = |known: &StoredDocument| known.kv.mod_revision < revision;
                if self.documents.get(&name).is_some_and(is_older) {
                    self.documents.remove(&name);
                }
            }
            KeyKind::Gray => {
                if let Some((doc, rule)) = key.suffix.split_once('/') {
                    let name = (key.app, doc.to_owned());
                    if let Some(rules) = self.gray_rules.get_mut(&name) {
                        rules.remove(rule);
                    }
                }
            }
            KeyKind::Meta | KeyKind::History | KeyKind::Listener | KeyKind::Schema => {}
        }
    }

    /// The number of an application's documents in the store.
    pub(crate) fn count(&self, app: usize) -> usize {
        self.documents.keys().filter(|(own, _)| *own == app).count()
    }

    /// Stops using a lost document, because the store has changed it or its gray rules.
    pub(crate) fn forget_lost(&mut self, scope: &Scope, key: &ParsedKey<'_>) {
        let doc = key.suffix.split('/').next().unwrap_or_default();
        if let Some((layer, app)) = scope.apps.get(key.app) {
            for layer in [*layer, Layer::Gray] {
                self.lost.remove(&document_id(layer, app, doc));
            }
        }
    }

    /// Whether the store's history has diverged from the known one: a document has other metadata
    /// than it had at a known revision.
    ///
    /// This happens if the store was restored to an earlier revision and has been written to since.
    /// Its current revision alone does not show the loss.
    pub(crate) fn has_diverged(&self, app: usize, doc: &str, meta: &KeyValueView) -> bool {
        let known = self.documents.get(&(app, doc.to_owned()));
        // A document that was deleted by another program leaves its metadata behind.
        let Some(known) = known.filter(|_| meta.mod_revision <= self.position.revision) else {
            return false;
        };
        match &known.meta {
            Some(known_meta) => {
                matching_meta(meta, known.kv.mod_revision).as_ref() != Some(known_meta)
            }
            // The document was written by another program after its last publication.
            None => known.kv.mod_revision < meta.mod_revision,
        }
    }

    /// Whether the store has lost a part of the history that these documents come from. `now` is
    /// its current content.
    ///
    /// The loss shows by the store's position, or by a document that has other metadata than it had
    /// at a known revision. A document that is only missing was deleted.
    pub(crate) fn is_lost_in(&self, now: &Self) -> bool {
        let differs = |(name, stored): (&Name, &StoredDocument)| {
            let known = self.documents.get(name);
            stored.kv.mod_revision <= self.position.revision
                && known.is_some_and(|known| known.meta != stored.meta)
        };
        self.position.is_lost_in(now.position) || now.documents.iter().any(differs)
    }

    /// Keeps using those documents of `before` that the store has lost, or has only in an older
    /// version.
    ///
    /// Versions are compared by their time of publication, since the store assigns version numbers
    /// again after a loss.
    pub(crate) fn keep_lost(&mut self, scope: &Scope, before: Vec<Document>) {
        let now: BTreeMap<_, _> = self
            .documents(scope)
            .into_iter()
            .map(|document| (document.id.clone(), document.at_ms))
            .collect();
        let lost = before.into_iter().filter(|document| {
            now.get(&document.id)
                .is_none_or(|at_ms| *at_ms < document.at_ms)
        });
        self.lost = lost
            .map(|document| (document.id.clone(), document))
            .collect();
    }

    /// Keeps using the lost documents that `before` used, except for those that the store has changed
    /// since.
    pub(crate) fn carry_over_lost(&mut self, scope: &Scope, before: Self) {
        self.lost = before.lost;
        let documents = self.documents.iter();
        let changed =
            documents.filter(|(_, stored)| stored.kv.mod_revision > before.position.revision);
        let changed: Vec<Name> = changed.map(|(name, _)| name.clone()).collect();
        for (app, doc) in changed {
            let key = ParsedKey {
                app,
                kind: KeyKind::Document,
                suffix: &doc,
            };
            self.forget_lost(scope, &key);
        }
    }

    /// The documents that apply to this process. A matching gray rule replaces its document.
    pub(crate) fn documents(&self, scope: &Scope) -> Vec<Document> {
        let mut documents = BTreeMap::new();
        for (name, _, _, published) in self.published(scope) {
            let document = match self.matching_rule(name, scope) {
                Some(rule) => Document {
                    id: DocumentId {
                        layer: Layer::Gray,
                        name: published.id.name,
                    },
                    format: rule.format.unwrap_or(published.format),
                    bytes: Bytes::from(rule.content.clone()),
                    ..published
                },
                None => published,
            };
            documents.insert(document.id.clone(), document);
        }

        for (id, document) in &self.lost {
            documents.insert(id.clone(), document.clone());
        }
        documents.into_values().collect()
    }

    /// The documents that gray rules replace for this process.
    pub(crate) fn replaced(&self, scope: &Scope) -> Vec<Document> {
        let all = self.published(scope);
        let replaced = all.filter(|(name, ..)| self.matching_rule(name, scope).is_some());
        replaced.map(|(.., document)| document).collect()
    }

    /// A reader for the history of each document.
    pub(super) fn history_readers<'a>(&'a self, scope: &'a Scope) -> Vec<HistoryReader<'a>> {
        let readers = self
            .published(scope)
            .map(|((_, doc), app, key, latest)| HistoryReader {
                app,
                doc,
                latest,
                key,
            });
        readers.collect()
    }

    /// The documents without their gray rules, each with its name, application and key.
    fn published<'a>(
        &'a self,
        scope: &'a Scope,
    ) -> impl Iterator<Item = (&'a Name, &'a AppName, &'a KeyValueView, Document)> {
        self.documents.iter().filter_map(|(name, stored)| {
            let (index, doc) = name;
            let (layer, app) = scope.apps.get(*index)?;
            let meta = stored.meta.as_ref();
            let format = meta.map(|meta| meta.format);
            let document = Document {
                id: document_id(*layer, app, doc),
                format: format
                    .or_else(|| Format::of_file(doc))
                    .unwrap_or(Format::Text),
                bytes: stored.kv.value.clone(),
                version: meta.map_or(0, |meta| meta.version),
                at_ms: meta.map_or(0, |meta| meta.at_ms),
                apply: meta.and_then(Meta::apply),
            };
            Some((name, app, &stored.kv, document))
        })
    }

    /// The gray rule for this process: of those that match, the one with the highest priority, then
    /// the first by name.
    fn matching_rule(&self, name: &Name, scope: &Scope) -> Option<&GrayRule> {
        let identity = scope.identity_for(name.0);
        let rules = self.gray_rules.get(name)?.iter();
        let matching = rules.filter(|(rule, gray)| gray.is_for(rule, identity));
        // `max_by_key` returns the last maximum, hence the reversed order.
        let first_of_highest = matching.rev().max_by_key(|(_, gray)| gray.priority);
        first_of_highest.map(|(_, gray)| gray)
    }
}

pub(super) fn document_id(layer: Layer, app: &AppName, doc: &str) -> DocumentId {
    let name: Arc<str> = format!("{}/{doc}", app.app()).into();
    DocumentId { layer, name }
}

/// Parses metadata, if it was written in the same transaction as the document.
fn matching_meta(kv: &KeyValueView, document_revision: i64) -> Option<Meta> {
    if kv.mod_revision != document_revision {
        return None;
    }
    serde_json::from_slice(&kv.value).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(instance: &str) -> Scope {
        let app = |app| AppName::new("prod", app).unwrap();
        Scope {
            companion: None,
            apps: vec![
                (Layer::Shared, app(SHARED)),
                (Layer::App, app("user")),
                (Layer::Profile, app("user@eu")),
            ],
            identity: Identity {
                instance: instance.to_owned(),
                ..Identity::default()
            },
        }
    }

    fn kv(value: &str, mod_revision: i64) -> KeyValueView {
        KeyValueView {
            value: value.to_owned().into(),
            mod_revision,
            ..KeyValueView::default()
        }
    }

    fn meta(version: u64, mod_revision: i64) -> KeyValueView {
        let text =
            format!(r#"{{"version":{version},"format":"toml","sha256":"","at_ms":{version}}}"#);
        kv(&text, mod_revision)
    }

    fn key(app: usize, kind: KeyKind, suffix: &str) -> ParsedKey<'_> {
        ParsedKey { app, kind, suffix }
    }

    fn applied(stored: &StoredDocuments, instance: &str) -> Vec<(Layer, String, u64)> {
        let documents = stored.documents(&scope(instance)).into_iter();
        let documents = documents.map(|document| {
            let text = String::from_utf8(document.bytes.to_vec()).unwrap();
            (document.id.layer, text, document.version)
        });
        documents.collect()
    }

    #[test]
    fn an_older_version_does_not_replace_a_newer_one() {
        let mut stored = StoredDocuments::default();
        stored.insert_document(1, "main", &kv("new", 9), Some(&meta(2, 9)));
        stored.insert_document(1, "main", &kv("old", 8), Some(&meta(1, 8)));
        assert_eq!(applied(&stored, "x"), [(Layer::App, "new".to_owned(), 2)]);
    }

    #[test]
    fn a_document_written_by_hand_has_no_version() {
        let mut stored = StoredDocuments::default();
        stored.insert_document(1, "main.toml", &kv("published", 8), Some(&meta(3, 8)));
        stored.insert_document(1, "main.toml", &kv("by hand", 9), Some(&meta(3, 8)));
        let documents = stored.documents(&scope("x"));
        assert_eq!(
            (documents[0].version, documents[0].format),
            (0, Format::Toml)
        );
    }

    #[test]
    fn the_gray_rule_with_the_highest_priority_replaces_its_document() {
        let mut stored = StoredDocuments::default();
        stored.insert(&key(1, KeyKind::Document, "main"), &kv("for all", 5));
        stored.insert(&key(1, KeyKind::Meta, "main"), &meta(4, 5));

        let rule = |priority: i32, content: &str| {
            kv(
                &format!(
                    r#"{{"priority":{priority},"match":{{"ids":["x"]}},"content":"{content}"}}"#
                ),
                6,
            )
        };

        stored.insert(&key(1, KeyKind::Gray, "main/b"), &rule(1, "b"));
        stored.insert(&key(1, KeyKind::Gray, "main/c"), &rule(2, "c"));
        stored.insert(&key(1, KeyKind::Gray, "main/a"), &rule(1, "a"));
        stored.insert(&key(1, KeyKind::Gray, "main/z"), &kv("no json", 7));
        assert_eq!(applied(&stored, "x"), [(Layer::Gray, "c".to_owned(), 4)]);
        assert_eq!(
            applied(&stored, "y"),
            [(Layer::App, "for all".to_owned(), 4)]
        );

        stored.remove(&key(1, KeyKind::Gray, "main/c"), 8);
        assert_eq!(applied(&stored, "x"), [(Layer::Gray, "a".to_owned(), 4)]);
        stored.remove(&key(1, KeyKind::Document, "main"), 4);
        assert_eq!(
            applied(&stored, "y").len(),
            1,
            "a deletion before the stored revision has no effect"
        );
        stored.remove(&key(1, KeyKind::Document, "main"), 9);
        assert_eq!(applied(&stored, "x"), []);
    }

    #[test]
    fn lost_documents_are_used_until_the_store_has_newer_ones() {
        let mut before = StoredDocuments::default();
        before.insert_document(1, "main", &kv("seven", 70), Some(&meta(7, 70)));
        before.insert_document(1, "gone", &kv("one", 71), Some(&meta(1, 71)));
        let lost = before.documents(&scope("x"));
        let mut stored = StoredDocuments::default();
        stored.insert_document(1, "main", &kv("five", 50), Some(&meta(5, 50)));
        stored.keep_lost(&scope("x"), lost);
        let kept = [
            (Layer::App, "one".to_owned(), 1),
            (Layer::App, "seven".to_owned(), 7),
        ];
        assert_eq!(applied(&stored, "x"), kept);

        // All documents are read again, for example after a compaction.
        stored.position.revision = 60;
        let mut read_again = StoredDocuments::default();
        read_again.insert_document(1, "main", &kv("five", 50), Some(&meta(5, 50)));
        read_again.carry_over_lost(&scope("x"), stored.clone());
        assert_eq!(applied(&read_again, "x"), kept);
        let mut changed = StoredDocuments::default();
        changed.insert_document(1, "main", &kv("by hand", 61), None);
        changed.carry_over_lost(&scope("x"), stored.clone());
        assert_eq!(applied(&changed, "x")[1].1, "by hand");

        let main = key(1, KeyKind::Document, "main");
        stored.insert_document(1, "main", &kv("six", 51), Some(&meta(6, 51)));
        stored.forget_lost(&scope("x"), &main);
        let six = [
            (Layer::App, "one".to_owned(), 1),
            (Layer::App, "six".to_owned(), 6),
        ];
        assert_eq!(applied(&stored, "x"), six);
    }

    #[test]
    fn a_diverged_history_shows_by_the_metadata() {
        let position = |revision| StorePosition {
            cluster: 1,
            revision,
        };
        let mut stored = StoredDocuments::empty_at(position(9));
        stored.insert_document(1, "main", &kv("five", 9), Some(&meta(5, 9)));

        let mut same = stored.clone();
        same.position = position(20);
        same.insert_document(1, "main", &kv("six", 15), Some(&meta(6, 15)));
        assert!(!stored.is_lost_in(&same));
        assert!(!stored.has_diverged(1, "main", &meta(5, 9)));
        assert!(
            !stored.has_diverged(1, "main", &meta(6, 15)),
            "revisions after the position are not compared"
        );
        assert!(!stored.has_diverged(1, "deleted", &meta(6, 5)));

        for (version, revision) in [(2, 7), (2, 9)] {
            let mut other = StoredDocuments::empty_at(position(20));
            let meta = meta(version, revision);
            other.insert_document(1, "main", &kv("two", revision), Some(&meta));
            assert!(stored.is_lost_in(&other));
            assert!(stored.has_diverged(1, "main", &meta));
        }
    }

    #[test]
    fn a_lost_history_shows_by_cluster_or_revision() {
        let position = |cluster, revision| StorePosition { cluster, revision };
        assert!(!position(0, 0).is_lost_in(position(1, 1)));
        assert!(!position(1, 5).is_lost_in(position(1, 5)));
        assert!(position(1, 5).is_lost_in(position(1, 4)));
        assert!(position(1, 5).is_lost_in(position(2, 9)));
    }
}
