//! The log lines of recorded traces.
//!
//! A line often arrives before its span, so the table refers to neither spans nor traces. Lines and traces
//! are deleted in the order of their arrival.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use catena_data::{FromRow, Value, row, values};
use catena_middleware::Result;
use catena_telemetry::trace::otlp::common::v1::{AnyValue, KeyValue};
use catena_util::{hex, secrets::attributes::Secrets, shorten};

use super::{
    LogLine,
    attributes::{self, TEXT_BYTES_MAX},
    store::Store,
};

/// The most lines that are read for a trace. The most severe ones come first.
const LINES_MAX: u32 = 1000;

/// The room for the attributes of a line.
const ATTRIBUTES_BYTES_MAX: usize = 8 << 10;

/// The limits of one transaction, which bound the growth of the WAL.
const CHUNK_LINES_MAX: usize = 256;
const CHUNK_BYTES_MAX: usize = 512 << 10;

/// The levels of OTLP. Each has four numbers, from 1 on.
const LEVELS: [&str; 6] = ["trace", "debug", "info", "warn", "error", "fatal"];

const NEW_LINES: &str =
    "logs (trace, hash, received_ms, span, time_us, severity, service, message, attributes)";

/// A log record with the id of a trace.
pub(super) struct LogRecord {
    pub(super) service: String,
    pub(super) trace: [u8; 16],
    /// 0 if it has none.
    pub(super) span: i64,
    pub(super) is_sampled: bool,
    pub(super) time_ns: u64,
    pub(super) severity: i64,
    pub(super) body: AnyValue,
    pub(super) attributes: Vec<KeyValue>,
}

/// OTLP's number for the name of a level, or 0.
pub(super) fn severity(name: &str) -> i64 {
    let name = name
        .to_ascii_lowercase()
        .replace("critical", "fatal")
        .replace("severe", "error");
    let level = LEVELS.iter().position(|level| name.starts_with(level));
    level.map_or(0, |level| level as i64 * 4 + 1)
}

/// A row for the table.
pub(super) struct NewLine {
    /// The id of the trace, if the record does not say that the trace is sampled.
    unsampled: Option<String>,
    values: Vec<Value>,
}

/// The rows for records, in chunks for one transaction each.
pub(super) fn rows(records: Vec<LogRecord>, now_ms: i64) -> Vec<Vec<NewLine>> {
    let (mut secrets, mut repetitions) = (Secrets::default(), HashMap::<u64, u64>::new());
    let (mut chunks, mut bytes) = (Vec::<Vec<NewLine>>::new(), 0);
    for record in records {
        let message = attributes::text(Some(&record.body));
        let message = shorten(&secrets.hide("", &message), TEXT_BYTES_MAX).into_owned();
        let mut column = Vec::new();
        attributes::write(
            &mut column,
            &record.attributes,
            Some(&mut secrets),
            ATTRIBUTES_BYTES_MAX,
        );

        // A request that is repeated has the same hashes. Equal lines within a request have different ones.
        let mut hasher = DefaultHasher::new();
        (record.trace, record.span, record.time_ns, &message, &column).hash(&mut hasher);
        let repetition = repetitions.entry(hasher.finish()).or_default();
        *repetition += 1;

        let hash = hasher.finish().wrapping_add(*repetition).cast_signed();
        let time_us = match record.time_ns / 1000 {
            0 => now_ms * 1000,
            time_us => time_us.cast_signed(),
        };
        let has_room =
            |it: &mut Vec<NewLine>| it.len() < CHUNK_LINES_MAX && bytes < CHUNK_BYTES_MAX;
        let mut chunk = chunks.pop_if(has_room).unwrap_or_default();
        bytes = if chunk.is_empty() { 0 } else { bytes } + message.len() + column.len();

        chunk.push(NewLine {
            unsampled: (!record.is_sampled).then(|| hex(&record.trace)),
            values: values![
                &record.trace[..],
                hash,
                now_ms,
                record.span,
                time_us,
                record.severity,
                record.service,
                message,
                column
            ],
        });
        chunks.push(chunk);
    }
    chunks
}

row! { struct LineRow { span: i64, time_us: i64, severity: i64, service: String, message: String, attributes: Vec<u8> } }

/// A line whose offset is its time by the clock of its service, and the id of its span.
pub(super) type StoredLine = (i64, LogLine);

impl Store {
    /// Keeps the lines of traces that are sampled or in the file, and returns the number of the others.
    pub(super) async fn add_logs(&self, chunks: Vec<Vec<NewLine>>) -> Result<i64> {
        let mut rejected = 0;
        for mut lines in chunks {
            let unsampled =
                serde_json::Value::from_iter(lines.iter().filter_map(|it| it.unsampled.clone()));
            let select = "SELECT lower(hex(id)) FROM traces WHERE id IN (SELECT unhex(value) FROM json_each(?))";
            let known = self
                .database
                .query(select, values![unsampled.to_string()])
                .await?;
            let known: Vec<String> = known.iter().map(|row| row.text(0)).collect::<Result<_>>()?;
            let count = lines.len();
            lines.retain(|line| line.unsampled.as_ref().is_none_or(|id| known.contains(id)));
            rejected += (count - lines.len()) as i64;

            if !lines.is_empty() {
                let _writing = self.prepare_write().await?;
                let mut tx = self.database.begin().await?;
                tx.insert_rows(NEW_LINES, lines.into_iter().map(|it| it.values).collect())
                    .await?;
                tx.commit().await?;
            }
        }
        Ok(rejected)
    }

    /// The lines of a trace in the order of their times, and the number of those beyond the limit.
    pub(super) async fn logs(&self, trace: [u8; 16]) -> Result<(Vec<StoredLine>, u64)> {
        let select = LineRow::select(
            "FROM logs WHERE number IN (SELECT number FROM logs WHERE trace = ? ORDER BY severity DESC, number LIMIT ?) ORDER BY time_us, number",
        );
        let rows = self
            .database
            .query(&select, values![&trace[..], LINES_MAX])
            .await?;

        let count = "SELECT MAX(COUNT(*) - ?, 0) FROM logs WHERE trace = ?";
        let count = self
            .database
            .query(count, values![LINES_MAX, &trace[..]])
            .await?;
        let omitted = count.first().map_or(Ok(0), |row| row.integer(0))?;
        Ok((
            LineRow::all(&rows)?.into_iter().map(line).collect(),
            omitted.cast_unsigned(),
        ))
    }
}

fn line(row: LineRow) -> StoredLine {
    let level = usize::try_from(row.severity.saturating_sub(1))
        .ok()
        .and_then(|it| LEVELS.get(it / 4));
    let line = LogLine {
        service: row.service,
        offset_us: row.time_us,
        level: level.copied().unwrap_or_default().to_owned(),
        message: row.message,
        attributes: attributes::read(&row.attributes),
    };
    (row.span, line)
}
