//! [`Session`]: a lease that is kept alive, as the basis of locks and elections.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::Instant};

use crate::{Error, KeepAlive, Kv, LeaseState, Result, queue::PendingKeys, request};

/// Options of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionOptions {
    /// The TTL to request, in seconds. Ignored if `lease` is given.
    pub ttl_secs: i64,
    /// An existing lease to use. If 0, a new one is granted.
    pub lease: i64,
}

/// The defaults of etcd: a new lease with a TTL of 60 seconds.
impl Default for SessionOptions {
    fn default() -> Self {
        Self {
            ttl_secs: 60,
            lease: 0,
        }
    }
}

/// A lease that is renewed until [`close`](Self::close) is called or the lease is lost. Dropping
/// the session stops the renewals, and the lease expires.
pub struct Session {
    kv: Arc<dyn Kv>,
    lease: i64,
    keep_alive: KeepAlive,
    pending_keys: PendingKeys,
}

impl Session {
    /// Grants a lease, or takes over an existing one, and keeps it alive.
    pub async fn open(kv: Arc<dyn Kv>, options: SessionOptions) -> Result<Self> {
        let sent = Instant::now();
        let (lease, ttl) = match options.lease {
            0 => {
                let granted = kv.lease_grant(request::grant(options.ttl_secs)).await?;
                (granted.id, granted.ttl)
            }
            lease => (lease, kv.lease_renew(lease).await?.ttl),
        };
        let ttl_secs = u64::try_from(ttl).unwrap_or(0);
        if ttl_secs == 0 {
            return Err(Error::LeaseLost(lease));
        }

        let ttl = Duration::from_secs(ttl_secs);
        let keep_alive = KeepAlive::start_since(kv.clone(), lease, ttl, sent);
        Ok(Self {
            kv,
            lease,
            pending_keys: PendingKeys::new(keep_alive.state()),
            keep_alive,
        })
    }

    /// The id of the lease.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// The store that the session uses.
    pub fn kv(&self) -> &Arc<dyn Kv> {
        &self.kv
    }

    /// The keys of this session's locks and elections that are being created or deleted.
    pub(crate) fn pending_keys(&self) -> &PendingKeys {
        &self.pending_keys
    }

    /// The state of the lease and its changes.
    pub fn state(&self) -> watch::Receiver<LeaseState> {
        self.keep_alive.state()
    }

    /// Waits until the lease is lost or the session is closed. The owner of a lock or a leadership
    /// in this session must stop its work then.
    pub async fn lost(&self) -> Error {
        self.keep_alive.lost().await
    }

    /// Closes the session: revokes the lease, which deletes all keys attached to it. Succeeds also
    /// if the lease no longer exists.
    pub async fn close(&self) -> Result<()> {
        self.keep_alive.stop();
        match self.kv.lease_revoke(self.lease).await {
            Err(error) if !error.is_lease_not_found() => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("lease", &self.lease)
            .finish_non_exhaustive()
    }
}
