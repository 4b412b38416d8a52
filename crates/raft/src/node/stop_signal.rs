//! The signal that a member must exit.

use catena_runtime::watch;
use std::sync::Arc;

use crate::StopCause;

/// Set once, with the cause. Clones share the signal.
#[derive(Clone)]
pub(crate) struct StopSignal {
    reason: Arc<watch::Sender<Option<StopCause>>>,
}

impl StopSignal {
    pub(crate) fn new() -> Self {
        Self {
            reason: Arc::new(watch::Sender::new(None)),
        }
    }

    /// Sets the cause. Later calls have no effect.
    pub(crate) fn set(&self, reason: StopCause) {
        let first = self.reason.send_if_modified(|current| {
            let first = current.is_none();
            current.get_or_insert_with(|| reason.clone());
            first
        });
        if !first {
            return;
        }

        match reason {
            StopCause::Requested => {}
            // An operator has requested the removal, so it is no error.
            StopCause::Removed => tracing::warn!(%reason, "member stops"),
            StopCause::Refused(_)
            | StopCause::Wal { .. }
            | StopCause::Store { .. }
            | StopCause::Raft(_) => {
                tracing::error!(%reason, "member stops");
            }
        }
    }

    pub(crate) fn get(&self) -> Option<StopCause> {
        self.reason.borrow().clone()
    }

    pub(crate) async fn stopped(&self) -> StopCause {
        let mut reason = self.reason.subscribe();
        let stopped = reason.wait_for(Option::is_some).await;
        // The sender lives as long as `self`.
        stopped.map_or(StopCause::Requested, |reason| {
            reason.clone().unwrap_or(StopCause::Requested)
        })
    }
}
