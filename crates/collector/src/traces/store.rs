//! [`Store`]: the spans and log lines in the collector's file, within its limits of size and age.
//!
//! Traces are numbered in the order of their arrival, and spans are sorted by that number. So the
//! oldest traces are the first pages of the table, and deleting them frees whole pages. The file
//! keeps its size, and SQLite reuses the pages.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use catena_data::{Database, FromRow, Tables, is_transient, millis, row, values};
use catena_middleware::{Error, Reason, Result};
use catena_telemetry::trace::Span;
use tokio::{
    sync::{Mutex, MutexGuard},
    time::sleep,
};

use super::{
    attributes,
    batch::{Chunk, NEW_SPANS},
};

static TRACES_UNAVAILABLE: Reason = Reason::new(
    503,
    "TRACES_UNAVAILABLE",
    "无法使用采集器的文件",
    "cannot use the collector's file",
);

/// The part of the size limit that is kept for the WAL, and for the growth in one transaction.
const RESERVE_BYTES: i64 = 16 << 20;

/// SQLite restarts the WAL at 4 MiB, unless a query reads it. From this size on, writes wait.
const WAL_BYTES_MAX: u64 = 6 << 20;
const CHECKPOINT_ATTEMPTS: usize = 250;
const CHECKPOINT_PAUSE: Duration = Duration::from_millis(20);

/// A row in the view `new_spans` adds a span or a part of it, and its trace if that is new. A trace has at most
/// 50,000 spans. `resources.received_ms` is the arrival of its last span, and that of `traces` of its first.
pub(crate) const TABLES: Tables = Tables::new(
    "catena-traces",
    &[
        "CREATE TABLE traces (number INTEGER PRIMARY KEY AUTOINCREMENT, id BLOB NOT NULL UNIQUE, received_ms BIGINT NOT NULL,
            start_us BIGINT NOT NULL, end_us BIGINT NOT NULL, spans BIGINT NOT NULL, errors BIGINT NOT NULL, dropped BIGINT NOT NULL)",
        "CREATE INDEX traces_by_start ON traces (start_us)",
        "CREATE TABLE resources (id INTEGER PRIMARY KEY, received_ms BIGINT NOT NULL, service TEXT NOT NULL, attributes BLOB NOT NULL)",
        "CREATE TABLE spans (trace BIGINT NOT NULL, id BIGINT NOT NULL, start_us BIGINT NOT NULL, duration_us BIGINT NOT NULL,
            parent BIGINT, resource BIGINT NOT NULL, kind BIGINT NOT NULL, name TEXT NOT NULL, error TEXT, event_names TEXT NOT NULL,
            attributes BLOB NOT NULL, events BLOB NOT NULL, links BLOB NOT NULL, PRIMARY KEY (trace, start_us, id)) WITHOUT ROWID",
        "CREATE VIEW new_spans AS SELECT *, 0 AS received_ms FROM spans",
        "CREATE TRIGGER add_span INSTEAD OF INSERT ON new_spans BEGIN
            INSERT INTO traces (id, received_ms, start_us, end_us, spans, errors, dropped)
                SELECT NEW.trace, NEW.received_ms, NEW.start_us, NEW.start_us, 0, 0, 0
                WHERE NOT EXISTS (SELECT 1 FROM traces WHERE id = NEW.trace);
            UPDATE traces SET dropped = dropped + 1 WHERE id = NEW.trace AND spans >= 50000;
            INSERT OR IGNORE INTO spans VALUES ((SELECT number FROM traces WHERE id = NEW.trace AND spans < 50000), NEW.id, NEW.start_us,
                NEW.duration_us, NEW.parent, NEW.resource, NEW.kind, NEW.name, NEW.error, NEW.event_names, NEW.attributes, NEW.events,
                NEW.links);
        END",
        "CREATE TRIGGER count_span AFTER INSERT ON spans BEGIN
            UPDATE traces SET spans = spans + 1, errors = errors + (NEW.error IS NOT NULL),
                end_us = MAX(end_us, NEW.start_us + NEW.duration_us) WHERE number = NEW.trace;
            UPDATE traces SET start_us = NEW.start_us WHERE number = NEW.trace AND start_us > NEW.start_us;
        END",
        "CREATE TABLE logs (number INTEGER PRIMARY KEY, trace BLOB NOT NULL, hash BIGINT NOT NULL, received_ms BIGINT NOT NULL,
            span BIGINT NOT NULL, time_us BIGINT NOT NULL, severity BIGINT NOT NULL, service TEXT NOT NULL, message TEXT NOT NULL,
            attributes BLOB NOT NULL, UNIQUE (trace, severity, hash) ON CONFLICT IGNORE)",
        "DROP TRIGGER add_span",
        "CREATE TRIGGER add_span INSTEAD OF INSERT ON new_spans BEGIN
            INSERT INTO traces (id, received_ms, start_us, end_us, spans, errors, dropped)
                SELECT NEW.trace, NEW.received_ms, NEW.start_us, NEW.start_us, 0, 0, 0
                WHERE NOT EXISTS (SELECT 1 FROM traces WHERE id = NEW.trace);
            UPDATE traces SET dropped = dropped + 1 WHERE id = NEW.trace AND spans >= 50000;
            INSERT OR IGNORE INTO spans VALUES ((SELECT number FROM traces WHERE id = NEW.trace AND spans < 50000), NEW.id, NEW.start_us,
                NEW.duration_us, NEW.parent, NEW.resource, NEW.kind, NEW.name, NEW.error, NEW.event_names, NEW.attributes, NEW.events,
                NEW.links)
            ON CONFLICT DO UPDATE SET duration_us = MAX(duration_us, NEW.duration_us), error = COALESCE(error, NEW.error),
                parent = COALESCE(parent, NEW.parent), name = IIF(name = '', NEW.name, name),
                event_names = IIF(event_names = '', NEW.event_names, event_names),
                attributes = IIF(instr(attributes, NEW.attributes) OR length(attributes) > 32768, attributes, CAST(attributes || NEW.attributes AS BLOB)),
                events = IIF(instr(events, NEW.events) OR length(events) > 32768, events, CAST(events || NEW.events AS BLOB));
        END",
        "CREATE TRIGGER merge_span AFTER UPDATE ON spans BEGIN
            UPDATE traces SET errors = errors + (NEW.error IS NOT NULL AND OLD.error IS NULL),
                end_us = MAX(end_us, NEW.start_us + NEW.duration_us) WHERE number = NEW.trace;
        END",
    ],
);

row! { struct SpanKey { trace: i64, start_us: i64, id: i64 } }

/// The key of the last span that one transaction deletes: at most 512 spans or 512 KiB, of the traces
/// before the first one that has arrived at the given time or later.
const LAST_OF_OLDEST: &str = "FROM (
        SELECT trace, start_us, id, SUM(bytes) OVER (ORDER BY trace, start_us, id ROWS UNBOUNDED PRECEDING) AS total FROM (
            SELECT trace, start_us, id, length(attributes) + length(events) + length(links) AS bytes FROM spans
            WHERE trace < COALESCE((SELECT number FROM traces WHERE received_ms >= ? ORDER BY number LIMIT 1), 1 << 62)
            ORDER BY trace, start_us, id LIMIT 512))
    WHERE total <= 512 * 1024 ORDER BY total DESC LIMIT 1";

/// The number of the last log line that one transaction deletes: at most 256 lines or 512 KiB, of those that
/// have arrived before the given time and before the oldest trace.
const LAST_OF_OLDEST_LINES: &str = "SELECT number FROM (
        SELECT number, received_ms, SUM(bytes) OVER (ORDER BY number) AS total FROM (
            SELECT number, received_ms, octet_length(message) + length(attributes) AS bytes FROM logs ORDER BY number LIMIT 256))
    WHERE total <= 512 * 1024 AND received_ms < MIN(?, COALESCE((SELECT received_ms FROM traces ORDER BY number LIMIT 1), 1 << 62))
    ORDER BY number DESC LIMIT 1";

pub(super) struct Store {
    pub(super) database: Database,
    file: PathBuf,
    bytes_max: i64,
    retention: Duration,
    /// Makes the check of the size and the following write one step.
    writing: Mutex<()>,
}

impl Store {
    pub(super) fn new(
        database: Database,
        file: PathBuf,
        bytes_max: i64,
        retention: Duration,
    ) -> Self {
        Self {
            database,
            file,
            bytes_max,
            retention,
            writing: Mutex::default(),
        }
    }

    /// Deletes as many old traces and log lines as necessary for one transaction, which must hold the guard.
    pub(super) async fn prepare_write(&self) -> Result<MutexGuard<'_, ()>> {
        let writing = self.writing.lock().await;
        self.make_room().await?;
        self.limit_wal().await?;
        Ok(writing)
    }

    pub(super) async fn add(&self, chunk: Chunk, now_ms: i64) -> Result<()> {
        let _writing = self.prepare_write().await?;
        let upsert = "INSERT INTO resources VALUES (?, ?, ?, ?)
            ON CONFLICT (id) DO UPDATE SET received_ms = MAX(received_ms, excluded.received_ms)";
        let mut tx = self.database.begin().await?;
        for resource in &chunk.resources {
            let values = values![
                resource.id,
                now_ms,
                &resource.service,
                &*resource.attributes
            ];
            tx.execute(upsert, values).await?;
        }

        tx.insert_rows(NEW_SPANS, chunk.spans).await?;
        tx.commit().await
    }

    /// Lets those of these traces whose request is a stream end at its first byte, in searches.
    pub(super) async fn end_streams(&self, traces: &BTreeSet<u128>) -> Result<()> {
        let update = "UPDATE traces SET end_us = stream.end_us FROM (
            SELECT t.number, (
                SELECT start_us + CAST(substr(attributes, NULLIF(instr(attributes, ?), 0) + ?, 20) AS INTEGER)
                FROM spans WHERE trace = t.number ORDER BY parent IS NOT NULL, start_us LIMIT 1) AS end_us
            FROM traces t WHERE t.id IN (SELECT unhex(value) FROM json_each(?)) AND t.end_us - t.start_us >= 100000) stream
            WHERE traces.number = stream.number AND stream.end_us < traces.end_us";
        let key = attributes::key_pattern(Span::FIRST_BYTE);
        let ids: serde_json::Value = traces.iter().map(|id| format!("{id:032x}")).collect();
        let values = values![&key[..], key.len() as i64, ids.to_string()];
        self.database.execute(update, values).await.map(drop)
    }

    /// Deletes the traces that are older than the retention.
    pub(super) async fn expire(&self, now_ms: i64) -> Result<()> {
        let oldest_ms = now_ms.saturating_sub(millis(self.retention));
        loop {
            let _writing = self.writing.lock().await;
            if !self.delete_oldest(oldest_ms).await? {
                return Ok(());
            }
        }
    }

    /// Shrinks a file that has grown under a higher limit.
    pub(super) async fn shrink(&self) -> Result<()> {
        let _writing = self.writing.lock().await;
        if self.bytes("page_count").await? > self.bytes_max - RESERVE_BYTES / 2 {
            self.make_room().await?;
            self.database.execute("VACUUM", values![]).await?;
            self.limit_wal().await?;
        }
        Ok(())
    }

    async fn make_room(&self) -> Result<()> {
        while self.bytes("page_count - freelist_count").await? > self.bytes_max - RESERVE_BYTES {
            if !self.delete_oldest(i64::MAX).await? {
                return Err(self.failure("figures and alerts fill it; raise --collector-size-mib"));
            }
        }
        Ok(())
    }

    async fn bytes(&self, pages: &str) -> Result<i64> {
        let select = format!(
            "SELECT ({pages}) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
        );
        let rows = self.database.query(&select, values![]).await?;
        rows.first().map_or(Ok(0), |row| row.integer(0))
    }

    /// Deletes some of the log lines or traces that have arrived before a time, and returns whether there were any.
    async fn delete_oldest(&self, before_ms: i64) -> Result<bool> {
        let rows = self
            .database
            .query(LAST_OF_OLDEST_LINES, values![before_ms])
            .await?;
        let Some(last) = rows.first().map(|row| row.integer(0)).transpose()? else {
            return self.delete_oldest_traces(before_ms).await;
        };
        self.limit_wal().await?;
        let delete = "DELETE FROM logs WHERE number <= ?";
        self.database
            .execute(delete, values![last])
            .await
            .map(|_| true)
    }

    /// A large trace disappears at once, and the next calls delete the rest of its spans.
    async fn delete_oldest_traces(&self, before_ms: i64) -> Result<bool> {
        let rows = self
            .database
            .query(&SpanKey::select(LAST_OF_OLDEST), values![before_ms])
            .await?;
        let Some(last) = SpanKey::first(&rows)? else {
            return Ok(false);
        };

        let (trace, start_us, id) = (last.trace, last.start_us, last.id);
        let spans = "DELETE FROM spans WHERE (trace, start_us, id) <= (?, ?, ?)";

        // A request can be committed some time after it got its time.
        let resources = "DELETE FROM resources
            WHERE received_ms < COALESCE((SELECT received_ms - 60000 FROM traces ORDER BY number LIMIT 1), 1 << 62)";
        self.limit_wal().await?;

        let mut tx = self.database.begin().await?;
        tx.execute(spans, values![trace, start_us, id]).await?;
        tx.execute("DELETE FROM traces WHERE number <= ?", values![trace])
            .await?;
        tx.execute(resources, values![]).await?;
        tx.commit().await.map(|()| true)
    }

    async fn limit_wal(&self) -> Result<()> {
        let mut wal = self.file.clone().into_os_string();
        wal.push("-wal");
        for attempt in 0..CHECKPOINT_ATTEMPTS {
            if std::fs::metadata(&wal).map_or(0, |it| it.len()) <= WAL_BYTES_MAX {
                return Ok(());
            }
            if attempt > 0 {
                sleep(CHECKPOINT_PAUSE).await;
            }
            let checkpoint = "PRAGMA wal_checkpoint(TRUNCATE)";
            self.database.execute(checkpoint, values![]).await?;
        }
        Err(self.failure("a long query of another program keeps its WAL from being emptied"))
    }

    /// Names the file and the cause in an error of the database. Only operators and senders see it.
    pub(super) fn explain(&self, error: Error) -> Error {
        match error.causes() {
            Some(cause) if error.code() == 500 || is_transient(&error) => self.failure(&cause),
            Some(_) | None => error,
        }
    }

    fn failure(&self, cause: &str) -> Error {
        unavailable(&self.file, cause)
    }
}

pub(super) fn unavailable(file: &std::path::Path, cause: &str) -> Error {
    let advice = match cause.contains("malformed") || cause.contains("not a database") {
        true => "; stop the collectors, and delete the file",
        false => "",
    };
    let message = format!(
        "the collector cannot use {}: {cause}{advice}",
        file.display()
    );
    Error::of(&TRACES_UNAVAILABLE).with_message(message)
}
