//! [`Heartbeat`]: renews the lease of a member that is busy with its messages.

use std::time::Duration;

use catena_client::cadence;
use catena_data::{Database, millis};
use catena_middleware::Result;
use catena_util::task::spawn;
use tokio::{sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::group::{Group, MemberId};

/// Dropping it ends the renewals.
pub(super) struct Heartbeat {
    /// When the member has last checked its lease itself.
    checked: watch::Sender<Instant>,
    _task: AbortOnDropHandle<()>,
}

impl Heartbeat {
    /// Renews the lease while the member's own last check is less than `patience` ago.
    pub(super) fn start(
        database: &Database,
        (topic, group, member): (&str, &str, MemberId),
        lease_time: Duration,
        patience: Duration,
    ) -> Self {
        let (checked, checks) = watch::channel(Instant::now());
        let (database, topic, group) = (database.clone(), topic.to_owned(), group.to_owned());
        let task = spawn(async move {
            loop {
                cadence::pause(lease_time / 4).await;
                let unchecked = checks.borrow().elapsed();
                if (lease_time / 8..patience).contains(&unchecked) {
                    let renewal = renew(&database, (&topic, &group, member), lease_time);
                    let _member_reports_errors = renewal.await;
                }
            }
        });

        Self {
            checked,
            _task: AbortOnDropHandle::new(task),
        }
    }

    pub(super) fn on_check(&self) {
        self.checked.send_replace(Instant::now());
    }
}

/// No partition moves here, because the member may be handling its messages.
async fn renew(
    database: &Database,
    (topic, name, member): (&str, &str, MemberId),
    lease_time: Duration,
) -> Result<()> {
    let now = database.now().await?;
    let mut tx = database.begin().await?;
    let mut group = Group::lock(&mut tx, topic, name).await?;
    let Some(end) = group.members.get_mut(&member) else {
        return Ok(());
    };
    *end = now + millis(lease_time);
    group.save(tx, topic, name).await
}
