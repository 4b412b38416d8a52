//! Registration: keeps an instance registered until it is told to stop.
//!
//! ```text
//!                     ┌──────────────┐ other epoch   ┌──────────┐
//!   register() ─────► │ Registering  │ ────────────► │ Conflict │
//!                     └──────┬───────┘ ◄──────────── └──────────┘
//!              lease granted │  ▲       key is free       ▲
//!           and keys written ▼  │ retry without limit     │ taken over
//!                     ┌──────────────┐                    │
//!                     │  Registered  │ ───────────────────┘
//!                     └─┬──────────▲─┘
//!         lease lost,   │          │ new lease,
//!       or TTL passed   ▼          │ keys written again
//!                     ┌──────────────┐
//!                     │     Lost     │        any ──► Draining ──► Deregistered
//!                     └──────────────┘
//! ```
//!
//! Each registration has one lease and one task (`registration_task`). The task never gives up:
//! whatever happens to the store, the instance is registered again once the store is back.
//! `desired_keys` defines the keys, and how the task recognises its own.
//!
//! A stopping instance stays registered until its last stream has ended. It does not keep its id from a
//! new instance meanwhile, so a program can restart on the same port.
//!
//! To take an instance out of service, operators set an override ([`Registry::set_override`]).
//! The task applies it to the keys in other layouts, whose readers know no overrides.
//! Deleting its key does not help: the task writes it again within a second.

mod client_slot;
mod desired_keys;
mod namesakes;
mod registration_task;
#[cfg(test)]
mod tests;

use std::{convert::Infallible, fmt, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::Instant,
};

pub use self::client_slot::{ClientSlot, Subscriber};
pub(crate) use self::{
    client_slot::{claim as claim_slot, subscribers},
    registration_task::{Counters, RegistrationTask, StoreContext},
};
use crate::{Error, Finishing, Instance, Layout, Registry, Result, Status, Ulid};

/// Registers instances.
#[async_trait]
pub trait Registrar: Send + Sync {
    /// Registers an instance and keeps it registered until the [`Registration`] is dropped.
    ///
    /// Returns after the first attempt, whether the instance was registered, its id is held by
    /// another process, or the attempt failed. An unreachable store is not an error: the
    /// registration continues in the background, and [`Registration::state`] shows its progress.
    /// With [`OnConflict::Fail`], an id held by another process is an error.
    async fn register(&self, instance: Instance, options: RegisterOptions) -> Result<Registration>;
}

/// What to do when another process has registered the same instance id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnConflict {
    /// Wait until the id is free. Meanwhile the state is [`RegistrationState::Conflict`].
    #[default]
    Wait,
    /// Refuse to register. If a conflict arises later, wait until the id is free.
    Fail,
    /// Replace the other registration. The process that loses its id this way waits until the id is
    /// free, whatever its own option: otherwise two processes with `Takeover` would replace each
    /// other forever.
    Takeover,
}

/// Options of a registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterOptions {
    /// The TTL to request for the lease. The store may grant a longer one. Default: 10 seconds.
    pub ttl: Duration,
    /// What to do when another process holds the id. Default: wait.
    pub on_conflict: OnConflict,
    /// The layouts to write. All keys share one lease and are written in one transaction. Default:
    /// the native layout only.
    pub layouts: Vec<Layout>,
}

impl Default for RegisterOptions {
    fn default() -> Self {
        Self {
            ttl: Duration::from_secs(10),
            on_conflict: OnConflict::Wait,
            layouts: vec![Layout::Native],
        }
    }
}

/// The state of a registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegistrationState {
    /// The instance has not been registered yet.
    Registering {
        /// When this state began.
        since: Instant,
        /// The number of failed attempts.
        attempt: u64,
        /// Why the last attempt failed.
        last_error: Option<Error>,
    },
    /// The instance is registered.
    Registered {
        /// The id of the lease.
        lease: i64,
        /// The revision at which the keys were written.
        revision: i64,
        /// When this state began.
        since: Instant,
    },
    /// The instance was registered and is being registered again.
    Lost {
        /// When this state began.
        since: Instant,
        /// The number of failed attempts.
        attempt: u64,
        /// Why the last attempt failed or, before the first attempt, why the registration was lost.
        last_error: Option<Error>,
    },
    /// Another process holds the instance id.
    Conflict {
        /// When this state began.
        since: Instant,
        /// The key that the other process holds.
        key: String,
        /// The other process's epoch, if the key's layout stores one.
        holder_epoch: Option<Ulid>,
    },
    /// The instance is registered but asks for no further calls.
    Draining,
    /// The registration has ended.
    Deregistered,
}

impl RegistrationState {
    /// The state as one lower-case word, for metrics and status pages.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Registering { .. } => "registering",
            Self::Registered { .. } => "registered",
            Self::Lost { .. } => "lost",
            Self::Conflict { .. } => "conflict",
            Self::Draining => "draining",
            Self::Deregistered => "deregistered",
        }
    }
}

/// A request of the owner to the registration's task.
pub(crate) enum Command {
    /// Replace the registered instance.
    Update(Box<Instance>, oneshot::Sender<Result<()>>),
    /// Remove the instance from the store and end.
    Deregister(oneshot::Sender<Result<()>>),
}

/// Capacity of the command queue. Each caller waits for the reply to its command, so few commands
/// are ever queued.
pub(crate) const COMMANDS_MAX: usize = 16;

/// The interval between two reports of an instance that is finishing. All of its callers get each change.
const FINISHING_INTERVAL: Duration = Duration::from_secs(2);

/// A registered instance. Dropping it removes the instance from the store in the background, if the
/// store is reachable; [`deregister`](Self::deregister) does so and reports the result.
pub struct Registration {
    instance: Mutex<Instance>,
    commands: mpsc::Sender<Command>,
    state: watch::Receiver<RegistrationState>,
    /// Keeps the background tasks of the registry alive.
    _registry: Registry,
}

impl Registration {
    pub(crate) fn new(
        instance: Instance,
        commands: mpsc::Sender<Command>,
        state: watch::Receiver<RegistrationState>,
        registry: Registry,
    ) -> Self {
        Self {
            instance: Mutex::new(instance),
            commands,
            state,
            _registry: registry,
        }
    }

    /// The instance as it is registered, or will be once the store is reachable.
    pub fn instance(&self) -> Instance {
        self.instance.lock().clone()
    }

    /// The state of the registration and its changes.
    pub fn state(&self) -> watch::Receiver<RegistrationState> {
        self.state.clone()
    }

    /// Changes the instance. Returns when the change is written. If the instance is not registered
    /// at the moment, returns at once, and the change is written with the next registration. If the
    /// store fails, returns the error, and the change is written once the store is back. Id,
    /// service and epoch cannot be changed.
    pub async fn update(&self, change: impl FnOnce(&mut Instance)) -> Result<()> {
        let permit = self.commands.reserve().await;
        let permit = permit.map_err(|_ended| Error::Closed)?;
        let (tx, rx) = oneshot::channel();
        {
            // The command is sent while the instance is locked. So concurrent changes arrive in the
            // order in which they were made, and the last one contains all others.
            let mut current = self.instance.lock();
            let mut changed = current.clone();
            change(&mut changed);
            changed.id.clone_from(&current.id);
            changed.service = current.service.clone();
            changed.epoch = current.epoch;
            changed.check()?;
            permit.send(Command::Update(Box::new(changed.clone()), tx));
            *current = changed;
        }
        rx.await.map_err(|_ended| Error::Closed)?
    }

    /// Sets the status to [`Status::Draining`], then waits for `grace` so that callers notice.
    /// Layouts other than the native one cannot express this status, so their keys are deleted.
    /// Returns early with an error if the store cannot be updated; until it can, the instance keeps
    /// receiving calls.
    pub async fn drain(&self, grace: Duration) -> Result<()> {
        self.update(|instance| instance.status = Status::Draining)
            .await?;
        tokio::time::sleep(grace).await;
        Ok(())
    }

    /// Keeps reporting what a draining instance still has open. Never returns.
    #[doc(hidden)]
    pub async fn report_finishing(&self, count: impl Fn() -> Finishing) -> Infallible {
        loop {
            let open = count();
            if Finishing::of(&self.instance()) != Some(open) {
                // After an error, the change is written when the store is back.
                let _written = self.update(|instance| open.write_to(instance)).await;
            }
            tokio::time::sleep(FINISHING_INTERVAL).await;
        }
    }

    /// Removes the instance from the store. After an error its keys remain until the lease expires.
    pub async fn deregister(self) -> Result<()> {
        let (tx, rx) = oneshot::channel();
        let sent = self.commands.send(Command::Deregister(tx)).await;
        sent.map_err(|_ended| Error::Closed)?;
        rx.await.map_err(|_ended| Error::Closed)?
    }
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registration")
            .field("instance", &self.instance())
            .field("state", &*self.state.borrow())
            .finish_non_exhaustive()
    }
}
