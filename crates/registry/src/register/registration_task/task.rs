//! The loops of the task, and the commands of the owner.

use std::time::Duration;

use bytes::Bytes;
use catena_client::{
    Backoff, Error as StoreError, KeepAlive,
    follow::WatchItem,
    pb::LeaseTimeToLiveRequest,
    slow_store::{AdaptiveTimeout, grant_once, new_lease_id},
};
use rand::rngs::SmallRng;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, sleep_until},
};
use tracing::debug;

use super::{
    context::{StoreContext, count},
    keys::{Failure, KeyWatches, next_item},
};
use crate::{
    Instance, Layout, RegisterOptions, RegistrationState, Result,
    layout::EntryKind,
    register::{
        Command, OnConflict,
        desired_keys::{ConflictingKey, Copies, KeyState},
    },
    store::{STORE_BACKOFF, recovered, return_jitter},
};

/// The first timeout of a request to the store. A member that hangs must not delay a registration for
/// longer than the longest retry pause.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a key that another process holds is checked, if no event reports a change.
const CONFLICT_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How many of the registration's leases are remembered to recognise its own keys: the lease that
/// has the keys, and the latest others, whose writes may still be in progress.
const OWN_LEASES_MAX: usize = 8;

/// How many keys under former addresses are remembered for deletion. More can accumulate only while
/// the store is unreachable; the oldest then remain until their lease expires.
const OLD_ADDRESS_KEYS_MAX: usize = 8;

/// The state of the task.
pub(crate) struct RegistrationTask {
    pub(super) store: StoreContext,
    pub(super) instance: Instance,
    pub(super) options: RegisterOptions,
    pub(super) entry_kind: EntryKind,
    pub(super) copies: Copies,
    /// If set, the copies are withdrawn once an instance without this label registers among them.
    pub(super) yields_without: Option<&'static str>,
    commands: mpsc::Receiver<Command>,
    pub(super) state: watch::Sender<RegistrationState>,
    /// The leases of this registration, newest last.
    pub(super) own_leases: Vec<i64>,
    /// The lease to which the keys are attached: the last one whose write succeeded.
    pub(super) lease_with_keys: Option<i64>,
    /// The lease for the next attempt to register. A failed attempt may have granted it already.
    next_lease: i64,
    /// Keys under addresses that the instance no longer has, to be deleted.
    pub(super) old_address_keys: Vec<Bytes>,
    /// Whether the instance has ever been registered.
    pub(super) was_registered: bool,
    pub(super) may_take_over: bool,
    /// The number of store recoveries that the task has handled.
    recoveries: u64,
    pub(super) timeout: AdaptiveTimeout,
    backoff: Backoff,
    rng: SmallRng,
}

/// The lease to which the written keys are attached.
struct ActiveLease {
    lease: i64,
    keep_alive: KeepAlive,
    watches: Option<KeyWatches>,
}

/// Why the task stops.
enum Stop {
    Requested(oneshot::Sender<Result<()>>),
    Dropped,
    Refused,
}

/// What ended a wait.
enum Wakeup {
    Timer,
    StoreRecovered,
    Updated(oneshot::Sender<Result<()>>),
    Stop(Stop),
}

impl RegistrationTask {
    pub(crate) fn new(
        store: StoreContext,
        instance: Instance,
        options: RegisterOptions,
        entry_kind: EntryKind,
        yields_without: Option<&'static str>,
        commands: mpsc::Receiver<Command>,
    ) -> (Self, watch::Receiver<RegistrationState>) {
        let (state, states) = watch::channel(RegistrationState::Registering {
            since: Instant::now(),
            attempt: 0,
            last_error: None,
        });

        let recoveries = store.status.borrow().recoveries;
        let task = Self {
            recoveries,
            store,
            instance,
            may_take_over: options.on_conflict == OnConflict::Takeover,
            options,
            entry_kind,
            commands,
            copies: Copies::default(),
            yields_without,
            state,
            own_leases: Vec::new(),
            lease_with_keys: None,
            next_lease: new_lease_id(),
            old_address_keys: Vec::new(),
            was_registered: false,
            timeout: AdaptiveTimeout::new(STEP_TIMEOUT),
            backoff: STORE_BACKOFF,
            rng: rand::make_rng::<SmallRng>(),
        };
        (task, states)
    }

    /// Registers the instance, and registers it again after each loss, until the owner stops it.
    pub(crate) async fn run(mut self) {
        let stop = loop {
            let active = match self.acquire().await {
                Ok(active) => active,
                Err(stop) => break stop,
            };
            if let Err(stop) = self.keep_registered(active).await {
                break stop;
            }
        };

        let revoked = self.revoke_leases().await;
        // The caller may no longer be waiting for the reply.
        match stop {
            Stop::Requested(reply) => drop(reply.send(revoked)),
            Stop::Dropped => {
                if let Err(error) = revoked {
                    debug!(
                        %error,
                        "cannot remove a dropped registration, it remains until its lease expires"
                    );
                }
            }
            // The state remains `Conflict`.
            Stop::Refused => return,
        }
        self.state.send_replace(RegistrationState::Deregistered);
    }

    /// Retries until the keys are written.
    async fn acquire(&mut self) -> Result<ActiveLease, Stop> {
        let (since, mut attempt) = (Instant::now(), 0);
        self.backoff.reset();
        loop {
            let pause = match self.try_register().await {
                Ok(active) => return Ok(active),
                Err(Failure::Conflict(conflict)) => {
                    // Only the first attempt can return the conflict to the caller of `register`.
                    let is_first = attempt == 0 && !self.was_registered;
                    if self.options.on_conflict == OnConflict::Fail && is_first {
                        self.report_conflict(Instant::now(), conflict);
                        return Err(Stop::Refused);
                    }
                    self.wait_for_id(conflict).await?;
                    continue;
                }
                Err(failure) => {
                    attempt += 1;
                    self.report_failure(since, attempt, failure);
                    self.prepare_retry()
                }
            };

            let mut until = Instant::now() + pause;
            loop {
                match self.next_wakeup(until).await {
                    Wakeup::Timer => break,
                    Wakeup::StoreRecovered => {
                        self.backoff.reset();
                        until = Instant::now() + return_jitter(&mut self.rng);
                    }
                    // The next attempt writes the change.
                    Wakeup::Updated(reply) => drop(reply.send(Ok(()))),
                    Wakeup::Stop(stop) => return Err(stop),
                }
            }
        }
    }

    /// Returns the pause before the next attempt.
    fn prepare_retry(&mut self) -> Duration {
        if !self.store.status.borrow().up {
            self.timeout.reset();
        }
        self.backoff.pause(&mut self.rng)
    }

    /// Waits until a time, for a command, or for the store to recover.
    async fn next_wakeup(&mut self, until: Instant) -> Wakeup {
        tokio::select! {
            biased;
            command = self.commands.recv() => self.handle_command(command),
            () = self.store.closing.cancelled() => Wakeup::Stop(Stop::Dropped),
            () = recovered(&mut self.store.status, &mut self.recoveries) => Wakeup::StoreRecovered,
            () = sleep_until(until) => Wakeup::Timer,
        }
    }

    fn handle_command(&mut self, command: Option<Command>) -> Wakeup {
        match command {
            Some(Command::Update(instance, reply)) => {
                self.set_instance(*instance);
                Wakeup::Updated(reply)
            }
            Some(Command::Deregister(reply)) => Wakeup::Stop(Stop::Requested(reply)),
            None => Wakeup::Stop(Stop::Dropped),
        }
    }

    /// Replaces the instance. In the grpc naming layout the address is part of the key, so a
    /// changed address leaves an old key to delete.
    fn set_instance(&mut self, instance: Instance) {
        let naming_key = |instance: &Instance| -> Bytes {
            let key = Layout::GrpcNaming.key(&self.store.namespace, instance, 0);
            key.into()
        };
        let (old_key, new_key) = (naming_key(&self.instance), naming_key(&instance));
        if old_key != new_key && self.options.layouts.contains(&Layout::GrpcNaming) {
            self.old_address_keys.retain(|key| *key != new_key);
            if self.old_address_keys.len() == OLD_ADDRESS_KEYS_MAX {
                self.old_address_keys.remove(0);
            }
            self.old_address_keys.push(old_key);
        }
        self.instance = instance;
    }

    /// Grants a lease, writes the keys and watches them.
    async fn try_register(&mut self) -> Result<ActiveLease, Failure> {
        let lease = self.next_lease;
        let keep_alive = self.grant(lease).await?;

        let written = match self.write_keys(lease).await {
            Ok(written) => written,
            // The keys may have been written, so the next attempt continues with this lease.
            Err(Failure::Store(error)) if error.is_transient() => return Err(error.into()),
            Err(failure) => {
                keep_alive.stop();
                self.next_lease = new_lease_id();
                if let Err(error) = self.timeout.step(self.store.kv.lease_revoke(lease)).await {
                    debug!(lease, %error, "cannot revoke the lease of a failed attempt");
                }
                return Err(failure);
            }
        };

        self.next_lease = new_lease_id();
        self.report_registered(lease, written.revision);
        Ok(ActiveLease {
            lease,
            keep_alive,
            watches: Some(written.watches),
        })
    }

    /// Grants a lease and starts its renewals. On a slow store, the remaining steps of an attempt can
    /// take longer than the TTL.
    async fn grant(&mut self, lease: i64) -> Result<KeepAlive, Failure> {
        let kv = self.store.kv.clone();
        let requested = i64::try_from(self.options.ttl.as_secs().max(1)).unwrap_or(i64::MAX);
        let grant = grant_once(&*kv, lease, requested);
        let ttl = Duration::from_secs(self.timeout.step(grant).await?.unsigned_abs());

        if !self.own_leases.contains(&lease) {
            if self.own_leases.len() == OWN_LEASES_MAX {
                let has_keys = self.own_leases.first() == self.lease_with_keys.as_ref();
                self.own_leases.remove(usize::from(has_keys));
            }
            self.own_leases.push(lease);
        }
        Ok(KeepAlive::start(kv, lease, ttl))
    }

    /// Keeps the keys in place until the lease or the instance id is lost.
    async fn keep_registered(&mut self, mut active: ActiveLease) -> Result<(), Stop> {
        self.was_registered = true;
        self.backoff.reset();

        // When to check next, and the callers that wait for the result.
        let mut next_check: Option<Instant> = None;
        let mut pending_replies: Vec<oneshot::Sender<Result<()>>> = Vec::new();
        loop {
            tokio::select! {
                biased;
                lost = active.keep_alive.lost() => {
                    self.report_lost(lost);
                    return Ok(());
                }
                item = next_item(&mut active.watches) => next_check = Some(match item {
                    WatchItem::Resumed => self.check_soon(next_check),
                    WatchItem::Response(_) => Instant::now(),
                    WatchItem::Ended(error) => {
                        debug!(%error, "watch on a registered key ended");
                        active.watches = None;
                        Instant::now()
                    }
                }),
                wakeup = self.next_wakeup(next_check.unwrap_or_else(far_future)) => match wakeup {
                    Wakeup::StoreRecovered => {
                        next_check = Some(self.check_soon(next_check));
                    }
                    Wakeup::Updated(reply) => {
                        pending_replies.push(reply);
                        next_check = Some(Instant::now());
                    }
                    Wakeup::Stop(stop) => return Err(stop),
                    Wakeup::Timer => {
                        let checked = self.check(&mut active).await;
                        if matches!(checked, Ok(true)) && pending_replies.is_empty() {
                            count(&self.store.counters.repairs);
                        }
                        let result = match &checked {
                            Ok(_changed) => Ok(()),
                            Err(failure) => failure.as_result(),
                        };
                        for reply in pending_replies.drain(..) {
                            drop(reply.send(result.clone()));
                        }
                        match checked {
                            Ok(_changed) => {
                                self.backoff.reset();
                                next_check = None;
                            }
                            Err(Failure::Store(error)) => {
                                debug!(%error, "cannot check the registered keys, retrying");
                                let pause = self.prepare_retry();
                                next_check = Some(Instant::now() + pause);
                            }
                            Err(Failure::LeaseLost) => {
                                self.report_lost(StoreError::LeaseLost(active.lease));
                                return Ok(());
                            }
                            Err(Failure::Conflict(conflict)) => {
                                return self.yield_id(active, conflict).await;
                            }
                        }
                    }
                },
            }
        }
    }

    /// When to check after an interruption, unless a check is due earlier. An interruption affects
    /// all clients at the same time, so their checks are spread.
    fn check_soon(&mut self, next_check: Option<Instant>) -> Instant {
        let soon = Instant::now() + return_jitter(&mut self.rng);
        next_check.map_or(soon, |next_check| next_check.min(soon))
    }

    /// Reads the lease and the keys and writes what differs. Returns whether it has repaired a key.
    async fn check(&mut self, active: &mut ActiveLease) -> Result<bool, Failure> {
        let request = LeaseTimeToLiveRequest {
            id: active.lease,
            keys: false,
        };
        let lease = self
            .timeout
            .step(self.store.kv.lease_time_to_live(request))
            .await?;
        // A TTL of 0 means that the lease has less than a second left.
        if lease.ttl < 0 {
            return Err(Failure::LeaseLost);
        }

        let copies_before = self.copies.clone();
        // A process that took the id from this registration may keep it.
        let may_take_over = std::mem::replace(&mut self.may_take_over, false);
        let written = self.write_keys(active.lease).await;
        self.may_take_over = may_take_over;

        let written = written?;
        active.watches = Some(written.watches);
        self.report_registered(active.lease, written.revision);
        Ok(written.changed && self.copies == copies_before)
    }

    /// Deletes the remaining keys, so that the instance is not left half registered, then waits for
    /// the id.
    async fn yield_id(
        &mut self,
        active: ActiveLease,
        conflict: ConflictingKey,
    ) -> Result<(), Stop> {
        count(&self.store.counters.losses);
        self.may_take_over = false;
        active.keep_alive.stop();
        let revoke = self.store.kv.lease_revoke(active.lease);
        if let Err(error) = self.timeout.step(revoke).await {
            debug!(%error, "cannot revoke a lease, it will expire");
        }
        self.wait_for_id(conflict).await
    }

    /// Waits until no other process holds the instance id.
    async fn wait_for_id(&mut self, conflict: ConflictingKey) -> Result<(), Stop> {
        count(&self.store.counters.conflicts);
        self.report_conflict(Instant::now(), conflict);

        // With the event, the instance is registered before callers notice that the other key was
        // deleted. If it was deleted before the watches began, the first check finds that.
        let mut watches = self.watch_keys(&self.desired_keys(0), 0).await.ok();
        let mut until = Instant::now() + CONFLICT_POLL_INTERVAL;
        loop {
            let wakeup = tokio::select! {
                item = next_item(&mut watches) => {
                    if let WatchItem::Ended(_) = item {
                        watches = None;
                    }
                    Wakeup::Timer
                }
                wakeup = self.next_wakeup(until) => wakeup,
            };

            match wakeup {
                Wakeup::Timer | Wakeup::StoreRecovered => {}
                Wakeup::Updated(reply) => {
                    drop(reply.send(Ok(())));
                    continue;
                }
                Wakeup::Stop(stop) => return Err(stop),
            }

            let desired = self.desired_keys(0);
            match self.read_keys(&desired).await {
                Ok(observed) => match desired.compare(&observed, &self.own_leases) {
                    KeyState::Conflict(_) => {}
                    KeyState::InSync | KeyState::OutOfSync => return Ok(()),
                },
                Err(error) => {
                    debug!(%error, "cannot check whether the instance id is free, retrying")
                }
            }
            until = Instant::now() + CONFLICT_POLL_INTERVAL;
        }
    }
}

/// A time that is never reached in practice.
fn far_future() -> Instant {
    Instant::now() + Duration::from_secs(86_400)
}
