//! [`OtherStore`]: finds instances that use a database with another store.
//!
//! An example is `catena dev` in a shell with the variables of production. It would send production's
//! outbox to its own queue. Its store knows nothing of the database, but the lease of the relay in the
//! database is being renewed, in its row or by its [`LeaseLocks`].

use std::time::Duration;

use catena_middleware::error::Result;

use super::claim::Finding;
use crate::{Access, Database, lease::is_running, lease_locks::LeaseLocks, now_ms, values};

pub(super) struct OtherStore {
    database: Database,
    lease_locks: Option<LeaseLocks>,
    /// The end of the lease and its file locks at the last look.
    last: Option<(Option<i64>, [bool; 2])>,
    /// A lease that is not renewed may be left from a crash.
    was_renewed: bool,
}

impl OtherStore {
    /// `None` unless the service has an outbox in the database.
    pub(super) fn new(database: &Database, service: &str) -> Option<Self> {
        (database.owner() == service).then(|| Self {
            database: database.patient(),
            lease_locks: LeaseLocks::open(database),
            last: None,
            was_renewed: false,
        })
    }

    /// Call it while the store has no keys of the service.
    pub(super) async fn step(&mut self) -> Finding {
        let locks = self
            .lease_locks
            .as_ref()
            .map(LeaseLocks::locks)
            .unwrap_or_default();

        let seen = lease_end(&self.database).await.map(|end| (end, locks));
        let is_free = seen.as_ref().is_ok_and(|seen| *seen == (None, [false; 2]));
        if let (Ok(seen), false) = (seen, is_free) {
            // The end of the row's time and the release of a lock are no renewals.
            let is_newer = |(end, locked): (Option<i64>, [bool; 2])| {
                seen.0.is_some_and(|it| Some(it) != end)
                    || (0..2).any(|at| locks[at] && !locked[at])
            };
            self.was_renewed |= self.last.replace(seen).is_some_and(is_newer);
        }

        match is_free {
            _ if self.was_renewed => Finding::Conflict,
            true => Finding::Clear,
            false => Finding::Unknown,
        }
    }
}

/// `None` unless the lease is running. The statements do not wait for the admission.
async fn lease_end(database: &Database) -> Result<Option<i64>> {
    let mut session = database.acquire(Access::Read).await?;
    let select = "SELECT expires_ms FROM catena_leases WHERE name = ?";
    let leases = session.query(select, values![database.owner()]).await?;
    let now = match database.dialect().now() {
        Some(read) => session
            .query(read, values![])
            .await?
            .first()
            .map_or(Ok(0), |row| row.integer(0))?,
        None => now_ms(),
    };
    let end = leases.first().map(|lease| lease.integer(0)).transpose()?;
    Ok(end.filter(|end| is_running(end.saturating_sub(now), Duration::ZERO)))
}
