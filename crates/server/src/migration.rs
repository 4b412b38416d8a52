//! What a member does differently during and after `catena migrate`.
//!
//! That command stops writes with alarms CORRUPT, whose member ids begin with [`MIGRATION_TAG`]. The new
//! members start with these alarms.

use std::collections::HashSet;

use catena_api::{errors, etcd::etcdserverpb::AlarmType};
use catena_store::Reader;
use parking_lot::Mutex;
use tonic::Status;

use crate::auth::{Caller, Credentials};

/// The first bytes of the member id in the alarms of `catena migrate`.
#[doc(hidden)]
pub const MIGRATION_TAG: [u8; 2] = [0xca, 0x7e];

/// The most tokens that are remembered, and the longest one. A token is needed only for the moment
/// until its client repeats the watch.
const TOKENS_MAX: usize = 4096;
const TOKEN_BYTES_MAX: usize = 64;

/// Whether `catena migrate` has stopped the writes.
pub(crate) fn is_in_progress(reader: &Reader) -> bool {
    reader.alarms().iter().any(|it| {
        it.alarm() == AlarmType::Corrupt && it.member_id.to_be_bytes().starts_with(&MIGRATION_TAG)
    })
}

/// The simple tokens of the old cluster with which clients have tried to watch.
///
/// etcd's Go client logs in before it opens a watch stream. If the old cluster answers the login and
/// the new one gets the stream, the token is invalid. A cancelled watch is final for that client, but
/// after `Unavailable`, it logs in again and resumes. Other clients log in again only after a cancelled
/// watch, so each token gets `Unavailable` only once.
pub(crate) struct OldTokens {
    /// `None` if this member was not started by a move.
    seen: Option<Mutex<HashSet<Box<[u8]>>>>,
}

impl OldTokens {
    pub(crate) fn new(reader: &Reader) -> Self {
        let seen = is_in_progress(reader).then(Mutex::default);
        Self { seen }
    }

    /// Whether a watch that got this refusal should end its stream with `Unavailable` instead.
    pub(crate) fn asks_for_new_stream(&self, caller: &Caller, refusal: &Status) -> bool {
        let (Some(seen), Credentials::Token(token)) = (&self.seen, &caller.credentials) else {
            return false;
        };
        if refusal.message() != errors::INVALID_AUTH_TOKEN.text || token.len() > TOKEN_BYTES_MAX {
            return false;
        }
        let mut seen = seen.lock();
        if seen.len() >= TOKENS_MAX {
            seen.clear();
        }
        seen.insert(token.as_bytes().into())
    }
}
