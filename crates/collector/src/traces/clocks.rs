//! Corrects the times of a trace whose machines have different clocks.
//!
//! A span cannot begin before its parent, and a request cannot begin after its call has ended. If the first
//! span of a process does, all spans of that process are moved, so that the span lies in the middle of its
//! parent. The trace keeps the clock of its root, unless another one is much nearer to the collector's.

use std::collections::{BTreeSet, HashMap};

use catena_data::{FromRow, row, values};
use catena_middleware::Result;

use super::{
    Row, SpanKind,
    store::Store,
    waterfall::{self, Placed},
};

/// How much too early a span may begin. SkyWalking has whole milliseconds.
const EARLY_US: i64 = 2000;

/// How much too late a request may begin.
const LATE_US: i64 = 1_000_000;

/// The same, after a failed call: the request may have waited in a stalled process. A consumer may begin
/// this much too early, because its span can include the wait for the message.
const WAIT_US: i64 = 60_000_000;

/// A trace that seems to begin this long after its arrival has a wrong clock.
const SUSPECT_US: i64 = 30_000_000;

/// That correction reads the trace again whenever it gets spans, so larger traces are left as they are.
const SPANS_MAX: i64 = 2000;

/// Moves spans, and sets `clock_us` in their rows. `order` has each index after that of its parent.
pub(super) fn correct(spans: &mut [Placed], order: &[(usize, Option<usize>)], received_us: i64) {
    let mut shifts: HashMap<i64, i64> = HashMap::new();
    for &(index, parent) in order {
        let span = &spans[index];
        let shift = *shifts
            .entry(span.resource)
            .or_insert_with(|| parent.map_or(0, |parent| shift(span, &spans[parent])));
        spans[index].move_by(shift);
    }

    let start_us = spans.iter().map(|span| span.start_us).min().unwrap_or(0);
    let nearest = shifts.into_values().min_by_key(|shift| {
        (
            (start_us - shift - received_us).abs() / SUSPECT_US,
            shift.abs(),
            *shift,
        )
    });
    let mut shift = -nearest.unwrap_or(0);
    if start_us + shift > received_us + SUSPECT_US {
        shift = received_us - start_us;
    }
    spans.iter_mut().for_each(|span| span.move_by(shift));
}

/// The shift for a span whose parent was moved already. Its clock may be that of the root or the parent.
fn shift(span: &Placed, parent: &Placed) -> i64 {
    let latest = match (parent.row.kind, span.row.kind, &parent.row.error) {
        (SpanKind::Client, SpanKind::Server, None) => parent.end_us() + LATE_US,
        (SpanKind::Client, SpanKind::Server, Some(_)) => parent.end_us() + WAIT_US,
        _ => i64::MAX,
    };

    let early_us = if span.row.kind == SpanKind::Consumer {
        WAIT_US
    } else {
        EARLY_US
    };
    let fits =
        |shift: &i64| (parent.start_us - early_us..=latest).contains(&(span.start_us + shift));

    let delay = |shift: &i64| span.start_us + shift - parent.start_us;
    let known = [parent.row.clock_us, 0]
        .into_iter()
        .filter(fits)
        .min_by_key(delay);
    let margin = (parent.row.duration_us - span.row.duration_us).max(0) / 2;
    known.unwrap_or(parent.start_us + margin - span.start_us)
}

impl Placed {
    fn move_by(&mut self, shift: i64) {
        // The limit keeps all sums of absurd times within their type.
        let start_us = (self.start_us + shift).clamp(-1 << 56, 1 << 56);
        self.row.clock_us += start_us - self.start_us;
        self.start_us = start_us;
    }
}

row! { struct Suspect { number: i64, received_ms: i64, start_us: i64, end_us: i64 } }
row! { struct Times { id: i64, parent: Option<i64>, start_us: i64, duration_us: i64, resource: i64, kind: i64, error: Option<String> } }

impl Store {
    /// Corrects the start and the end by which these traces are searched and sorted.
    pub(super) async fn correct_times(&self, traces: BTreeSet<u128>) -> Result<()> {
        if traces.is_empty() {
            return Ok(());
        }

        let ids = serde_json::Value::from_iter(traces.iter().map(|id| format!("{id:032x}")));
        // Only traces in which `correct` may move a span so that their start or end changes.
        let first = "(SELECT MIN(start_us) FROM spans WHERE trace = number)";
        let select = Suspect::select(&format!(
            "FROM traces WHERE id IN (SELECT unhex(value) FROM json_each(?)) AND spans <= {SPANS_MAX} AND (
                (SELECT MAX(start_us) FROM spans WHERE trace = number) > MIN({first} + {LATE_US}, received_ms * 1000 + {SUSPECT_US})
                OR (SELECT start_us FROM spans WHERE trace = number AND parent IS NULL ORDER BY start_us LIMIT 1) > {first} + {EARLY_US})"
        ));
        let rows = self
            .database
            .query(&select, values![ids.to_string()])
            .await?;

        for trace in Suspect::all(&rows)? {
            let select = Times::select("FROM spans WHERE trace = ?");
            let spans = Times::all(&self.database.query(&select, values![trace.number]).await?)?;
            let (count, spans) = (spans.len() as i64, spans.into_iter().map(placed).collect());
            let arranged = waterfall::arrange(spans, Vec::new(), trace.received_ms);
            let (start_us, end_us) = (arranged.start_us, arranged.start_us + arranged.duration_us);
            if (start_us, end_us) != (trace.start_us, trace.end_us) {
                // If a span has been added meanwhile, its request corrects the trace.
                let update =
                    "UPDATE traces SET start_us = ?, end_us = ? WHERE number = ? AND spans = ?";
                let _writing = self.prepare_write().await?;
                self.database
                    .execute(update, values![start_us, end_us, trace.number, count])
                    .await?;
            }
        }
        Ok(())
    }
}

fn placed(span: Times) -> Placed {
    Placed {
        id: span.id,
        parent: span.parent,
        start_us: span.start_us,
        resource: span.resource,
        row: Row {
            duration_us: span.duration_us,
            kind: SpanKind::of(span.kind),
            error: span.error,
            ..Row::default()
        },
    }
}
