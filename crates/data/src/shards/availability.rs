//! Which shards and buckets an instance can use.

use catena_middleware::Result;

use super::{Bucket, Shards, gate::State, opener::Problem};
use crate::Database;

impl Shards {
    /// A shard that is not in the settings is missing.
    pub(super) fn state(&self, index: usize) -> State {
        let states = self.states().borrow();
        states.shards.get(index).cloned().unwrap_or(State::Missing)
    }

    /// Sets the state of a shard, and logs a change.
    pub(super) fn report(&self, index: usize, result: Result<(), Problem>) {
        let Problem { state, cause } = result
            .err()
            .unwrap_or_else(|| Problem::new(State::Serving, ""));
        let (service, shard) = (self.databases()[0].owner(), index + 1);
        match (&self.state(index), &state) {
            (old, new) if old == new => return,
            (State::Starting, State::Serving) => {}
            (_, State::Serving) => tracing::info!(service, shard, "a shard is available again"),
            (_, State::GivenUp | State::Refused(_)) => {
                tracing::warn!(service, shard, cause, "a shard is {}", state.name())
            }
            _ => tracing::error!(service, shard, cause, "a shard is {}", state.name()),
        }

        self.states()
            .send_modify(|states| states.shards[index] = state);
    }

    pub(super) fn check_writable(&self, index: usize) -> Result<()> {
        match self.state(index) {
            state if state.is_writable() => Ok(()),
            state => Err(state.error(index)),
        }
    }

    pub(super) fn is_given_up(&self, index: usize) -> bool {
        self.state(index) == State::GivenUp
    }

    /// The databases that were not [given up](Self::give_up), for queries that need all rows.
    pub fn in_use(&self) -> Vec<&Database> {
        self.select(|state| *state != State::GivenUp)
    }

    /// The databases that accepted writes at their last probe, for work that can skip the others.
    pub fn available(&self) -> Vec<&Database> {
        self.select(State::is_writable)
    }

    fn select(&self, accepts: fn(&State) -> bool) -> Vec<&Database> {
        let states = self.states().borrow();
        let all = self.databases().iter().zip(&states.shards);
        all.filter_map(|(database, state)| accepts(state).then_some(database))
            .collect()
    }

    /// Whether the first database accepted writes at its last probe. Without further shards, it is not probed.
    #[doc(hidden)]
    pub fn is_first_available(&self) -> bool {
        self.state(0).is_writable()
    }

    /// Looks again where the buckets are. The last look may have failed, as during the start.
    #[doc(hidden)]
    pub async fn refresh(&self) {
        self.coverage().await;
    }

    /// Whether a bucket was in an available shard when this process last looked.
    #[doc(hidden)]
    pub fn is_available(&self, bucket: Bucket) -> bool {
        !self.is_misplaced(bucket) && self.state(self.index_of(bucket)).is_writable()
    }

    /// The number of buckets whose users cannot write.
    #[doc(hidden)]
    pub fn unavailable_buckets(&self) -> usize {
        Bucket::all()
            .filter(|bucket| !self.is_available(*bucket))
            .count()
    }

    /// The result for a readiness check.
    #[doc(hidden)]
    pub fn readiness(&self) -> Result<(), String> {
        self.states().borrow().readiness()
    }

    /// Completes when [`readiness`](Self::readiness) differs from `known`.
    #[doc(hidden)]
    pub async fn readiness_changed(&self, known: &Result<(), String>) {
        let mut states = self.states().subscribe();
        let _sender_is_alive = states
            .wait_for(|states| states.readiness() != *known)
            .await
            .is_ok();
    }
}
