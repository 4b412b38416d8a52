//! Publishes the state of the registration and logs its changes.

use catena_client::Error as StoreError;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::{context::count, keys::Failure, task::RegistrationTask};
use crate::{
    Finishing, Instance, RegistrationState, Status, register::desired_keys::ConflictingKey,
};

impl RegistrationTask {
    pub(super) fn report_lost(&self, error: StoreError) {
        count(&self.store.counters.losses);
        warn!(service = %self.instance.service, id = self.instance.id, %error, "registration lost");
        self.state.send_replace(RegistrationState::Lost {
            since: Instant::now(),
            attempt: 0,
            last_error: Some(error.into()),
        });
    }

    pub(super) fn report_registered(&self, lease: i64, revision: i64) {
        if self.instance.status == Status::Draining {
            self.state.send_replace(RegistrationState::Draining);
            return;
        }

        self.state.send_modify(|state| {
            let since = match state {
                RegistrationState::Registered {
                    lease: old, since, ..
                } if *old == lease => *since,
                _ => {
                    let Instance { service, id, .. } = &self.instance;
                    info!(%service, id, revision, "registered");
                    Instant::now()
                }
            };

            *state = RegistrationState::Registered {
                lease,
                revision,
                since,
            };
        });
    }

    pub(super) fn report_failure(&self, since: Instant, attempt: u64, failure: Failure) {
        count(&self.store.counters.failures);
        let last_error = failure.as_result().err();
        let Instance { service, id, .. } = &self.instance;
        debug!(%service, id, attempt, error = ?last_error, "registration failed, retrying");

        let state = if self.was_registered {
            let lost = match &*self.state.borrow() {
                RegistrationState::Lost { since, .. } => *since,
                _ => since,
            };
            RegistrationState::Lost {
                since: lost,
                attempt,
                last_error,
            }
        } else {
            RegistrationState::Registering {
                since,
                attempt,
                last_error,
            }
        };
        self.state.send_replace(state);
    }

    pub(super) fn report_conflict(&self, since: Instant, conflict: ConflictingKey) {
        let ConflictingKey { key, epoch } = conflict;
        if Finishing::of(&self.instance).is_some() {
            info!(key, "a new instance has taken the id of this one");
        } else {
            warn!(
                key,
                ?epoch,
                "the instance id is registered by another process"
            );
        }
        self.state.send_replace(RegistrationState::Conflict {
            since,
            key,
            holder_epoch: epoch,
        });
    }
}
