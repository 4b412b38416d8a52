//! Keeps the coarse buckets in the collector's file, for the next run and for other instances.

use std::{sync::Arc, time::Duration};

use catena_data::{Database, FromRow, Tables, now_ms, row, values};
use catena_middleware::{Error, Result};
use tokio::time::sleep;

use super::{Bucket, History};

/// `series` is a JSON list of names and figures. `writer` is random for each run of a collector.
pub(crate) const TABLES: Tables = Tables::new(
    "catena-history",
    &[
        "CREATE TABLE history (id {serial}, writer BIGINT NOT NULL, start_ms BIGINT NOT NULL, end_ms BIGINT NOT NULL,
            written_ms BIGINT NOT NULL, series {bytes} NOT NULL, UNIQUE (writer, start_ms))",
    ],
);

/// The shortest time between two writes. A collector that is killed loses the figures since the last.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Writes the new figures, and reads those of other runs. Never returns.
pub(crate) async fn keep(history: History, database: Database) {
    let mut storage = Storage {
        history,
        database,
        writer: rand::random(),
        read_ms: None,
        written_ms: 0,
    };
    let mut is_failing = false;
    loop {
        let result = storage.exchange().await;
        if let (Err(error), false) = (&result, is_failing) {
            tracing::warn!(
                ?error,
                "cannot keep the figures of services in the collector's file"
            );
        }
        is_failing = result.is_err();
        sleep(storage.history.resolution().max(INTERVAL_MIN)).await;
    }
}

row! {
    struct StoredBucket {
        id: i64,
        start_ms: i64,
        end_ms: i64 = "MIN(end_ms, written_ms)",
        series: Vec<u8>,
    }
}

struct Storage {
    history: History,
    database: Database,
    writer: i64,
    read_ms: Option<i64>,
    written_ms: i64,
}

impl Storage {
    async fn exchange(&mut self) -> Result<()> {
        let now = now_ms();
        let is_in_use = !self.history.processes(now).is_empty();
        // An instance that only stands by reads the rest when it takes over.
        if is_in_use || self.read_ms.is_none() {
            self.read(now).await?;
        }
        let mut changed = self.history.coarse();
        changed.retain(|bucket| bucket.end_ms >= self.written_ms && !bucket.series.is_empty());
        if !changed.is_empty() {
            self.write(&changed, now).await?;
        }
        self.written_ms = now;
        Ok(())
    }

    async fn read(&mut self, now: i64) -> Result<()> {
        let select = &StoredBucket::select(
            "FROM history WHERE writer <> ? AND written_ms >= ? AND end_ms >= ?",
        );
        let values = values![
            self.writer,
            self.read_ms.unwrap_or(0),
            now - self.history.retention_ms()
        ];
        for row in self.database.query(select, values).await? {
            let row = StoredBucket::from_row(&row)?;
            let series: Vec<(Arc<_>, _)> = serde_json::from_slice(&row.series).unwrap_or_default();
            let bucket = Bucket {
                start_ms: row.start_ms,
                end_ms: row.end_ms,
                series: series.into_iter().collect(),
            };
            self.history.restore(row.id, bucket);
        }
        // A row can be committed some time after it got its time.
        self.read_ms = Some(now - 10_000);
        Ok(())
    }

    async fn write(&self, buckets: &[Arc<Bucket>], now: i64) -> Result<()> {
        let upsert = "INSERT INTO history (writer, start_ms, end_ms, written_ms, series) VALUES (?, ?, ?, ?, ?)
            ON CONFLICT (writer, start_ms) DO UPDATE SET written_ms = excluded.written_ms, series = excluded.series";
        let mut rows = Vec::new();
        for bucket in buckets {
            let series =
                serde_json::to_vec(&Vec::from_iter(&bucket.series)).map_err(Error::internal)?;
            rows.push(values![
                self.writer,
                bucket.start_ms,
                bucket.end_ms,
                now,
                series
            ]);
        }
        let mut tx = self.database.begin().await?;
        let oldest = now - self.history.retention_ms();
        tx.execute("DELETE FROM history WHERE end_ms < ?", values![oldest])
            .await?;
        for row in rows {
            tx.execute(upsert, row).await?;
        }
        tx.commit().await
    }
}
