//! [`OtherStore`]: finds instances that use a database with another store.
//!
//! An example is `catena dev` in a shell with the variables of production. It would send production's
//! outbox to its own queue. Its store knows nothing of the database, but the lease of the relay in the
//! database is being renewed.

use std::time::Duration;

use catena_middleware::error::Result;

use super::claim::Finding;
use crate::{Access, Database, lease::is_running, values};

pub(super) struct OtherStore {
    database: Database,
    /// The end of the lease at the last look.
    last_end: Option<i64>,
    /// A lease that is not renewed may be left from a crash.
    was_renewed: bool,
}

impl OtherStore {
    /// `None` unless the service has an outbox in the database.
    pub(super) fn new(database: &Database, service: &str) -> Option<Self> {
        (database.owner() == service).then(|| Self {
            database: database.patient(),
            last_end: None,
            was_renewed: false,
        })
    }

    /// Call it while the store has no keys of the service.
    pub(super) async fn step(&mut self) -> Finding {
        let end = lease_end(&self.database).await;
        if let Ok(Some(end)) = end {
            self.was_renewed |= self.last_end.replace(end).is_some_and(|last| last != end);
        }
        match end {
            _ if self.was_renewed => Finding::Conflict,
            Ok(None) => Finding::Clear,
            Ok(Some(_)) | Err(_) => Finding::Unknown,
        }
    }
}

/// `None` unless the lease is running. The statements do not wait for the admission.
async fn lease_end(database: &Database) -> Result<Option<i64>> {
    let mut session = database.acquire(Access::Read).await?;
    let select = "SELECT expires_ms FROM catena_leases WHERE name = ?";
    let leases = session.query(select, values![database.owner()]).await?;
    let times = session.query(database.dialect().now(), values![]).await?;
    let Some((lease, time)) = leases.first().zip(times.first()) else {
        return Ok(None);
    };
    let end = lease.integer(0)?;
    Ok(is_running(end.saturating_sub(time.integer(0)?), Duration::ZERO).then_some(end))
}
