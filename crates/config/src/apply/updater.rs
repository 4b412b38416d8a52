//! [`Updater`]: applies updates from all sources, one at a time and in order of arrival.

use std::{collections::BTreeSet, sync::Arc};

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};
use tracing::{info, warn};

use super::{
    Applier, Fallbacks, Outcome, Report, Snapshot, Startup, Warning, watched_value::AnyWatchedValue,
};
use crate::{
    ConfigOptions, Error, Result, Status, StoreState,
    documents::Document,
    seal::Unsealer,
    sources::{InitialLoad, LastGood, Source, SourceUpdate, StorePosition, StoreUpdate},
    status::log_changes,
};

/// The state that a configuration's handles and tasks share.
pub(crate) struct Updater {
    /// Never locked while an observer is called.
    state: Mutex<State>,
    current: Arc<ArcSwap<Snapshot>>,
    /// Wakes [`run`](Self::run) after [`watch`](Self::watch), which queues notifications if it
    /// replaces the configuration by a fallback.
    notifications_queued: Notify,
    status: watch::Sender<Status>,
    last_good: watch::Sender<LastGood>,
    /// Parts of the status that [`Status`] has no fields for. Only changed while it is locked.
    problem: Mutex<Option<String>>,
    warnings: Mutex<BTreeSet<Warning>>,
}

struct State {
    applier: Applier,
    /// The store's position as of its last update.
    position: StorePosition,
    /// Sequence number of the latest published [`LastGood`].
    sequence: u64,
}

impl State {
    /// Applies an update of the store. Returns whether there is a new last good configuration.
    fn apply_stored(&mut self, update: StoreUpdate) -> bool {
        self.position = update.position;
        let had_problem = self.applier.problem().is_some();
        let applier = &mut self.applier;
        applier.apply_stored(update.documents, update.replaced, update.histories) || had_problem
    }

    /// The current configuration as a [`LastGood`], if it is confirmed.
    fn last_good(&mut self) -> Option<LastGood> {
        let documents = self.applier.confirmed_documents()?;
        self.sequence += 1;
        Some(LastGood {
            sequence: self.sequence,
            position: self.position,
            documents,
        })
    }
}

impl Updater {
    /// Applies the initial documents of all sources. Returns the queue of later updates as well.
    pub(crate) fn start(
        mut documents: Vec<Document>,
        initial: InitialLoad,
        options: &ConfigOptions,
    ) -> Result<(Arc<Self>, mpsc::Receiver<SourceUpdate>)> {
        documents.extend(initial.documents);
        let store = options.store.as_ref();
        let startup = Startup {
            is_store_unread: matches!(initial.state, StoreState::Stale(_))
                && initial.last_good.is_none(),
            is_store_optional: store.is_some_and(|store| store.begins_without),
            fallbacks: Fallbacks {
                histories: initial.histories,
                last_good: initial.last_good.unwrap_or_default().documents,
            },
            companion: store.and_then(|store| Some(store.companion.as_ref()?.app.clone())),
            restart_paths: options.restart.clone(),
            unsealer: Unsealer {
                keys: options.keys.clone(),
                ns: store.map(|store| store.ns.clone()).unwrap_or_default(),
                is_dry_run: false,
            },
        };

        let applier = Applier::start(documents, startup)?;
        let report = applier.report();
        let mut rejected = report.clone();
        rejected.retain(|_, state| matches!(state.outcome, Outcome::Rejected(_)));
        log_changes(&Report::new(), &rejected);

        let (status, _) = watch::channel(Status {
            store: initial.state,
            report,
        });
        let updater = Self {
            current: applier.current(),
            state: Mutex::new(State {
                applier,
                position: initial.position,
                sequence: 0,
            }),
            notifications_queued: Notify::new(),
            status,
            last_good: watch::channel(LastGood::default()).0,
            problem: Mutex::default(),
            warnings: Mutex::default(),
        };

        updater.publish_problem();
        Ok((Arc::new(updater), initial.updates))
    }

    /// Applies updates in order of arrival. Observers are notified of each update before the next
    /// update is applied.
    pub(crate) async fn run(self: Arc<Self>, mut updates: mpsc::Receiver<SourceUpdate>) {
        loop {
            tokio::select! {
                biased;
                () = self.notifications_queued.notified() => {}
                update = updates.recv() => match update {
                    Some(SourceUpdate::Documents(source, documents)) => {
                        self.apply(source, |state| state.applier.apply(source, documents));
                    }
                    Some(SourceUpdate::Store(update)) => {
                        self.apply(Source::Store, |state| state.apply_stored(update));
                    }
                    Some(SourceUpdate::Unavailable(source, error)) => {
                        self.mark_unavailable(source, error);
                    }
                    None => return,
                },
            }

            let notifications = self.state.lock().applier.take_notifications();
            for notify in notifications {
                notify();
            }

            // After the observers, so that the problem ends only when they have the documents.
            self.publish_problem();
        }
    }

    /// The configuration in effect.
    pub(crate) fn current(&self) -> Guard<Arc<Snapshot>> {
        self.current.load()
    }

    pub(crate) fn status(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    /// See [`Applier::problem`].
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// See [`Applier::warnings`].
    pub(crate) fn warnings(&self) -> BTreeSet<Warning> {
        self.warnings.lock().clone()
    }

    /// The last good configuration, each time there is a new one.
    pub(crate) fn last_good(&self) -> watch::Receiver<LastGood> {
        self.last_good.subscribe()
    }

    /// Adds a watched value: see [`Applier::watch`].
    pub(crate) fn watch(
        &self,
        create: &dyn Fn(&Snapshot) -> Result<AnyWatchedValue>,
    ) -> Result<AnyWatchedValue> {
        let created = self.state.lock().applier.watch(create);
        self.notifications_queued.notify_one();
        self.publish_report();
        self.publish_problem();
        created
    }

    /// Confirms the configuration in effect: see [`Applier::confirm`].
    pub(crate) fn confirm(&self) {
        let mut state = self.state.lock();
        state.applier.confirm();
        self.publish_last_good(&mut state);
    }

    /// Ends all waits for changes. Returns the last good configuration, if there is one.
    pub(crate) fn close(&self) -> Option<LastGood> {
        let mut state = self.state.lock();
        state.applier.close();
        state.last_good()
    }

    fn apply(&self, source: Source, apply: impl FnOnce(&mut State) -> bool) {
        let mut state = self.state.lock();
        if apply(&mut state) {
            self.publish_last_good(&mut state);
        }
        drop(state);

        self.status.send_if_modified(|status| {
            let changed = self.update_report(status);
            let is_reachable_again =
                source == Source::Store && status.store != StoreState::Followed;
            if is_reachable_again {
                info!("following the configuration in the store");
                status.store = StoreState::Followed;
            }
            changed || is_reachable_again
        });
    }

    fn mark_unavailable(&self, source: Source, error: Error) {
        match source {
            Source::Store => {
                self.status.send_if_modified(|status| {
                    let first = !matches!(status.store, StoreState::Stale(_));
                    if first {
                        warn!(%error, "cannot read the configuration from the store; its last known documents stay in effect");
                        status.store = StoreState::Stale(error);
                    }
                    first
                });
            }
            Source::Layer(_) => {
                warn!(%error, "cannot read a configuration file; its last known content stays in effect");
            }
        }
    }

    fn publish_report(&self) {
        self.status
            .send_if_modified(|status| self.update_report(status));
    }

    /// Updates the report of the status, and returns whether it has changed.
    ///
    /// The report is created while the status is locked, so that threads cannot replace a newer
    /// report by an older one.
    fn update_report(&self, status: &mut Status) -> bool {
        let state = self.state.lock();
        let (report, warnings) = (state.applier.report(), state.applier.warnings());
        drop(state);
        log_changes(&status.report, &report);
        let mut known = self.warnings.lock();
        for warning in warnings.difference(&known) {
            let document = warning.document.as_deref();
            warn!(document, %warning, "configuration applied with a warning");
        }
        let changed = status.report != report || *known != warnings;
        status.report = report;
        *known = warnings;
        changed
    }

    fn publish_problem(&self) {
        self.status.send_if_modified(|_| {
            let problem = self.state.lock().applier.problem();
            let mut known = self.problem.lock();
            if *known == problem {
                return false;
            }
            match &problem {
                Some(problem) => warn!(problem, "the configuration is incomplete"),
                None => info!("the configuration is complete"),
            }
            *known = problem;
            true
        });
    }

    fn publish_last_good(&self, state: &mut State) {
        if let Some(last_good) = state.last_good() {
            self.last_good.send_replace(last_good);
        }
    }
}
