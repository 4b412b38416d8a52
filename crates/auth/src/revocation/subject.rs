//! [`SubjectRevocation`]: revokes the tokens that a subject has got so far, without knowing them.
//!
//! Such a revocation has a generation, which rises with each use, and is at least the time in
//! milliseconds. It applies to the tokens with a lower one:
//!
//! | written by | the generation of a token |
//! |---|---|
//! | a change or the deletion of an account | that of the account at the login |
//! | `catena ctl auth revoke --subject` | that of the last such revocation before the login |
//!
//! A refresh keeps both, and clocks do not matter. Only a token that was signed without the store has
//! its time instead.
//!
//! The lifetime of these tokens is unknown, so the revocation stays. A subject has at most these two keys.
//! Regions keep the copy with the higher `generation`.

use catena_client::{
    Kv, Result,
    pb::{PutRequest, TxnRequest},
    request::{self, Operation},
};
use catena_middleware::{Error, reasons};

use super::{
    RevocationId,
    store::{self, Revocation, STORED_FOR_MAX},
};
use crate::clock::now_ms;

/// How often a change is tried. An attempt fails only if another change of the subject has succeeded.
pub(crate) const ATTEMPTS_MAX: usize = 16;

/// The error after the last attempt.
pub(crate) fn contention() -> Error {
    Error::of(&reasons::UNAVAILABLE).with_source("others keep changing this name: try again")
}

/// The next revocation for an id, which is not written yet.
pub(crate) struct SubjectRevocation {
    key: String,
    subject: String,
    pub(crate) generation: u64,
    /// The revision and the lease of the stored revocation.
    stored: Option<(i64, i64)>,
}

impl SubjectRevocation {
    /// Chooses a generation above the stored one, the current time and `above`.
    pub(crate) async fn prepare(
        kv: &dyn Kv,
        prefix: &str,
        id: RevocationId,
        subject: &str,
        above: u64,
    ) -> Result<Self> {
        let key = store::key(prefix, id);
        let found = kv.range(request::get(key.clone())).await?;
        let stored = found.kvs.first().map(|kv| kv.view());
        let previous = stored.as_ref().map_or(0, |kv| store::generation(&kv.value));
        Ok(Self {
            key,
            subject: subject.to_owned(),
            generation: previous.max(above).max(now_ms()).saturating_add(1),
            stored: stored.map(|kv| (kv.mod_revision, kv.lease)),
        })
    }

    /// Writes the revocation as a part of `txn`. Returns `false` after a concurrent change.
    pub(crate) async fn commit(self, kv: &dyn Kv, mut txn: TxnRequest) -> Result<bool> {
        let (revision, lease) = match self.stored {
            Some(stored) => stored,
            // Regions copy only revocations that have a lease.
            None => (0, store::grant(kv, STORED_FOR_MAX).await?),
        };

        let revocation = Revocation {
            generation: self.generation,
            expires: None,
            subject: Some(self.subject),
        };
        let put = PutRequest {
            lease,
            ..request::put(self.key.clone(), revocation.to_value())
        };
        txn.compare.push(request::modified_at(self.key, revision));
        txn.success.push(put.op());

        let is_written = kv.txn(txn).await?.succeeded;
        if !is_written && self.stored.is_none() {
            kv.lease_revoke(lease).await?;
        }
        Ok(is_written)
    }
}
