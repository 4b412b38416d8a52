//! Finds traces, and reads them.

use std::{collections::HashMap, time::Duration};

use catena_app::module::nearest;
use catena_data::{FromRow, Row as SqlRow, Value, row, values};
use catena_middleware::{Error, Result, reasons};
use catena_util::hex;

use super::{
    Event, Link, RESULTS_MAX, Row, Search, SpanDetails, SpanKind, Status, Trace, TraceSummary,
    attributes,
    ids::invalid,
    store::Store,
    waterfall::{self, Placed},
};

const RESULTS_DEFAULT: usize = 20;

/// The most attributes in a search. Each of them can read all spans.
const ATTRIBUTES_MAX: usize = 8;

/// The most services that are listed, and that an error names.
const SERVICES_MAX: u32 = 10_000;
const SUGGESTIONS_MAX: usize = 20;

const SPANS_OF_TRACE: &str = "SELECT 1 FROM spans s WHERE s.trace = t.number";

row! { struct Resource { id: i64, service: String } }

impl Store {
    pub(super) async fn services(&self) -> Result<Vec<String>> {
        let select = "SELECT DISTINCT service FROM resources ORDER BY service LIMIT ?";
        let rows = self.database.query(select, values![SERVICES_MAX]).await?;
        rows.iter().map(|row| row.text(0)).collect()
    }

    pub(super) async fn search(&self, search: &Search, now_ms: i64) -> Result<Vec<TraceSummary>> {
        let limit = check(search)?;
        if !search.service.is_empty() {
            check_service(&search.service, &self.services().await?)?;
        }
        let Conditions(conditions, mut values) = conditions(search, now_ms);
        values.push((limit as i64).into());
        let select = SummaryRow::select(&format!("FROM (SELECT * FROM traces t WHERE 1{conditions} ORDER BY t.start_us DESC LIMIT ?) t
            CROSS JOIN spans root ON root.trace = t.number AND (root.start_us, root.id) =
                (SELECT start_us, id FROM spans WHERE trace = t.number ORDER BY parent IS NOT NULL, start_us LIMIT 1)
            LEFT JOIN resources r ON r.id = root.resource ORDER BY t.start_us DESC"));
        let rows = self.database.query(&select, values).await;
        let rows = rows.map_err(|error| match error.is(&reasons::DEADLINE_EXCEEDED) {
            true => error.with_message("the search takes too long; choose a shorter period"),
            false => error,
        })?;
        rows.iter().map(summary).collect()
    }

    pub(super) async fn trace(&self, id: [u8; 16]) -> Result<Trace> {
        let of_trace = "FROM spans WHERE trace = (SELECT number FROM traces WHERE id = ?)";
        let spans = SpanRow::select(of_trace);
        let spans = self.database.query(&spans, values![&id[..]]).await?;
        let services = Resource::select(&format!(
            "FROM resources WHERE id IN (SELECT resource {of_trace})"
        ));
        let services = self.database.query(&services, values![&id[..]]).await?;
        let dropped = "SELECT dropped FROM traces WHERE id = ?";
        let dropped = self.database.query(dropped, values![&id[..]]).await?;
        let dropped = dropped.first().ok_or_else(|| missing(id))?.integer(0)?;
        let build = move || {
            let services = Resource::all(&services)?.into_iter();
            let services = services.map(|row| (row.id, row.service)).collect();
            let spans = spans.iter().map(|row| placed(row, &services));
            Ok(Trace {
                id: hex(&id),
                dropped: dropped.cast_unsigned(),
                ..waterfall::arrange(spans.collect::<Result<_>>()?)
            })
        };
        tokio::task::spawn_blocking(build)
            .await
            .map_err(Error::internal)?
    }

    pub(super) async fn span(&self, trace: [u8; 16], id: i64) -> Result<SpanDetails> {
        let select = &DetailsRow::select(
            "FROM spans s JOIN resources r ON r.id = s.resource WHERE trace = (SELECT number FROM traces WHERE id = ?) AND s.id = ? LIMIT 1",
        );
        let rows = self.database.query(select, values![&trace[..], id]).await?;
        let message = || {
            format!(
                "the collector has no span {id:016x} in the trace {}",
                hex(&trace)
            )
        };
        details(
            rows.first()
                .ok_or_else(|| Error::of(&reasons::NOT_FOUND).with_message(message()))?,
        )
    }
}

fn missing(id: [u8; 16]) -> Error {
    Error::of(&reasons::NOT_FOUND).with_message(format!(
            "the collector has no trace {}: it was not sampled (--trace-sampling, --trace-rate-max), has not arrived yet, \
             or was deleted (--collector-retention, --collector-size-mib)",
            hex(&id)
        ))
}

/// Returns the number of results.
fn check(search: &Search) -> Result<usize> {
    if search.attributes.len() > ATTRIBUTES_MAX {
        return Err(invalid(format!(
            "a search has at most {ATTRIBUTES_MAX} attributes"
        )));
    }
    if search.max_duration.is_some() && search.min_duration > search.max_duration {
        return Err(invalid("the minimum duration is above the maximum"));
    }
    match search.limit.unwrap_or(RESULTS_DEFAULT) {
        limit @ 1..=RESULTS_MAX => Ok(limit),
        _ => Err(invalid(format!("the limit must be 1 to {RESULTS_MAX}"))),
    }
}

fn check_service(name: &str, known: &[String]) -> Result<()> {
    if known.iter().any(|it| it == name) {
        return Ok(());
    }
    let part = name.to_lowercase();
    let similar = known
        .iter()
        .find(|it| it.to_lowercase().contains(&part))
        .cloned();
    let hint = match similar.or_else(|| nearest(name, known.iter().cloned())) {
        Some(similar) => format!("did you mean {similar}?"),
        None if known.is_empty() => "it has no spans at all".to_owned(),
        None => format!(
            "it has spans of {}",
            known[..known.len().min(SUGGESTIONS_MAX)].join(", ")
        ),
    };
    Err(invalid(format!(
        "the collector has no spans of the service {name}; {hint}"
    )))
}

/// SQL that begins with ` AND`, and its parameters.
#[derive(Default)]
struct Conditions(String, Vec<Value>);

impl Conditions {
    fn add(&mut self, sql: &str, values: Vec<Value>) {
        self.0 += " AND ";
        self.0 += sql;
        self.1.extend(values);
    }
}

fn conditions(search: &Search, now_ms: i64) -> Conditions {
    let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
    let (mut trace, mut span) = (Conditions::default(), Conditions::default());
    if let Some(period) = search.period {
        trace.add("t.start_us >= ?", values![now_ms * 1000 - micros(period)]);
    }
    if !search.service.is_empty() {
        span.add(
            "s.resource IN (SELECT id FROM resources WHERE service = ?)",
            values![&search.service],
        );
    }
    if !search.name.is_empty() {
        span.add("instr(lower(s.name), lower(?))", values![&search.name]);
    }
    let is_for_span = !span.0.is_empty();
    match search.status {
        Some(Status::Ok) => trace.add("t.errors = 0", values![]),
        Some(Status::Error) => trace.add("t.errors > 0", values![]),
        None => {}
    }
    let range = values![
        search.min_duration.map_or(0, micros),
        search.max_duration.map_or(i64::MAX, micros)
    ];
    if is_for_span {
        if search.status == Some(Status::Error) {
            span.add("s.error IS NOT NULL", values![]);
        }
        span.add("s.duration_us BETWEEN ? AND ?", range);
        trace.add(&format!("EXISTS ({SPANS_OF_TRACE}{})", span.0), span.1);
    } else {
        trace.add("t.end_us - t.start_us BETWEEN ? AND ?", range);
    }
    for (key, value) in &search.attributes {
        let has = "instr(s.attributes, ?) OR s.resource IN (SELECT id FROM resources WHERE instr(attributes, ?))";
        let pattern = attributes::pattern(key, value);
        trace.add(
            &format!("EXISTS ({SPANS_OF_TRACE} AND ({has}))"),
            values![pattern.clone(), pattern],
        );
    }
    trace
}

row! {
    struct SummaryRow {
        id: Vec<u8> = "t.id",
        start_us: i64 = "t.start_us",
        end_us: i64 = "t.end_us",
        spans: i64 = "t.spans",
        errors: i64 = "t.errors",
        name: String = "root.name",
        service: String = "COALESCE(r.service, '')",
    }
}

fn summary(row: &SqlRow) -> Result<TraceSummary> {
    let row = SummaryRow::from_row(row)?;
    Ok(TraceSummary {
        id: hex(&row.id),
        start_us: row.start_us,
        duration_us: row.end_us - row.start_us,
        spans: row.spans.cast_unsigned(),
        errors: row.errors.cast_unsigned(),
        name: row.name,
        service: row.service,
    })
}

row! {
    struct SpanRow {
        id: i64,
        parent: Option<i64>,
        start_us: i64,
        duration_us: i64,
        resource: i64,
        kind: i64,
        name: String,
        error: Option<String>,
        event_names: String,
    }
}

fn placed(row: &SqlRow, services: &HashMap<i64, String>) -> Result<Placed> {
    let row = SpanRow::from_row(row)?;
    let id = row.id;
    Ok(Placed {
        id,
        parent: row.parent,
        start_us: row.start_us,
        row: Row {
            id: format!("{id:016x}"),
            duration_us: row.duration_us,
            service: services.get(&row.resource).cloned().unwrap_or_default(),
            kind: SpanKind::of(row.kind),
            name: row.name,
            error: row.error,
            events: row.event_names,
            ..Row::default()
        },
    })
}

row! {
    struct DetailsRow {
        id: i64 = "s.id",
        parent: Option<i64>,
        start_us: i64,
        duration_us: i64,
        service: String,
        kind: i64,
        name: String,
        error: Option<String>,
        attributes: Vec<u8> = "s.attributes",
        events: Vec<u8>,
        links: Vec<u8>,
        resource: Vec<u8> = "r.attributes",
    }
}

fn details(row: &SqlRow) -> Result<SpanDetails> {
    let row = DetailsRow::from_row(row)?;
    let event = |(offset, name, attributes): (String, _, _)| Event {
        name,
        offset_us: offset.parse().unwrap_or_default(),
        attributes,
    };
    let link = |(trace, span, attributes)| Link {
        trace,
        span,
        attributes,
    };
    let items = |bytes: &[u8]| attributes::read_items(bytes).into_iter();
    Ok(SpanDetails {
        id: format!("{:016x}", row.id),
        parent: row.parent.map(|id| format!("{id:016x}")),
        start_us: row.start_us,
        duration_us: row.duration_us,
        service: row.service,
        kind: SpanKind::of(row.kind),
        name: row.name,
        error: row.error,
        attributes: attributes::read(&row.attributes),
        events: items(&row.events).map(event).collect(),
        links: items(&row.links).map(link).collect(),
        resource: attributes::read(&row.resource),
    })
}
