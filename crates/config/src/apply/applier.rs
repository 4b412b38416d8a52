//! [`Applier`]: decides which documents are in effect.
//!
//! The applier is synchronous and does no I/O. Its caller determines the order of updates.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    sync::{Arc, Weak},
};

use arc_swap::ArcSwap;
use serde_json::Value;

use super::{
    DocumentState, Fallbacks, Outcome, Report, Snapshot, Warning,
    selection::Selection,
    ties::Ties,
    watched_value::{AnyWatchedValue, PreparedUpdate, SharedValue},
};
use crate::{
    Error, Result, SealError,
    documents::{Document, DocumentId, DocumentSet, ParsedDocument},
    error::check_limit,
    seal::Unsealer,
    sources::{Histories, History, Source},
    tree,
};

/// The maximum number of watched values in one process.
const WATCHED_VALUES_MAX: usize = 4096;

type Notification = Box<dyn FnOnce() + Send>;

type Documents = BTreeMap<DocumentId, Arc<Document>>;

/// What an applier needs at startup besides the documents.
#[derive(Default)]
pub(crate) struct Startup {
    pub(crate) fallbacks: Fallbacks,
    /// Paths that are only read at startup.
    pub(crate) restart_paths: Vec<String>,
    pub(crate) unsealer: Unsealer,
    /// Whether the process may start with a [`problem`](Applier::problem).
    pub(crate) is_store_optional: bool,
    /// Whether the store's documents are missing, because it has not answered.
    pub(crate) is_store_unread: bool,
    /// The name of the [`Companion`](crate::Companion).
    pub(crate) companion: Option<String>,
}

/// Applies updates to a configuration, or rejects them.
pub(crate) struct Applier {
    /// The latest documents of all sources, in effect or not.
    latest: Documents,
    /// Why the latest versions of documents were rejected.
    rejections: BTreeMap<DocumentId, Error>,
    current: Arc<ArcSwap<Snapshot>>,
    watched: Vec<Weak<SharedValue>>,
    unsealer: Unsealer,
    /// Freed once the configuration is confirmed.
    fallbacks: Fallbacks,
    ties: Ties,
    companion: Option<String>,
    is_store_optional: bool,
    is_store_unread: bool,
    /// Whether the process is known to work with the store's documents.
    is_confirmed: bool,
    /// Paths that are only read at startup.
    restart_paths: Vec<RestartPath>,
    /// Calls to observers that are due, in order. There are at most as many calls as watched
    /// values, since the caller runs the calls of one change before it applies the next change.
    notifications: VecDeque<Notification>,
    is_closed: bool,
}

/// A path that is only read at startup.
struct RestartPath {
    path: String,
    /// Its value at startup.
    value: Option<Value>,
    /// The documents that set it at startup.
    documents: BTreeSet<DocumentId>,
}

/// A change that passed all checks.
struct PreparedChange {
    snapshot: Snapshot,
    updates: Vec<PreparedUpdate>,
}

/// A change that leaves out the latest versions of some stored documents.
struct PartialChange {
    change: PreparedChange,
    /// Why they are left out, by the name of the document.
    errors: Vec<(Arc<str>, Error)>,
}

impl Applier {
    /// Applies the initial documents of all sources. An invalid stored document is replaced by its
    /// last valid version.
    pub(crate) fn start(documents: Vec<Document>, mut startup: Startup) -> Result<Self> {
        let latest = by_id(documents.into_iter().map(Arc::new));
        for id in latest.keys().filter(|id| id.layer.is_stored()) {
            let history = startup.fallbacks.histories.entry(id.name.clone());
            history.or_insert_with(History::unknown);
        }

        let restart_path = |path| RestartPath {
            path,
            value: None,
            documents: BTreeSet::new(),
        };

        let mut applier = Self {
            rejections: BTreeMap::new(),
            current: Arc::default(),
            watched: Vec::new(),
            unsealer: startup.unsealer,
            fallbacks: startup.fallbacks,
            ties: Ties::default(),
            companion: startup.companion,
            is_store_optional: startup.is_store_optional,
            is_store_unread: startup.is_store_unread,
            is_confirmed: false,
            restart_paths: startup
                .restart_paths
                .into_iter()
                .map(restart_path)
                .collect(),
            notifications: VecDeque::new(),
            is_closed: false,
            latest,
        };

        applier.tie_known_versions();
        match applier.prepare(&applier.latest) {
            Ok(change) => applier.commit(change),
            Err(error) => {
                let partial = applier.search_at_startup(&applier.latest, &|_| Ok(()));
                applier.commit_partial(partial.ok_or(error)?);
            }
        }
        applier.record_startup_values();
        Ok(applier)
    }

    fn tie_known_versions(&mut self) {
        let earlier = self
            .fallbacks
            .histories
            .values()
            .flat_map(History::versions);
        for document in earlier.chain(self.latest.values()) {
            self.ties.add(document);
        }
        for (pruning, last) in self.fallbacks.pruned() {
            self.ties.add_deletion(pruning.apply, last);
        }
    }

    /// Remembers the current values of the paths that are only read at startup, and the documents
    /// that set them.
    fn record_startup_values(&mut self) {
        let current = self.current.load();
        for at_startup in &mut self.restart_paths {
            let path = &at_startup.path;
            at_startup.value = tree::lookup(&current.tree, path).cloned();
            let documents = current.documents.0.iter();
            let documents =
                documents.filter(|(_, document)| tree::lookup(&document.tree, path).is_some());
            at_startup.documents = documents.map(|(id, _)| id.clone()).collect();
        }
    }

    pub(crate) fn current(&self) -> Arc<ArcSwap<Snapshot>> {
        self.current.clone()
    }

    /// Replaces the store's documents, as [`apply`](Self::apply) does. `replaced` are the documents
    /// that gray rules replace. `histories` come with the first documents after a connection.
    pub(crate) fn apply_stored(
        &mut self,
        documents: Vec<Document>,
        replaced: Vec<Document>,
        histories: Option<Histories>,
    ) -> bool {
        // A history may have a better version of a document that was rejected earlier.
        let retries = histories.is_some() && !self.rejections.is_empty();
        if let Some(mut histories) = histories {
            // A working process knows what to use in place of an invalid document.
            if self.is_confirmed && self.problem().is_none() {
                histories.values_mut().for_each(History::assume_complete);
            }
            self.fallbacks.histories = histories;
            self.tie_known_versions();
        }

        for document in replaced {
            self.fallbacks.remember(Arc::new(document));
        }

        let has_changed = self.apply_or_retry(Source::Store, documents, retries);
        self.is_store_unread = false;
        has_changed
    }

    /// Replaces all documents of a source. Returns whether a change came into effect. The report
    /// says what was rejected and why.
    pub(crate) fn apply(&mut self, source: Source, documents: Vec<Document>) -> bool {
        self.apply_or_retry(source, documents, false)
    }

    fn apply_or_retry(&mut self, source: Source, documents: Vec<Document>, retries: bool) -> bool {
        let changed = self.replace_documents(source, documents);
        let before = self.applied_documents();
        if !changed.is_empty() || retries {
            self.apply_changed(source, changed);
        }
        if self.is_confirmed {
            self.free_fallbacks();
        }
        self.applied_documents() != before
    }

    fn apply_changed(&mut self, source: Source, changed: BTreeSet<DocumentId>) {
        if let Ok(change) = self.prepare(&self.latest) {
            self.rejections.clear();
            self.commit(change);
            // Without a watched value, nothing has checked the change.
            if self.watched.iter().any(|value| value.strong_count() > 0) {
                self.confirm();
            }
            return;
        }

        // Only the search keeps the documents of an apply together.
        if !changed.iter().any(|id| self.ties.contains(&id.name)) {
            self.apply_only(changed);
        }

        // The files of a directory change together, but most stored documents are published one by one.
        if source == Source::Store
            && let Some(partial) = self.search(&self.applied_documents(), true, &|_| Ok(()))
        {
            self.commit_partial(partial);
        }
    }

    /// Tries the changed documents with only the documents in effect. That helps if the cause of a
    /// failure is a document that was rejected earlier.
    fn apply_only(&mut self, changed: BTreeSet<DocumentId>) {
        let mut documents = self.applied_documents();
        for id in &changed {
            self.rejections.remove(id);
            // A gray document and the document that it replaces exclude each other.
            documents.retain(|other, _| !other.is_same_document(id));
            let latest = self.latest.iter();
            let latest = latest.filter(|(other, _)| other.is_same_document(id));
            documents.extend(latest.map(|(id, document)| (id.clone(), document.clone())));
        }

        match self.prepare(&documents) {
            Ok(change) => self.commit(change),
            Err(error) => {
                let errors = changed.into_iter().map(|id| (id, error.clone()));
                self.rejections.extend(errors);
            }
        }
    }

    /// Adds a watched value, which `create` reads from a configuration. If the current one has no
    /// valid value and is not confirmed, earlier versions of the stored documents are tried.
    pub(crate) fn watch(
        &mut self,
        create: &dyn Fn(&Snapshot) -> Result<AnyWatchedValue>,
    ) -> Result<AnyWatchedValue> {
        self.watched.retain(|value| value.strong_count() > 0);
        check_limit("watched values", self.watched.len() + 1, WATCHED_VALUES_MAX)?;

        let watched = match create(&self.current.load()) {
            Ok(created) => created,
            Err(error) if self.is_confirmed => return Err(error),
            Err(error) => {
                let accepts = |snapshot: &Snapshot| create(snapshot).map(drop);
                let partial = self.search_at_startup(&self.applied_documents(), &accepts);
                let partial = partial.ok_or(error)?;
                let created = create(&partial.change.snapshot)?;
                self.commit_partial(partial);
                self.record_startup_values();
                created
            }
        };

        if self.is_closed {
            watched.shared.close();
        }

        // The handle is weak, so the value is dropped with its last reader.
        self.watched.push(Arc::downgrade(&watched.shared));
        Ok(watched)
    }

    /// Records that the process works with the current configuration, which becomes the last good
    /// configuration.
    pub(crate) fn confirm(&mut self) {
        self.is_confirmed = true;
        self.free_fallbacks();
    }

    fn free_fallbacks(&mut self) {
        let undetermined = self.undetermined().into_iter();
        let names: Vec<_> = undetermined.map(|(id, _)| id.name.clone()).collect();
        self.fallbacks.clear(names);

        let applied = self.applied_documents();
        self.ties.forget_applied(|name, version| {
            !self.rejections.keys().any(|id| &*id.name == name)
                || stored_version(&applied, name).is_some_and(|used| used.version >= version)
        });
    }

    /// Why the documents in effect cannot be trusted, and what to do.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.is_store_unread {
            return Some(
                "the configuration documents have not been read from the store yet: \
                 check that the store runs and that its endpoints are correct; if the log says \
                 `permission denied`, give the service its rights with `catena ctl grant`"
                    .to_owned(),
            );
        }
        let (id, error) = self.undetermined().into_iter().next()?;
        Some(format!(
            "the configuration document {} is invalid ({error}), and its last valid version is not \
             known: publish a valid version with `catena ctl config put`, or delete the document",
            id.name
        ))
    }

    /// The invalid stored documents that are not in effect in any version, although an unknown
    /// version may have been valid.
    fn undetermined(&self) -> Vec<(&DocumentId, &Error)> {
        let applied = self.applied_documents();
        let rejections = self.rejections.iter();
        let undetermined = rejections.filter(|(id, _)| {
            id.layer.is_stored()
                && !self.fallbacks.is_complete(&id.name)
                && stored_version(&applied, &id.name).is_none()
        });
        undetermined.collect()
    }

    /// The warnings of the parsers about the configuration in effect.
    pub(crate) fn warnings(&self) -> BTreeSet<Warning> {
        let watched = self.watched.iter().filter_map(Weak::upgrade);
        watched.flat_map(|value| value.warnings()).collect()
    }

    /// Whether this version of a document is in effect.
    pub(crate) fn is_in_effect(&self, document: &Document) -> bool {
        let current = self.current.load();
        let applied = current.document(&document.id);
        applied.is_some_and(|parsed| *parsed.document == *document)
    }

    /// The store's documents that are in effect, if they are confirmed and can be trusted.
    pub(crate) fn confirmed_documents(&self) -> Option<Vec<Arc<Document>>> {
        if !self.is_confirmed || self.problem().is_some() {
            return None;
        }
        let applied = self.applied_documents().into_values();
        Some(applied.filter(|it| it.id.layer.is_stored()).collect())
    }

    /// Takes the calls to observers that are due, in order. Run them without a lock on the applier:
    /// observers may use the configuration.
    pub(crate) fn take_notifications(&mut self) -> VecDeque<Notification> {
        std::mem::take(&mut self.notifications)
    }

    /// What happened to each document.
    pub(crate) fn report(&self) -> Report {
        let current = self.current.load();
        let applied = current.all_documents().map(|parsed| &parsed.document.id);
        let ids: BTreeSet<_> = applied.chain(self.latest.keys()).collect();

        let state = |id: &DocumentId| {
            let in_effect = current.document(id);
            let version = self.latest.get(id).map_or(0, |document| document.version);
            let non_map = in_effect.and_then(|document| document.non_map.as_ref());
            let path_error = non_map.map(|content| &content.error);
            let outcome = match self.rejections.get(id).or(path_error) {
                Some(error) => Outcome::Rejected(error.clone()),
                None if in_effect.is_some_and(|document| self.needs_restart(document)) => {
                    Outcome::RestartRequired
                }
                None => Outcome::Applied,
            };
            DocumentState { version, outcome }
        };

        ids.into_iter()
            .map(|id| ((id.layer, id.name.clone()), state(id)))
            .collect()
    }

    /// Ends all waits for changes, also those for values that are watched later.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        for value in self.watched.drain(..).filter_map(|value| value.upgrade()) {
            value.close();
        }
    }

    /// Whether a path that is only read at startup has changed since, and the document sets it or
    /// did so at startup.
    fn needs_restart(&self, document: &ParsedDocument) -> bool {
        let tree = &self.current.load().tree;
        self.restart_paths.iter().any(|at_startup| {
            let path = &at_startup.path;
            let has_set_path = tree::lookup(&document.tree, path).is_some()
                || at_startup.documents.contains(&document.document.id);
            has_set_path && tree::lookup(tree, path) != at_startup.value.as_ref()
        })
    }

    /// Replaces a source's documents in `latest`. Returns those that were added, changed or
    /// removed.
    fn replace_documents(
        &mut self,
        source: Source,
        documents: Vec<Document>,
    ) -> BTreeSet<DocumentId> {
        let mut removed: BTreeSet<_> = self
            .latest
            .keys()
            .filter(|id| source.owns(id))
            .cloned()
            .collect();

        let mut changed = BTreeSet::new();
        let mut apply = None;
        for document in documents {
            let id = document.id.clone();
            removed.remove(&id);
            if self.latest.get(&id).is_none_or(|known| **known != document) {
                self.ties.add(&document);
                apply = apply.or(document.apply);
                let before = self.latest.insert(id.clone(), Arc::new(document));
                // A value that is watched later may reject the new version.
                if let Some(before) = before.filter(|_| id.layer.is_stored() && !self.is_confirmed)
                {
                    self.fallbacks.remember(before);
                }
                changed.insert(id);
            }
        }

        for id in removed {
            let last = self.latest.remove(&id);
            if stored_version(&self.latest, &id.name).is_none() {
                self.fallbacks.histories.remove(&id.name);
                // An update is one transaction of the store, so the apply has made this deletion.
                if let Some((apply, last)) = apply.zip(last) {
                    self.ties.add_deletion(apply, &last);
                }
            }
            changed.insert(id);
        }
        changed
    }

    /// Parses, merges, resolves and checks documents without changing anything.
    fn prepare(&self, documents: &Documents) -> Result<PreparedChange> {
        self.prepare_with(documents, |document| self.parse(document))
    }

    fn prepare_with(
        &self,
        documents: &Documents,
        mut parse: impl FnMut(&Arc<Document>) -> Result<ParsedDocument>,
    ) -> Result<PreparedChange> {
        let mut parsed = DocumentSet::default();
        for (id, document) in documents {
            parsed.0.insert(id.clone(), parse(document)?);
        }

        let snapshot = Snapshot::new(parsed, self.companion.as_deref(), self.unsealer.is_dry_run)?;

        let current = self.current.load();
        let mut updates = Vec::new();
        for value in self.watched.iter().filter_map(Weak::upgrade) {
            updates.extend(value.prepare(&current, &snapshot)?);
        }
        Ok(PreparedChange { snapshot, updates })
    }

    /// Parses a document. Fails if an earlier version could be read by path and this one cannot,
    /// since its values would vanish.
    fn parse(&self, document: &Arc<Document>) -> Result<ParsedDocument> {
        let current = self.current.load();
        let mut applied = current.all_documents();
        let applied = applied.find(|parsed| parsed.document.id.is_same_document(&document.id));
        if let Some(applied) = applied.filter(|parsed| parsed.document == *document) {
            return Ok(applied.clone());
        }

        let parsed = ParsedDocument::parse(document.clone(), &self.unsealer)?;
        let is_map = |version: &Arc<Document>| {
            let parsed = ParsedDocument::parse(version.clone(), &self.unsealer);
            parsed.is_ok_and(|parsed| parsed.non_map.is_none())
        };
        let was_map = || match applied {
            Some(applied) => applied.non_map.is_none(),
            None => self.fallbacks.versions(&document.id.name).any(is_map),
        };
        match &parsed.non_map {
            Some(content) if was_map() => Err(content.error.clone()),
            _ => Ok(parsed),
        }
    }

    fn commit(&mut self, change: PreparedChange) {
        self.current.store(Arc::new(change.snapshot));
        for update in change.updates {
            (update.store)();
            self.notifications.push_back(update.notify);
        }
    }

    /// As [`search`](Self::search), for a process that has no valid configuration yet. Unless the
    /// store is optional, the last valid version of each invalid document must be known.
    fn search_at_startup(
        &self,
        base: &Documents,
        accepts: &dyn Fn(&Snapshot) -> Result<()>,
    ) -> Option<PartialChange> {
        let partial = self.search(base, false, accepts)?;
        let chosen = &partial.change.snapshot;
        let is_known = |(name, error): &(Arc<str>, Error)| {
            let version = chosen
                .all_documents()
                .find(|parsed| parsed.document.id.name == *name);
            match lacks_key(error) {
                true => version
                    .is_some_and(|parsed| self.fallbacks.last_good.contains(&parsed.document)),
                false => version.is_some() || self.fallbacks.is_complete(name),
            }
        };
        let is_usable = self.is_store_optional || partial.errors.iter().all(is_known);
        is_usable.then_some(partial)
    }

    /// Finds the newest versions of the stored documents that are valid together with the other
    /// documents of `base`, and that `accepts` accepts.
    fn search(
        &self,
        base: &Documents,
        is_base_valid: bool,
        accepts: &dyn Fn(&Snapshot) -> Result<()>,
    ) -> Option<PartialChange> {
        let is_stored = |document: &Arc<Document>| document.id.layer.is_stored();
        let (stored, local): (Vec<_>, Vec<_>) = base.values().cloned().partition(is_stored);
        let with_local = |stored: Vec<_>| by_id(stored.into_iter().chain(local.iter().cloned()));

        let last_good = &self.fallbacks.last_good;
        let pruned = self.fallbacks.pruned().map(|(_, last)| last);
        let all = self.latest.values().chain(&stored).chain(last_good);
        let all = all.chain(pruned).filter(|document| is_stored(document));
        let names: BTreeSet<_> = all.map(|document| &document.id.name).collect();
        let candidates = names.into_iter().map(|name| {
            let latest = stored_version(&self.latest, name);
            self.fallbacks
                .candidates(name, latest, stored_version(base, name))
        });

        // Each version is parsed once. The candidates keep the addresses in use.
        let mut parsed = HashMap::new();
        let mut selection = Selection::new(candidates.collect(), &self.ties, |stored| {
            let change = self.prepare_with(&with_local(stored), |document| {
                let entry = parsed.entry(Arc::as_ptr(document));
                entry.or_insert_with(|| self.parse(document)).clone()
            })?;
            accepts(&change.snapshot)
        });

        if is_base_valid {
            selection.choose(&stored);
        } else if !selection.find_valid(last_good) {
            return None;
        }

        let (chosen, errors) = selection.improve();
        let change = self.prepare(&with_local(chosen)).ok()?;
        Some(PartialChange { change, errors })
    }

    fn commit_partial(&mut self, partial: PartialChange) {
        self.commit(partial.change);
        self.rejections.retain(|id, _| !id.layer.is_stored());

        let applied = self.applied_documents();
        for (name, error) in partial.errors {
            let is_starting = !self.is_confirmed || self.is_store_unread;
            if is_starting && lacks_key(&error) && stored_version(&applied, &name).is_none() {
                self.fallbacks
                    .histories
                    .insert(name.clone(), History::unknown());
            }
            let versions = [&self.latest, &applied].map(|all| stored_version(all, &name));
            for document in versions.into_iter().flatten() {
                self.rejections.insert(document.id.clone(), error.clone());
            }
        }
    }

    fn applied_documents(&self) -> Documents {
        let current = self.current.load();
        by_id(current.all_documents().map(|it| it.document.clone()))
    }
}

/// Whether a document is rejected for a key that this process lacks. Such a document may be valid,
/// so it does not count as absent.
fn lacks_key(error: &Error) -> bool {
    matches!(
        error,
        Error::Sealed {
            fault: SealError::NoKey { .. },
            ..
        }
    )
}

fn by_id(documents: impl Iterator<Item = Arc<Document>>) -> Documents {
    let entries = documents.map(|document| (document.id.clone(), document));
    entries.collect()
}

/// The stored document with a name, in whichever layer it is.
fn stored_version(documents: &Documents, name: &str) -> Option<Arc<Document>> {
    let mut all = documents.iter();
    let found = all.find(|(id, _)| id.layer.is_stored() && &*id.name == name);
    found.map(|(_, document)| document.clone())
}
