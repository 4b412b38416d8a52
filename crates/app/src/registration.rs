//! Keeps the instance of a service registered, and the readiness check `registration` up to date.
//!
//! The status of the instance follows the readiness of the process, so that callers send no requests
//! to an instance that is not ready:
//!
//! ```text
//!   starting ──► up ◄──► down        any ──► draining, at shutdown
//! ```

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use catena_client::cadence;
use catena_middleware::{
    Health,
    lifecycle::{CheckSelection, Checks},
};
use catena_registry::{
    Instance, Readiness, RegisterOptions, Registration, RegistrationState, Registry, ServiceName,
    Status,
};
use catena_util::task::spawn;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{App, module::built_in};

/// Interval for checking conditions that have no notification. It is also the shortest time between
/// two changes of the status, so that a check that flaps does not flood the store.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The same while all is well. Then only the other registrations of the process have no notification.
const SETTLED_INTERVAL: Duration = Duration::from_secs(1);

/// Time limit for each call to the store during shutdown. If it is exceeded, the leases expire by
/// themselves.
pub(crate) const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(3);

/// The readiness check `registration`, which fails as long as any service of the process is not
/// registered.
#[derive(Clone)]
pub(crate) struct RegistrationCheck {
    health: Health,
    /// Why services are not ready, by name.
    problems: Arc<Mutex<BTreeMap<ServiceName, String>>>,
    owners: Owners,
}

impl App {
    /// Declares that a check of [`health`](Self::health) concerns only one service of the process.
    /// While the check fails, the other services still get calls. By default, any failing check
    /// takes all services of the process out of load balancing.
    pub fn assign_check(&self, check: &'static str, service: &str) {
        let owners = &self.inner.registration_check.owners;
        owners.lock().insert(check, service.to_owned());
    }

    pub(crate) fn checks_of_entry_point(&self, service: &'static str) -> Arc<dyn CheckSelection> {
        Arc::new(EntryPointChecks {
            service,
            owners: self.inner.registration_check.owners.clone(),
            was_ready: AtomicBool::new(false),
        })
    }
}

/// A gateway waits for the other services of its process only at the start. Later, an outage of the store
/// would otherwise take all gateways out of their load balancer.
#[derive(Debug)]
struct EntryPointChecks {
    service: &'static str,
    owners: Owners,
    was_ready: AtomicBool,
}

impl CheckSelection for EntryPointChecks {
    fn select(&self, checks: &mut Checks) {
        let is_ready = checks.values().all(Option::is_none);
        if self.was_ready.fetch_or(is_ready, Relaxed) {
            checks.retain(|name, _| concerns(&self.owners, name, self.service));
        }
    }
}

/// The checks that concern only one service of the process, with the name of this service.
type Owners = Arc<Mutex<BTreeMap<&'static str, String>>>;

/// Whether a service can take no requests while a check fails.
fn concerns(owners: &Owners, check: &str, service: &str) -> bool {
    check != Readiness::NAME && owners.lock().get(check).is_none_or(|it| it == service)
}

impl RegistrationCheck {
    pub(crate) fn new(health: Health) -> Self {
        Self {
            health,
            problems: Arc::default(),
            owners: Arc::default(),
        }
    }

    /// The status that follows `current`, given the checks that concern the service. The check
    /// `registration` does not count, because it waits for this status.
    fn next_status(&self, service: &ServiceName, current: Status) -> Status {
        let checks = self.health.subscribe().borrow().clone();
        let mut failing = checks.iter().filter(|(_, problem)| problem.is_some());
        let is_ready = !failing.any(|(name, _)| concerns(&self.owners, name, service.as_str()));
        match (is_ready, current) {
            (true, _) => Status::Up,
            (false, Status::Starting) => Status::Starting,
            (false, _) => Status::Down,
        }
    }

    fn set(&self, service: &ServiceName, state: Result<(), String>) {
        let mut problems = self.problems.lock();
        match state {
            Ok(()) => problems.remove(service),
            Err(problem) => problems.insert(service.clone(), problem),
        };

        let problem = match problems.len() {
            0 => Ok(()),
            1 => Err(problems.values().cloned().collect()),
            _ => Err(problems
                .iter()
                .map(|(service, problem)| format!("{service}: {problem}"))
                .collect::<Vec<_>>()
                .join("; ")),
        };
        self.health.set(Readiness::NAME, problem);
    }
}

/// An instance, and how it is registered.
pub(crate) struct Registrant {
    pub(crate) registry: Registry,
    pub(crate) instance: Instance,
    pub(crate) options: RegisterOptions,
    /// A TTL from a source that needs the store. If it yields `None`, the TTL in `options` applies.
    pub(crate) ttl_later: Option<BoxFuture<'static, Option<Duration>>>,
    /// Whether the instance leaves other layouts once a team's own service has its name there.
    pub(crate) is_yielding: bool,
    pub(crate) check: RegistrationCheck,
    /// Cancelled when shutdown begins.
    pub(crate) draining: CancellationToken,
}

/// The task that keeps an instance registered.
pub(crate) struct RegistrationHandle {
    task: JoinHandle<Option<Registration>>,
}

impl Registrant {
    /// Starts registering in the background.
    pub(crate) fn start(self) -> RegistrationHandle {
        let problem = "not registered yet".to_owned();
        self.check.set(&self.instance.service, Err(problem));
        RegistrationHandle {
            task: spawn(self.keep_registered()),
        }
    }

    /// Registers the instance, and updates its status and the readiness check until the process shuts
    /// down. Returns the registration, to be revoked.
    async fn keep_registered(self) -> Option<Registration> {
        let Self {
            registry,
            mut instance,
            mut options,
            ttl_later,
            check,
            is_yielding,
            draining,
        } = self;

        let service = instance.service.clone();
        // Registering needs the store as well, so waiting for a TTL from the store first loses no
        // time.
        let registering = async {
            if let Some(ttl) = ttl_later
                && let Some(ttl) = ttl.await
            {
                options.ttl = ttl;
            }
            instance.status = check.next_status(&service, Status::Starting);
            // The copies are for programs that use the layouts of other frameworks.
            if is_yielding {
                registry
                    .register_yielding(instance, options, built_in::LABEL)
                    .await
            } else {
                registry.register_with_copies(instance, options).await
            }
        };

        let registration = tokio::select! {
            registration = registering => registration,
            () = draining.cancelled() => return None,
        };
        let registration = match registration {
            Ok(registration) => registration,
            Err(error) => {
                tracing::error!(%error, %service, "cannot register");
                check.set(&service, Err(error.to_string()));
                return None;
            }
        };

        let reporting = report_readiness(&registration, &registry, &check);
        tokio::select! {
            // Shutdown makes a check fail. The status must then be draining, and not down.
            biased;
            () = draining.cancelled() => {}
            () = reporting => {}
        }
        Some(registration)
    }
}

/// Keeps the status of the instance and the check `registration` up to date. Never returns.
async fn report_readiness(
    registration: &Registration,
    registry: &Registry,
    check: &RegistrationCheck,
) {
    let Instance {
        service,
        mut status,
        ..
    } = registration.instance();

    let mut state = registration.state();
    let mut checks = check.health.subscribe();
    loop {
        let next = check.next_status(&service, status);
        let has_changed = std::mem::replace(&mut status, next) != next;
        if has_changed {
            tracing::info!(%service, ?status, "the readiness of the instance has changed");
            // After an error, the registration writes the status when the store is back.
            if let Err(error) = registration.update(|instance| instance.status = next).await {
                tracing::warn!(%error, %service, "cannot write the status of this instance yet");
            }
        }

        // The borrow must end here. `readiness` reads the state too, and would wait for a writer that
        // waits for this borrow.
        let registered = registration_problem(&state.borrow_and_update());
        let registered = registered.and_then(|()| {
            let Readiness { reasons } = registry.readiness();
            if !reasons.is_empty() {
                Err(reasons.join("; "))
            } else if status == Status::Starting {
                Err("registered as starting, until the other checks pass".to_owned())
            } else {
                Ok(())
            }
        });

        let is_settled = !has_changed
            && registered.is_ok()
            && matches!(*state.borrow(), RegistrationState::Registered { .. });
        let pause = match is_settled {
            true => cadence::pause(SETTLED_INTERVAL),
            false => sleep(POLL_INTERVAL),
        };
        check.set(&service, registered);

        // The senders live as long as `registration` and `check`, so waiting cannot fail.
        tokio::select! {
            _changed = state.changed() , if !has_changed => {}
            _changed = checks.changed(), if !has_changed => {}
            () = pause => {}
        }
    }
}

impl RegistrationHandle {
    /// Marks the instance as draining, after shutdown has begun, and waits for `delay` so that
    /// callers notice. Returns the registration, to be revoked later; `None` if the instance was
    /// never registered, or could not be marked and is deregistered instead.
    pub(crate) async fn announce_draining(self, delay: Duration) -> Option<Registration> {
        let registration = match self.task.await {
            Ok(registration) => registration?,
            Err(error) => {
                tracing::error!(%error, "the task that keeps the registration has failed");
                return None;
            }
        };
        let service = registration.instance().service;

        let announced = registration.update(|instance| instance.status = Status::Draining);
        match timeout(DEREGISTER_TIMEOUT, announced).await {
            Ok(Ok(())) => {
                sleep(delay).await;
                return Some(registration);
            }
            Ok(Err(error)) => {
                tracing::warn!(
                    %error,
                    %service,
                    "cannot mark this instance as draining in the registry"
                );
            }
            Err(_) => {
                tracing::warn!(
                    %service,
                    "the store does not answer; shutting down without marking this instance as \
                     draining"
                )
            }
        }
        deregister(registration).await;
        None
    }
}

/// Deletes an instance from the registry.
pub(crate) async fn deregister(registration: Registration) {
    let service = registration.instance().service;
    match timeout(DEREGISTER_TIMEOUT, registration.deregister()).await {
        Ok(Ok(())) => tracing::info!(%service, "deregistered"),
        Ok(Err(error)) => {
            tracing::warn!(
                %error,
                %service,
                "cannot deregister; the registration expires with its lease"
            )
        }
        Err(_) => {
            tracing::warn!(
                %service,
                "cannot deregister, because the store does not answer; the registration expires \
                 with its lease"
            )
        }
    }
}

/// The readiness of a registration. An instance that was never registered is not ready. An instance
/// that lost its registration stays ready here; the registry's own readiness check reports the loss
/// after a while.
fn registration_problem(state: &RegistrationState) -> Result<(), String> {
    match state {
        RegistrationState::Registering { last_error, .. } => Err(match last_error {
            Some(error) => format!("not registered yet: {error}"),
            None => "not registered yet".to_owned(),
        }),
        RegistrationState::Registered { .. }
        | RegistrationState::Lost { .. }
        | RegistrationState::Conflict { .. }
        | RegistrationState::Draining
        | RegistrationState::Deregistered => Ok(()),
    }
}
