//! The client that has last granted or renewed each lease at this member.

use std::{collections::HashMap, sync::Arc, time::Duration};

use catena_store::Reader;
use parking_lot::Mutex;

use super::ClientId;
use crate::{auth::Caller, server::Server};

#[derive(Clone)]
pub(super) struct Holder {
    pub(super) client: Arc<ClientId>,
    /// The time of the grant or renewal.
    pub(super) at: Duration,
}

#[derive(Default)]
pub(super) struct LeaseHolders(Mutex<HashMap<i64, Holder>>);

impl LeaseHolders {
    /// A copy, so that renewals do not wait while it is used.
    pub(super) fn all(&self) -> HashMap<i64, Holder> {
        self.0.lock().clone()
    }

    pub(super) fn forget_ended(&self, reader: &Reader) {
        let ids: Vec<i64> = self.0.lock().keys().copied().collect();
        for id in ids {
            if !reader.has_lease(id) {
                self.0.lock().remove(&id);
            }
        }
    }
}

impl Server {
    /// Records that `caller` has granted or renewed these leases.
    pub(crate) fn note_lease_holder(&self, caller: &Caller, ids: &[i64]) {
        let holder = Holder {
            client: self.client_of(caller).id.clone(),
            at: self.runtime.clock.now(),
        };

        // A client can send renewals for any id.
        for &id in ids.iter().filter(|id| self.reader.has_lease(**id)) {
            self.clients
                .lease_holders
                .0
                .lock()
                .insert(id, holder.clone());
        }
    }
}
