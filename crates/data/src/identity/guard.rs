//! [`IdentityGuard`]: decides whether an instance may serve its database.
//!
//! | the store | the instance |
//! |---|---|
//! | has not been asked yet | lets requests wait |
//! | accepts the claim | serves |
//! | refuses the claim | does not serve, until an operator's command makes the store remember its database |
//! | fails later | keeps its last verdict, and claims again when the lease is lost |
//! | loses the keys | keeps serving, and writes them again |
//! | fails from the start | serves if the database was last confirmed |
//! | cannot be reached from the start | also serves a database without a verdict |
//!
//! The last row lets a process run without any store. A store that has no quorum yet is different:
//! its other members are starting, each possibly with a new database of its own.
//!
//! An embedded member whose machine has returned with an old disk answers only after it has caught up.
//! So after a restart of the machine, an SQLite file beside such a member waits for the store.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use catena_client::{Error as StoreError, Session, slow_store::AdaptiveTimeout};
use catena_middleware::{
    deadline,
    error::{Error, Result},
};
use catena_util::task::spawn;
use futures_util::{FutureExt, future::BoxFuture};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    DatabaseKeys,
    claim::{Answer, Claimant},
    copies::CopyCheck,
    other_store::OtherStore,
    progress::ProgressCheck,
    record::{Record, Verdict},
    restored::Restored,
    token_of,
};
use crate::{Database, OpenError, error::unavailable, pools::STATEMENT_LIMIT};

/// The first timeout of an attempt to claim. A client needs 2.5 s to give up on an unreachable store.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(4);

/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Time limit for releasing the claim. If it is exceeded, the claim expires.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether an instance serves.
#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// With the reason why the queue has not told its identity. Messages can wait in the outbox, so the
    /// instance is ready, but it does not use the queue.
    Unidentified(String),
    /// The first attempt to claim has not ended.
    Pending,
    /// The store gives no verdict, and there is no earlier one to rely on.
    Unconfirmed,
    /// The claims for the same database at another location may be left from a crash.
    Undecided,
    Serving,
    /// With the message for the operator.
    Refused(String),
}

impl State {
    fn readiness(&self) -> Result<(), String> {
        match self {
            Self::Serving | Self::Unidentified(_) => Ok(()),
            Self::Pending | Self::Unconfirmed => Err(
                "waiting for the store to confirm that all instances use this database".to_owned(),
            ),
            Self::Undecided => Err(
                "waiting until the claims for this database at another location have expired"
                    .to_owned(),
            ),
            Self::Refused(message) => Err(message.clone()),
        }
    }

    fn has_no_answer(&self) -> bool {
        matches!(self, Self::Unidentified(_) | Self::Pending)
    }
}

/// Tells whether an instance may serve. Clones share the state.
#[derive(Clone, Debug)]
pub struct Admission {
    state: watch::Receiver<State>,
    is_confirmed: Arc<AtomicBool>,
}

impl Admission {
    /// For a database that is used without a store: all requests are admitted.
    pub fn always() -> Self {
        Self {
            state: watch::channel(State::Serving).1,
            is_confirmed: Arc::default(),
        }
    }

    /// Whether a store has accepted the database, now or before this instance has started.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::Relaxed)
    }

    /// The result for a readiness check.
    pub fn check(&self) -> Result<(), String> {
        self.state.borrow().readiness()
    }

    /// Completes when the result of [`check`](Self::check) may have changed.
    pub async fn changed(&mut self) {
        if self.state.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Fails if the instance must not serve. A request that arrives just after the start waits for
    /// the store's first answer.
    pub async fn admit(&self) -> Result<()> {
        if self.state.borrow().has_no_answer() {
            let limit = deadline::outbound_timeout(STATEMENT_LIMIT)?;
            let mut state = self.state.clone();
            let decided = state.wait_for(|state| !state.has_no_answer());
            let _checked_below = timeout(limit, decided).await.is_ok();
        }
        let admitted = match &*self.state.borrow() {
            State::Unidentified(cause) => Err(cause.clone()),
            state => state.readiness(),
        };
        admitted.map_err(|problem| unavailable().with_message(problem))
    }
}

/// Holds the claim of an instance. If the guard is dropped, the claim expires.
#[derive(Debug)]
pub struct IdentityGuard {
    token: Option<String>,
    admission: Admission,
    release: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl IdentityGuard {
    /// Reads the identity of `database`, and claims it in the background. `is_embedded` tells whether
    /// the store is a member in this process. `flag` sets the database, and is named in messages.
    pub async fn start(
        database: &Database,
        keys: DatabaseKeys,
        is_embedded: bool,
        flag: &'static str,
    ) -> Result<Self, OpenError> {
        let patient = database.patient();
        let record = Record::load(&patient, &keys.namespace, keys.owner()).boxed();
        let record = record.await.map_err(load_error)?;
        let mut claimant = Claimant::new(keys, &record, is_embedded);
        claimant.copies = CopyCheck::new(database);
        claimant.other_store = OtherStore::new(database, claimant.keys.owner());
        claimant.restored = Restored::find(&patient, &claimant.keys).boxed().await;
        claimant.progress = ProgressCheck::new(database, &claimant.keys, &record.identity);
        if let Some(progress) = &claimant.progress {
            let was_found_old = progress.was_found_old().boxed().await.map_err(load_error)?;
            let has_moved = progress.has_moved().boxed().await.map_err(load_error)?;
            claimant.may_be_old = was_found_old || (is_embedded && has_moved);
        }

        let (state, database) = (watch::Sender::new(State::Pending), Some(database.clone()));
        let is_confirmed = Arc::new(AtomicBool::new(record.verdict == Some(Verdict::Confirmed)));
        let admission = Admission {
            state: state.subscribe(),
            is_confirmed: is_confirmed.clone(),
        };
        let token = (!record.is_in_memory).then(|| token_of(&record.identity).to_owned());
        let task = ClaimTask {
            claimant,
            database,
            record,
            flag,
            state,
            is_confirmed,
            session: None,
        };

        let release = CancellationToken::new();
        Ok(Self {
            token,
            admission,
            task: AbortOnDropHandle::new(spawn(task.run(release.clone()))),
            release,
        })
    }

    /// Like [`start`](Self::start), for a queue in Kafka. `cluster_id` is called until it succeeds.
    pub fn for_kafka(
        keys: DatabaseKeys,
        flag: &'static str,
        cluster_id: impl Fn() -> BoxFuture<'static, Result<String>> + Send + 'static,
    ) -> Self {
        let waiting = State::Unidentified("Kafka has not answered yet".to_owned());
        let state = watch::Sender::new(waiting);
        let is_confirmed = Arc::<AtomicBool>::default();
        let admission = Admission {
            state: state.subscribe(),
            is_confirmed: is_confirmed.clone(),
        };
        let release = CancellationToken::new();
        let released = release.clone();
        let task = async move {
            let record = loop {
                let asked = cluster_id();
                match released.run_until_cancelled(asked).await {
                    Some(Ok(id)) => break Record::of_kafka(&id),
                    Some(Err(error)) => {
                        state.send_replace(State::Unidentified(error.message().to_owned()));
                    }
                    None => return,
                }
                released.run_until_cancelled(sleep(RETRY_PAUSE)).await;
            };

            let task = ClaimTask {
                claimant: Claimant::new(keys, &record, false),
                database: None,
                record,
                flag,
                state,
                is_confirmed,
                session: None,
            };
            task.run(released).await;
        };

        Self {
            token: None,
            admission,
            task: AbortOnDropHandle::new(spawn(task)),
            release,
        }
    }

    /// The random token of the database, unless it ends with this process.
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// Tells whether the instance may serve.
    pub fn admission(&self) -> Admission {
        self.admission.clone()
    }

    /// Releases the claim, after the last request.
    pub async fn release(self) {
        self.release.cancel();
        let _expires_otherwise = timeout(RELEASE_TIMEOUT, self.task).await;
    }
}

fn load_error(error: Error) -> OpenError {
    let cause = error.causes().unwrap_or_else(|| error.to_string());
    OpenError::configuration(format!("cannot use the table catena_identity: {cause}"))
}

struct ClaimTask {
    claimant: Claimant,
    /// `None` for Kafka.
    database: Option<Database>,
    record: Record,
    flag: &'static str,
    state: watch::Sender<State>,
    is_confirmed: Arc<AtomicBool>,
    session: Option<Session>,
}

impl ClaimTask {
    async fn run(mut self, release: CancellationToken) {
        release.run_until_cancelled(self.keep_claimed()).await;
        if self.session.is_some()
            && let Some(progress) = &self.claimant.progress
        {
            let _same_as_a_crash = timeout(RELEASE_TIMEOUT / 2, progress.finish().boxed()).await;
        }
        if let Some(session) = &self.session
            && let Err(error) = self.claimant.release(session).await
        {
            tracing::debug!(%error, "cannot release the claim on the database; it expires");
        }
    }

    async fn keep_claimed(&mut self) {
        let claim_timeout = AdaptiveTimeout::new(CLAIM_TIMEOUT);
        loop {
            if *self.state.borrow() == State::Serving {
                self.claimant.other_store = None;
            }

            let claim = self.claimant.claim(self.record.needs_command());
            match claim_timeout.step(claim).await {
                Ok(Answer::Accepted(session)) => {
                    claim_timeout.finish();
                    self.hold(session).await;
                    continue;
                }
                Ok(Answer::Undecided) if *self.state.borrow() == State::Serving => {}
                Ok(Answer::Undecided) => drop(self.state.send_replace(State::Undecided)),
                Ok(Answer::Copy) => self.set_refused(&self.copy_refusal()),
                Ok(Answer::OtherStore) => self.set_refused(&self.other_store_refusal()),
                Ok(Answer::Old) => self.refuse_old_file().await,
                Ok(Answer::Unreadable(error)) => {
                    let cause = error.message();
                    self.set_refused(&format!("cannot read the table catena_progress: {cause}"));
                }
                Ok(Answer::Refused) => self.refuse().await,
                Err(error) => self.continue_without_verdict(&error),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Serves, and returns when the claim is lost.
    async fn hold(&mut self, session: Session) {
        self.session = Some(session);
        self.is_confirmed.store(true, Ordering::Relaxed);
        self.save(Verdict::Confirmed).await;
        if let State::Refused(_) = self.state.send_replace(State::Serving) {
            let service = &self.claimant.keys.service;
            tracing::info!(service, "no instance uses another database any more");
        }
        if let Some(session) = &self.session {
            self.claimant.hold(session).await;
        }
        self.session = None;
    }

    async fn refuse(&mut self) {
        let message = self.refusal();
        self.stop_serving();
        self.save(Verdict::Refused).await;
        self.set_refused(&message);
    }

    async fn refuse_old_file(&mut self) {
        self.stop_serving();
        self.claimant.may_be_old = true;
        if let Some(progress) = &self.claimant.progress
            && let Err(error) = progress.mark_as_old().boxed().await
        {
            tracing::warn!(%error, "cannot write to the table catena_progress");
        }
        self.set_refused(&self.old_file_refusal());
    }

    /// An instance that serves must stop at once. Others first make their refusal outlive a restart.
    fn stop_serving(&self) {
        if *self.state.borrow() == State::Serving {
            self.state.send_replace(State::Unconfirmed);
        }
    }

    fn set_refused(&self, message: &str) {
        let refused = State::Refused(message.to_owned());
        if self.state.send_replace(refused.clone()) != refused {
            tracing::error!(service = self.claimant.keys.service, "{message}");
        }
    }

    fn copy_refusal(&self) -> String {
        let (service, flag) = (&self.claimant.keys.service, self.flag);
        format!(
            "the writes of other instances of the service {service} do not arrive in this database, so it \
             is a copy: restart this instance with the same {flag} as theirs. To use this database \
             instead, stop all instances, bring it up to date, and start them with it"
        )
    }

    fn other_store_refusal(&self) -> String {
        let (service, flag) = (&self.claimant.keys.service, self.flag);
        format!(
            "instances of the service {service} use this database with another store, so it belongs to \
             another environment: set {flag} to another database, or stop them and restart this instance"
        )
    }

    fn old_file_refusal(&self) -> String {
        let DatabaseKeys {
            namespace, service, ..
        } = &self.claimant.keys;
        format!(
            "the SQLite file of {service} ({}) lacks its latest changes, so it is an old copy, or its \
             disk was put back: stop this process, and run `catena backup restore --databases-only` \
             with the newest complete backup. To use the file as it is, run \
             `catena ctl database use {service} {} --namespace {namespace}`",
            self.flag, self.record.identity
        )
    }

    fn refusal(&self) -> String {
        let (keys, flag) = (&self.claimant.keys, self.flag);
        let (namespace, service, identity) =
            (&keys.namespace, &keys.service, &self.record.identity);

        // Services with an outbox cannot keep their data in the store.
        let or_store = match self.database.as_ref().map(Database::owner) {
            Some("") => "`store:` or ",
            _ => "",
        };
        let cause = match &self.record.other_namespace {
            Some(other) => format!(
                "this database has the data of {service} in the namespace {other}: set {flag} to \
                 another database"
            ),
            None if self.database.is_none() => format!(
                "the services of {service} use another queue than this Kafka cluster, or have used \
                 it: restart this instance with the same {flag} as theirs"
            ),
            None => format!(
                "other instances of the service {service} use another database, or have used it: \
                 restart this instance with the same {flag} as theirs. Several machines need \
                 {or_store}a database server, and cannot share an SQLite file"
            ),
        };

        format!(
            "{cause}. To use this database instead, and leave the data of any other behind, stop the \
             other instances and run `catena ctl database use {service} {identity} --namespace {namespace}`"
        )
    }

    fn continue_without_verdict(&self, error: &StoreError) {
        let state = self.state.borrow().clone();
        if !state.has_no_answer() && state != State::Unconfirmed {
            return;
        }

        let is_serving = match self.record.verdict {
            _ if self.record.needs_command() || self.claimant.may_be_old => false,
            Some(verdict) => verdict == Verdict::Confirmed,
            None => matches!(error, StoreError::Unreachable(_)),
        };

        if state.has_no_answer() {
            tracing::warn!(
                %error,
                service = self.claimant.keys.service,
                is_serving,
                "cannot check in the store that all instances use this database; trying again"
            );
        }

        self.state.send_replace(if is_serving {
            State::Serving
        } else {
            State::Unconfirmed
        });
    }

    async fn save(&mut self, verdict: Verdict) {
        let (database, namespace) = (self.database.as_ref(), &self.claimant.keys.namespace);
        if let Err(error) = self.record.save(database, namespace, verdict).await {
            tracing::warn!(%error, "cannot write to the table catena_identity");
        }
    }
}
