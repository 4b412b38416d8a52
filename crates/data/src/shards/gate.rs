//! [`Gate`]: makes the statements for a shard that does not work fail at once.
//!
//! Otherwise, they would occupy the tasks and the connections that the users of other shards need.

use catena_middleware::{
    deadline,
    error::{Error, Result},
};
use tokio::{sync::watch, time::timeout};

use crate::{
    DB_BUSY, DB_NOT_WRITABLE, Database,
    error::{RETRY_AFTER, unavailable},
    pools::STATEMENT_LIMIT,
};

/// The metadata of an error that concerns one shard. The circuit breakers of callers ignore such errors.
const SHARD_METADATA: &str = "catena-shard";

/// What an instance knows about a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It is open, and the store has not confirmed its identity yet.
    Starting,
    Serving,
    Locked,
    ReadOnly,
    Unreachable,
    /// Its file is absent or its database is new, while some buckets are in no shard.
    Missing,
    GivenUp,
    /// It is the wrong database, with the message for the operator.
    Refused(String),
}

impl State {
    /// Completes the sentence "the shard is …".
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Serving => "available",
            Self::Locked => "blocked",
            Self::ReadOnly => "read-only",
            Self::Unreachable => "unavailable",
            Self::Missing => "missing",
            Self::GivenUp => "given up",
            Self::Refused(_) => "refused",
        }
    }

    pub(super) fn is_writable(&self) -> bool {
        matches!(self, Self::Starting | Self::Serving)
    }

    pub(super) fn is_readable(&self) -> bool {
        self.is_writable() || matches!(self, Self::Locked | Self::ReadOnly)
    }

    pub(super) fn error(&self, index: usize) -> Error {
        let error = match self {
            Self::Locked => Error::of(&DB_BUSY).with_retry_after(RETRY_AFTER),
            Self::ReadOnly => Error::of(&DB_NOT_WRITABLE).with_retry_after(RETRY_AFTER),
            _ => unavailable(),
        };
        let number = (index + 1).to_string();
        let text = format!("shard {number} is {}", self.name());
        of_shard(error.with_message(text), &number)
    }
}

/// The states of all shards of an instance.
#[derive(Debug, Default)]
pub(super) struct States {
    pub(super) shards: Vec<State>,
    /// Why the instance must not serve, if other instances have a shard that it lacks.
    pub(super) lack: Option<String>,
    /// Whether buckets were missing at the start, and `lack` is not known yet.
    pub(super) is_lack_pending: bool,
}

impl States {
    /// An instance with a wrong database serves no shard, so that the other instances get its work.
    fn refusal(&self) -> Option<&String> {
        let refused = self.shards.iter().find_map(|state| match state {
            State::Refused(message) => Some(message),
            _ => None,
        });
        refused.or(self.lack.as_ref())
    }

    pub(super) fn readiness(&self) -> Result<(), String> {
        if let Some(message) = self.refusal() {
            return Err(message.clone());
        }
        match self.is_lack_pending || self.shards.contains(&State::Starting) {
            true => Err("waiting for the store to confirm the shards".to_owned()),
            false => Ok(()),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Gate {
    pub(super) index: usize,
    pub(super) states: watch::Receiver<States>,
    /// No shard is served while the first database is refused.
    pub(super) first: Database,
}

impl Gate {
    /// Fails if the shard cannot be read, or with `needs_write`, if it cannot be written.
    pub(crate) async fn admit(&self, needs_write: bool) -> Result<()> {
        self.first.admit().await?;
        let has_started = |states: &States| states.shards[self.index] != State::Starting;
        if !has_started(&self.states.borrow()) {
            let limit = deadline::outbound_timeout(STATEMENT_LIMIT)?;
            let mut states = self.states.clone();
            let _checked_below = timeout(limit, states.wait_for(has_started)).await.is_ok();
        }

        let states = self.states.borrow();
        if let Some(message) = states.refusal() {
            return Err(unavailable().with_message(message.clone()));
        }

        match &states.shards[self.index] {
            State::Serving => Ok(()),
            State::Locked | State::ReadOnly if !needs_write => Ok(()),
            state => Err(state.error(self.index)),
        }
    }

    /// Marks an error of this shard, if the service has others.
    pub(crate) fn mark(&self, error: Error) -> Error {
        match self.states.borrow().shards.len() {
            1 => error,
            _ => of_shard(error, &(self.index + 1).to_string()),
        }
    }
}

/// gRPC carries the metadata in the status. For HTTP it is also a header, because proxies read no bodies.
pub(super) fn of_shard(error: Error, shard: &str) -> Error {
    let header = SHARD_METADATA.parse().ok().zip(shard.parse().ok());
    error
        .with_metadata(SHARD_METADATA, shard)
        .with_headers(header.into_iter().collect())
}
