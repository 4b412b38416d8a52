//! [`Restored`]: lets an SQLite file from a backup replace the database that the store remembers.
//!
//! A store that was not restored may remember a later database. So `catena backup restore` writes a row
//! for each service into the file. The row has the effect of `catena ctl database use`, once.

use catena_client::Result;
use tokio::time::Instant;

use super::{DatabaseKeys, Replacement, claim::CLAIM_TTL, token_of};
use crate::{Access, Database, values};

const ROW: &str = "FROM catena_restored WHERE namespace = ? AND service = ?";

pub(super) struct Restored {
    database: Database,
    /// When the claims of crashed instances have expired.
    waits_until: Option<Instant>,
}

impl Restored {
    /// `None` unless the database has the row.
    pub(super) async fn find(database: &Database, keys: &DatabaseKeys) -> Option<Self> {
        if !database.has_single_writer() {
            return None;
        }
        let mut session = database.acquire(Access::Read).await.ok()?;
        let values = values![&keys.namespace, &keys.service];
        let rows = session
            .query(&format!("SELECT 1 {ROW}"), values)
            .await
            .ok()?;
        (!rows.is_empty()).then(|| Self {
            database: database.clone(),
            waits_until: None,
        })
    }

    /// Returns `false` while it waits for claims. A database that stays in use is not replaced.
    pub(super) async fn step(&mut self, keys: &DatabaseKeys, identity: &str) -> Result<bool> {
        let remembered = keys.read().await?.remembered;
        let end = *self
            .waits_until
            .get_or_insert(Instant::now() + 2 * CLAIM_TTL);
        if remembered.is_some_and(|entry| token_of(&entry.identity) != token_of(identity))
            && keys.replace(identity).await? == Replacement::InUse
            && Instant::now() < end
        {
            return Ok(false);
        }

        let delete = async {
            let mut session = self.database.acquire(Access::Write).await?;
            let values = values![&keys.namespace, &keys.service];
            session.execute(&format!("DELETE {ROW}"), values).await
        };
        if let Err(error) = delete.await {
            tracing::warn!(%error, "cannot write to the table catena_restored");
        }
        Ok(true)
    }
}
