//! Keeps the coarse buckets in the collector's file, for the next run and for other instances.

use std::{sync::Arc, time::Duration};

use catena_client::cadence;
use catena_data::{Database, FromRow, Tables, now_ms, row, values};
use catena_middleware::{Error, Result};

use super::{Bucket, History, lines::Lines};

/// `series` is a JSON list of names and figures. `writer` is random for each run of a collector.
/// `lines` is JSON too; 0.3.0 leaves it null. An old row keeps only its lines.
pub(crate) const TABLES: Tables = Tables::new(
    "catena-history",
    &[CREATE, "ALTER TABLE history ADD COLUMN lines {bytes}"],
);
const CREATE: &str = "CREATE TABLE history (id {serial}, writer BIGINT NOT NULL, start_ms BIGINT NOT NULL, end_ms BIGINT NOT NULL,
            written_ms BIGINT NOT NULL, series {bytes} NOT NULL, UNIQUE (writer, start_ms))";

/// The shortest time between two writes. A collector that is killed loses the figures since the last.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Lines take at most a quarter of the file, so that traces keep their room.
const LINES_DIVISOR: i64 = 4;

/// Writes the new figures, and reads those of other runs. Never returns.
pub(crate) async fn keep(history: History, database: Database, file_bytes_max: i64) {
    let mut storage = Storage::new(history, database, file_bytes_max);
    let mut is_failing = false;
    loop {
        let result = storage.exchange(now_ms()).await;
        if let (Err(error), false) = (&result, is_failing) {
            tracing::warn!(
                ?error,
                "cannot keep the figures of services in the collector's file"
            );
        }
        is_failing = result.is_err();
        cadence::pause(storage.history.resolution().max(INTERVAL_MIN)).await;
    }
}

row! {
    struct StoredBucket {
        id: i64,
        start_ms: i64,
        end_ms: i64 = "MIN(end_ms, written_ms)",
        series: Vec<u8>,
        lines: Option<Vec<u8>>,
    }
}

struct Storage {
    history: History,
    database: Database,
    lines_bytes_max: i64,
    writer: i64,
    read_ms: Option<i64>,
    written_ms: i64,
    /// The start of the newest bucket, and its operations in the file.
    last_written: Option<(i64, u64)>,
}

impl Storage {
    fn new(history: History, database: Database, file_bytes_max: i64) -> Self {
        Self {
            history,
            database,
            lines_bytes_max: file_bytes_max / LINES_DIVISOR,
            writer: rand::random(),
            read_ms: None,
            written_ms: 0,
            last_written: None,
        }
    }

    async fn exchange(&mut self, now: i64) -> Result<()> {
        let is_in_use = !self.history.processes(now).is_empty();
        // An instance that only stands by reads the rest when it takes over.
        if is_in_use || self.read_ms.is_none() {
            self.read(now).await?;
        }

        let mut changed = self.history.coarse();
        changed.retain(|bucket| bucket.end_ms >= self.written_ms && !bucket.series.is_empty());

        let count = |bucket: &Bucket| {
            bucket
                .series
                .values()
                .fold(0_u64, |sum, it| sum.wrapping_add(it.count))
        };
        let last = changed.last().map(|it| (it.start_ms, count(it)));

        // A bucket without new figures is written once more at its end, which then becomes known.
        changed
            .retain(|it| it.end_ms <= now || Some((it.start_ms, count(it))) != self.last_written);
        if !changed.is_empty() {
            self.write(&changed, now).await?;
        }
        self.last_written = last;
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
            now - self.history.lines_retention_ms()
        ];

        for row in self.database.query(select, values).await? {
            let row = StoredBucket::from_row(&row)?;
            let series: Vec<(Arc<_>, _)> = serde_json::from_slice(&row.series).unwrap_or_default();
            let lines = row.lines.and_then(|it| serde_json::from_slice(&it).ok());
            let bucket = Bucket {
                start_ms: row.start_ms,
                end_ms: row.end_ms,
                lines: lines.unwrap_or_else(|| Lines::of_series(&series)),
                series: series.into_iter().collect(),
            };
            self.history.restore(row.id, bucket);
        }

        // A row can be committed some time after it got its time.
        self.read_ms = Some(now - 10_000);
        Ok(())
    }

    async fn write(&self, buckets: &[Arc<Bucket>], now: i64) -> Result<()> {
        let upsert = "INSERT INTO history (writer, start_ms, end_ms, written_ms, series, lines) VALUES (?, ?, ?, ?, ?, ?)
            ON CONFLICT (writer, start_ms) DO UPDATE SET written_ms = excluded.written_ms, series = excluded.series, lines = excluded.lines";
        let mut rows = Vec::new();
        for bucket in buckets {
            let series =
                serde_json::to_vec(&Vec::from_iter(&bucket.series)).map_err(Error::internal)?;
            rows.push(values![
                self.writer,
                bucket.start_ms,
                bucket.end_ms,
                now,
                series,
                serde_json::to_vec(&bucket.lines).map_err(Error::internal)?
            ]);
        }

        let mut tx = self.database.begin().await?;
        for row in rows {
            tx.execute(upsert, row).await?;
        }

        let drop_lines = "UPDATE history SET lines = NULL WHERE id IN (SELECT id FROM (
                SELECT id, end_ms, SUM(bytes) OVER (ORDER BY end_ms DESC, id) AS total
                FROM (SELECT id, end_ms, length(lines) AS bytes FROM history WHERE lines IS NOT NULL))
            WHERE total > ? OR end_ms < ?)";
        let oldest_lines = now - self.history.lines_retention_ms();
        tx.execute(drop_lines, values![self.lines_bytes_max, oldest_lines])
            .await?;

        for drop_series in [
            "DELETE FROM history WHERE end_ms < ? AND lines IS NULL",
            "UPDATE history SET series = x'' WHERE end_ms < ? AND length(series) > 0",
        ] {
            tx.execute(drop_series, values![now - self.history.retention_ms()])
                .await?;
        }
        tx.commit().await
    }
}

#[cfg(test)]
mod tests {
    use catena_exporter::{Instance, Report};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const SERIES: &str = r#"[[{"service":"a","instance":"1","kind":"request","peer":"","detail":"GET /"},{"count":6,"errors":1,"latencies":[[9,6]]}]]"#;

    async fn open(dir: &tempfile::TempDir, tables: &Tables, file_bytes_max: i64) -> Storage {
        let url = format!("sqlite:{}", dir.path().join("traces.db").display());
        let database = Database::connect(&url, tables).await.unwrap().patient();
        Storage::new(
            History::new(Duration::from_secs(10)),
            database,
            file_bytes_max,
        )
    }

    /// For each bucket after a restart: its hour, the number of its series, and the version and the count of its line.
    async fn restored(dir: &tempfile::TempDir, now: i64) -> Vec<(i64, usize, String, u64)> {
        let mut storage = open(dir, &TABLES, 1 << 20).await;
        storage.exchange(now).await.unwrap();
        let describe = |it: &Arc<Bucket>| {
            let (key, figures) = it.lines.figures.of("a").next().unwrap();
            (
                it.start_ms / HOUR_MS,
                it.series.len(),
                key.version.clone(),
                figures.count,
            )
        };
        storage.history.until(now).iter().map(describe).collect()
    }

    #[tokio::test]
    async fn rows_of_0_3_0_get_lines() {
        const OLD: Tables = Tables::new("catena-history", &[CREATE]);
        let dir = tempfile::tempdir().unwrap();
        let old = open(&dir, &OLD, 0).await.database;
        let insert = "INSERT INTO history (writer, start_ms, end_ms, written_ms, series) VALUES (1, 0, 300000, 300000, ?)";
        old.execute(insert, values![SERIES.as_bytes()])
            .await
            .unwrap();
        assert_eq!(restored(&dir, HOUR_MS).await, [(0, 1, String::new(), 6)]);
    }

    #[tokio::test]
    async fn lines_stay_for_a_day_if_they_have_room() {
        // The lines of a bucket have about 170 bytes.
        for (file_bytes_max, first_hour) in [(1 << 20, 6), (LINES_DIVISOR * 3 * 170, 18)] {
            let dir = tempfile::tempdir().unwrap();
            let mut storage = open(&dir, &TABLES, file_bytes_max).await;
            for hour in (0..=30).step_by(6) {
                let instance = Instance {
                    service: "a".to_owned(),
                    id: "1".to_owned(),
                    version: "v".to_owned(),
                    started_ms: 0,
                };

                let report = Report {
                    instances: vec![instance],
                    series: serde_json::from_str(SERIES).unwrap(),
                    ..Report::default()
                };
                storage.history.add(report, hour * HOUR_MS);
                storage.exchange(hour * HOUR_MS + 1).await.unwrap();
            }

            let expected = (first_hour..=30).step_by(6);
            let expected = expected.map(|hour| (hour, usize::from(hour >= 24), "v".to_owned(), 6));
            assert_eq!(
                restored(&dir, 30 * HOUR_MS + 1).await,
                Vec::from_iter(expected)
            );
        }
    }
}
