//! [`Lease`]: elects one of the processes that use a database.
//!
//! A lease is a row with its holder and its end, by the database's clock. It is not in the store, so
//! that messages keep flowing while the store is down.
//!
//! With SQLite, the holder does not renew the row, and keeps the lease by renewing its [`LeaseLocks`].

use std::time::Duration;

use catena_client::cadence;
use catena_middleware::error::Result;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{Database, FromRow, Presence, lease_locks::LeaseLocks, millis, row, values};

/// The longest lease that the settings allow.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(300);

/// Whether a lease with this much time left still counts. `own` is the duration of the caller's
/// leases. A lease that ends later than any can was written before the clock went back.
pub fn is_running(rest_ms: i64, own: Duration) -> bool {
    (1..=millis(own.max(DURATION_MAX)) * 2).contains(&rest_ms)
}

/// Whether this process is elected. A paused process can briefly act as the holder after another process
/// has taken over, so the work must be safe when two processes run it at once.
#[derive(Clone, Debug)]
pub struct Lease(watch::Receiver<bool>);

impl Lease {
    /// Returns the lease, and the future that competes for it and renews it. When `stop` is
    /// cancelled, the future releases the lease and ends.
    pub fn new(
        database: Database,
        duration: Duration,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = watch::channel(false);
        let task = async move {
            let (name, holder) = (database.owner(), rand::random::<i64>());
            let mut lease_locks = LeaseLocks::open(&database);
            let presence = Presence::announce(&database, holder.cast_unsigned());
            let has_died = |id| {
                presence
                    .as_ref()
                    .is_some_and(|presence| presence.has_died(id))
            };
            let is_free = |found: i64, rest_ms| {
                found == holder || !is_running(rest_ms, duration) || has_died(found.cast_unsigned())
            };

            let mut is_held = false;
            while !stop.is_cancelled() {
                if lease_locks.as_ref().is_none_or(LeaseLocks::are_deleted) {
                    lease_locks = LeaseLocks::open(&database).or(lease_locks);
                }

                let was_held = is_held;
                // The work that needs the lease reports the errors of the database.
                is_held = if was_held && lease_locks.as_mut().is_some_and(LeaseLocks::renew) {
                    matches!(read(&database, name).await, Ok(Some(row)) if row.holder == holder)
                } else if !was_held && lease_locks.as_mut().is_some_and(|it| it.is_alive(duration))
                {
                    false
                } else {
                    let acquired = acquire(&database, name, holder, duration, &is_free);
                    matches!(acquired.await, Ok(Some(_)))
                };

                match &mut lease_locks {
                    Some(lease_locks) if is_held && !was_held => _ = lease_locks.renew(),
                    Some(lease_locks) if was_held && !is_held => lease_locks.stop(),
                    Some(_) | None => {}
                }
                sender.send_replace(is_held);

                let pause = duration / if is_held { 3 } else { 10 };
                stop.run_until_cancelled(cadence::pause(pause)).await;
            }

            if sender.send_replace(false) {
                let release =
                    "UPDATE catena_leases SET expires_ms = 0 WHERE name = ? AND holder = ?";
                let _expires_otherwise = database.execute(release, values![name, holder]).await;
            }
        };
        (Self(receiver), Box::pin(task))
    }

    /// Whether this process is elected.
    pub fn is_held(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until this process is elected.
    pub async fn held(&mut self) {
        if self.0.wait_for(|is_held| *is_held).await.is_err() {
            std::future::pending().await
        }
    }
}

row! { struct LeaseRow { holder: i64, expires_ms: i64 } }

async fn read(database: &Database, name: &str) -> Result<Option<LeaseRow>> {
    let read = &LeaseRow::select("FROM catena_leases WHERE name = ?");
    LeaseRow::first(&database.query(read, values![name]).await?)
}

/// Takes or renews a lease. Returns the time at which it begins, or `None` if it is not free.
/// `is_free` gets the present holder, and the milliseconds until the end of its lease.
pub(crate) async fn acquire(
    database: &Database,
    name: &str,
    holder: i64,
    duration: Duration,
    is_free: &(dyn Fn(i64, i64) -> bool + Sync),
) -> Result<Option<i64>> {
    let now = database.now().await?;
    let end = now + millis(duration);
    let is_held = match read(database, name).await? {
        Some(row) if !is_free(row.holder, row.expires_ms - now) => false,
        Some(row) => {
            let take = "UPDATE catena_leases SET holder = ?, expires_ms = ? WHERE name = ? AND holder = ? AND expires_ms = ?";
            database
                .execute(take, values![holder, end, name, row.holder, row.expires_ms])
                .await?
                > 0
        }
        None => {
            let create = "INSERT INTO catena_leases (name, holder, expires_ms) VALUES (?, ?, ?)";
            database
                .insert_new(create, values![name, holder, end])
                .await?
        }
    };
    Ok(is_held.then_some(now))
}
