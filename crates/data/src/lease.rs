//! [`Lease`]: elects one of the processes that use a database.
//!
//! A lease is a row with its holder and its end, by the database's clock. It is not in the store, so
//! that messages keep flowing while the store is down.

use std::time::Duration;

use catena_middleware::error::Result;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use crate::{Database, millis, values};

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
            let (name, holder) = (database.owner(), rand::random());
            while !stop.is_cancelled() {
                // The work that needs the lease reports the errors of the database.
                let is_held = matches!(
                    acquire(&database, name, holder, duration).await,
                    Ok(Some(_))
                );
                sender.send_replace(is_held);
                let pause = duration / if is_held { 3 } else { 10 };
                stop.run_until_cancelled(sleep(pause)).await;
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

/// Takes or renews a lease. Returns the time at which it begins, or `None` if another process has it.
pub(crate) async fn acquire(
    database: &Database,
    name: &str,
    holder: i64,
    duration: Duration,
) -> Result<Option<i64>> {
    let now = database.now().await?;
    let end = now + millis(duration);
    let read = "SELECT holder, expires_ms FROM catena_leases WHERE name = ?";
    let is_held = match database.query(read, values![name]).await?.first() {
        Some(row) if row.integer(0)? != holder && row.integer(1)? > now => false,
        Some(_) => {
            let take = "UPDATE catena_leases SET holder = ?, expires_ms = ? WHERE name = ? AND (holder = ? OR expires_ms <= ?)";
            database
                .execute(take, values![holder, end, name, holder, now])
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
