//! Hashes and checks passwords with bcrypt, as etcd does.
//!
//! One hash takes tens of milliseconds. It is computed by the member that receives the request, on
//! a thread for blocking work, so it delays neither the log nor other clients.

use bytes::Bytes;
use catena_api::errors;
use tonic::Status;

use super::Caller;
use crate::{
    clients::{FairQueue, Resource},
    server::Server,
};

/// bcrypt ignores all further bytes of a password.
const PASSWORD_BYTES_MAX: usize = 72;

/// Limits the number of hashes that are computed at a time to half of the cores, so that a flood of
/// logins leaves the other half to the store. Clients take turns, and wait as long as they want to.
pub(crate) struct PasswordHasher {
    turns: FairQueue,
}

impl Default for PasswordHasher {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            turns: FairQueue::new(Resource::PasswordHash, (cores / 2).max(1)),
        }
    }
}

fn hash(password: &str, cost: u32) -> Option<Bytes> {
    let parts = bcrypt::hash_with_salt(password, cost, rand::random()).ok()?;
    Some(parts.format_for_version(bcrypt::Version::TwoA).into())
}

impl Server {
    /// The hash of a new password.
    pub(crate) async fn hash_password(
        &self,
        caller: &Caller,
        password: String,
    ) -> Result<Bytes, Status> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(errors::PASSWORD_TOO_LONG.into());
        }
        let cost = self.options.auth.bcrypt_cost;
        let hashed = self
            .run_bcrypt(caller, Box::new(move || hash(&password, cost)))
            .await?;
        hashed.ok_or_else(|| Status::internal(format!("bcrypt: invalid cost {cost}")))
    }

    /// Whether the password matches the hash `known`. An invalid hash never matches, but takes
    /// equally long to check, so that timing does not reveal which users exist.
    pub(super) async fn verify_password(
        &self,
        caller: &Caller,
        password: String,
        known: Bytes,
    ) -> Result<bool, Status> {
        let cost = self.options.auth.bcrypt_cost;
        let verify = move || match bcrypt::verify(&password, &String::from_utf8_lossy(&known)) {
            Ok(is_right) => is_right.then_some(known),
            Err(_) => std::hint::black_box(hash(&password, cost)).and(None),
        };
        Ok(self.run_bcrypt(caller, Box::new(verify)).await?.is_some())
    }

    async fn run_bcrypt(
        &self,
        caller: &Caller,
        work: Box<dyn FnOnce() -> Option<Bytes> + Send>,
    ) -> Result<Option<Bytes>, Status> {
        let places = &self.client_of(caller).places;
        let permit = self.passwords.turns.acquire(places, 1).await;
        // The work holds the permit, since it continues when its caller is dropped.
        let run = move || {
            let _permit = permit;
            work()
        };
        self.run_blocking("bcrypt", run).await
    }
}
