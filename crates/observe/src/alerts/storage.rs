//! [`Storage`]: incidents, silences and deliveries in the collector's file.
//!
//! Collectors that share a file share these too. The collector that gets reports takes a lease in
//! the file. Only the holder of the lease changes incidents and sends notifications.

use catena_data::{Database, Tables, now_ms, values};
use catena_middleware::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};

use super::{Incident, silences::Silences};

/// Each row of `alerts` is a JSON document.
pub(crate) const TABLES: Tables = Tables::new(
    "catena-alerts",
    &[
        "CREATE TABLE alerts (name TEXT PRIMARY KEY, value TEXT NOT NULL)",
        "CREATE TABLE alert_lease (holder BIGINT NOT NULL, ends_ms BIGINT NOT NULL)",
        "INSERT INTO alert_lease VALUES (0, 0)",
    ],
);

pub(super) const INCIDENTS: &str = "incidents";
const SILENCES: &str = "silences";

const SELECT: &str = "SELECT value FROM alerts WHERE name = ?";

#[derive(Clone)]
pub(super) struct Storage {
    database: Database,
    /// Random for each run of a collector.
    holder: i64,
}

impl Storage {
    pub(super) fn new(database: Database) -> Self {
        let holder = rand::random();
        Self { database, holder }
    }

    /// Takes or renews the lease, unless another collector has it.
    pub(super) async fn claim(&self, length_ms: i64) -> Result<bool> {
        let now = now_ms();
        if self.holds_lease_at(now + length_ms / 2).await? {
            return Ok(true);
        }
        // A lease that ends too late was taken before the clock was set back.
        let update = "UPDATE alert_lease SET holder = ?, ends_ms = ? WHERE holder = ? OR ends_ms NOT BETWEEN ? AND ?";
        let (holder, latest) = (self.holder, now + 2 * length_ms);
        let values = values![holder, now + length_ms, holder, now, latest];
        Ok(self.database.execute(update, values).await? > 0)
    }

    pub(super) async fn holds_lease_at(&self, time_ms: i64) -> Result<bool> {
        let select = "SELECT 1 FROM alert_lease WHERE holder = ? AND ends_ms > ?";
        let rows = self.database.query(select, values![self.holder, time_ms]);
        Ok(!rows.await?.is_empty())
    }

    pub(super) async fn read<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T> {
        let rows = self.database.query(SELECT, values![name]).await?;
        rows.first()
            .map_or_else(|| Ok(T::default()), |it| it.json(0))
    }

    /// Writes a document, unless another collector has taken the lease.
    pub(super) async fn write(&self, name: &str, value: &impl Serialize) -> Result<()> {
        let replace = "REPLACE INTO alerts SELECT ?, ? FROM alert_lease WHERE holder = ?";
        let value = serde_json::to_string(value).map_err(Error::internal)?;
        let values = values![name, value, self.holder];
        self.database.execute(replace, values).await.map(drop)
    }

    /// The silences that have not ended.
    pub(super) async fn silences(&self) -> Result<Silences> {
        let mut silences: Silences = self.read(SILENCES).await?;
        silences.expire(now_ms());
        Ok(silences)
    }

    /// Changes the silences in a transaction. This needs no lease.
    pub(super) async fn change_silences<T>(
        &self,
        change: impl FnOnce(&mut Silences) -> Result<T>,
    ) -> Result<T> {
        let mut tx = self.database.begin().await?;
        let rows = tx.query(SELECT, values![SILENCES]).await?;
        let stored = rows.first().map(|row| row.json(0)).transpose()?;
        let mut silences: Silences = stored.unwrap_or_default();
        silences.expire(now_ms());
        let result = change(&mut silences)?;
        let value = serde_json::to_string(&silences).map_err(Error::internal)?;
        let replace = "REPLACE INTO alerts VALUES (?, ?)";
        tx.execute(replace, values![SILENCES, value]).await?;
        tx.commit().await?;
        Ok(result)
    }

    /// The incidents in the order of their ids, with their silenced alerts marked.
    pub(super) async fn incidents(&self) -> Result<Vec<Incident>> {
        let mut incidents: Vec<Incident> = self.read(INCIDENTS).await?;
        self.silences().await?.mark(&mut incidents);
        Ok(incidents)
    }
}
