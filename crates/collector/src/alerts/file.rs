//! [`File`]: the copy of incidents and silences in the collector's file, for a restart without a quorum.
//!
//! Alerts must not depend on this file, whose disk may be the one that is full. So its errors are only
//! logged.

use std::time::Duration;

use catena_data::{Database, Tables, values};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

/// Each row of `alerts` is a JSON document. Only 0.3.0 uses `alert_lease`.
pub(crate) const TABLES: Tables = Tables::new(
    "catena-alerts",
    &[
        "CREATE TABLE alerts (name TEXT PRIMARY KEY, value TEXT NOT NULL)",
        "CREATE TABLE alert_lease (holder BIGINT NOT NULL, ends_ms BIGINT NOT NULL)",
        "INSERT INTO alert_lease VALUES (0, 0)",
    ],
);

/// The longest that an evaluation waits for a write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// A random number that tells this file from those of other collectors. `None` if it cannot be written.
pub(crate) async fn file_id(database: &Database) -> Option<u64> {
    let insert = "INSERT OR IGNORE INTO alerts VALUES ('file', ?)";
    let id = rand::random::<u64>().to_string();
    if let Err(error) = database.execute(insert, values![id]).await {
        tracing::debug!(?error, "cannot write the id of the collector's file");
    }
    File(Some(database.clone())).read("file").await
}

/// The collector's file, unless it could not be opened.
#[derive(Clone)]
pub(super) struct File(pub(super) Option<Database>);

impl File {
    pub(super) async fn read<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let select = "SELECT value FROM alerts WHERE name = ?";
        let rows = self.0.as_ref()?.query(select, values![name]).await;
        let value = rows.and_then(|rows| rows.first().map(|row| row.json(0)).transpose());
        value.unwrap_or_else(|error| {
            tracing::warn!(?error, name, "cannot read alerts in the collector's file");
            None
        })
    }

    /// Returns whether the file has the document now.
    pub(super) async fn write(&self, name: &str, json: String) -> bool {
        let Some(database) = &self.0 else {
            return false;
        };

        let write = database.execute("REPLACE INTO alerts VALUES (?, ?)", values![name, json]);
        match timeout(WRITE_TIMEOUT, write).await {
            Ok(Ok(_)) => true,
            failure => {
                tracing::debug!(
                    ?failure,
                    name,
                    "cannot write alerts to the collector's file"
                );
                false
            }
        }
    }
}
