//! Finds traces, and reads them.

use std::collections::HashMap;

use catena_app::module::nearest;
use catena_data::{FromRow, Row as SqlRow, Value, millis, row, values};
use catena_middleware::{Error, Result, reasons};
use catena_telemetry::trace::Span;
use catena_util::{hex, task::spawn_blocking};

use super::{
    Event, Link, RESULTS_MAX, Row, Search, SpanDetails, SpanKind, Trace, TraceSummary, attributes,
    ids::{self, invalid},
    query::{PATHS, Query, VERSION, of_service},
    store::Store,
    waterfall::{self, Placed},
};

pub(super) const RESULTS_DEFAULT: usize = 20;

/// The most attributes in a search. Each of them can read all spans.
const ATTRIBUTES_MAX: usize = 8;

/// The most services that are listed, and that an error names.
const SERVICES_MAX: u32 = 10_000;
const SUGGESTIONS_MAX: usize = 20;

/// No index has the durations, because it would change with every span. A search by duration reads
/// the spans of this many traces first, and those of all others only if the page is not full yet.
const CANDIDATES: i64 = 2000;

row! { struct Resource { id: i64, service: String } }

impl Store {
    pub(super) async fn services(&self) -> Result<Vec<String>> {
        let select = "SELECT DISTINCT service FROM resources ORDER BY service LIMIT ?";
        let rows = self.database.query(select, values![SERVICES_MAX]).await?;
        rows.iter().map(|row| row.text(0)).collect()
    }

    pub(super) async fn search(&self, search: &Search, now_ms: i64) -> Result<Vec<TraceSummary>> {
        let found = self.find(search, now_ms).await?;
        if found.is_empty() {
            self.check_names(search).await?;
        }
        Ok(found)
    }

    async fn find(&self, search: &Search, now_ms: i64) -> Result<Vec<TraceSummary>> {
        let limit = check(search, now_ms)?;
        let mut query = Query::new(search, now_ms);
        if !search.id.is_empty() {
            query.select(ids::trace(&search.id)?);
        }

        if !search.after.is_empty() {
            self.continue_after(&mut query, search).await?;
        }
        if search.sort.is_by_duration() && query.reads_spans() {
            let found = self.summaries(query.sql(Some(CANDIDATES), limit)).await?;
            if found.len() == limit {
                return Ok(found);
            }
        }
        self.summaries(query.sql(None, limit)).await
    }

    /// Fails if no span at all has the service or the version of a search, which is then likely a typo.
    async fn check_names(
        &self,
        Search {
            service, version, ..
        }: &Search,
    ) -> Result<()> {
        if !service.is_empty() && !self.has_spans(service, "").await? {
            return Err(unknown_service(service, &self.services().await?));
        }
        if !version.is_empty() && !self.has_spans(service, version).await? {
            return Err(invalid(format!(
                "the collector has no such spans with {VERSION}={version}"
            )));
        }
        Ok(())
    }

    async fn has_spans(&self, service: &str, version: &str) -> Result<bool> {
        let (condition, values) = of_service(service, version);
        let select = format!("SELECT 1 FROM spans s WHERE {condition} ORDER BY trace DESC LIMIT 1");
        Ok(!self.database.query(&select, values).await?.is_empty())
    }

    async fn continue_after(&self, query: &mut Query, search: &Search) -> Result<()> {
        let id = &search.after;
        let select = format!(
            "SELECT {}, t.number FROM traces t WHERE t.id = ?",
            query.key()
        );
        let rows = self
            .database
            .query(&select, values![&ids::trace(id)?[..]])
            .await?;

        let gone = || {
            invalid(format!(
                "the collector no longer has the trace {id}; go back to the first page"
            ))
        };

        match rows.first() {
            Some(last) => query.begin_after(last.integer(0)?, last.integer(1)?),
            None => query.begin_after(
                search.after_key.ok_or_else(gone)?,
                if search.sort.is_descending() {
                    0
                } else {
                    i64::MAX
                },
            ),
        }
        Ok(())
    }

    async fn summaries(&self, (from, values): (String, Vec<Value>)) -> Result<Vec<TraceSummary>> {
        let rows = self
            .database
            .query(&SummaryRow::select(&from), values)
            .await;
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
        let trace = TraceRow::select("FROM traces WHERE id = ?");
        let trace = self.database.query(&trace, values![&id[..]]).await?;
        let trace = TraceRow::first(&trace)?.ok_or_else(|| missing(id))?;

        let late = format!("SELECT 1 {of_trace} AND instr(attributes, ?) LIMIT 1");
        let unsampled = attributes::pattern(Span::SAMPLED, "false");
        let late = self
            .database
            .query(&late, values![&id[..], unsampled])
            .await?;

        let (lines, logs_omitted) = self.logs(id).await?;
        let build = move || {
            let services = Resource::all(&services)?.into_iter();
            let services = services.map(|row| (row.id, row.service)).collect();
            let spans = spans.iter().map(|row| placed(row, &services));
            Ok(Trace {
                id: hex(&id),
                dropped: trace.dropped.cast_unsigned(),
                logs_omitted,
                is_unsampled: !late.is_empty(),
                ..waterfall::arrange(spans.collect::<Result<_>>()?, lines, trace.received_ms)
            })
        };
        spawn_blocking(build).await.map_err(Error::internal)?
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
fn check(search: &Search, now_ms: i64) -> Result<usize> {
    if search.attributes.len() > ATTRIBUTES_MAX {
        return Err(invalid(format!(
            "a search has at most {ATTRIBUTES_MAX} attributes"
        )));
    }
    if search.max_duration.is_some() && search.min_duration > search.max_duration {
        return Err(invalid("the minimum duration is above the maximum"));
    }

    let recent_ms = search.period.map(|it| now_ms - millis(it));
    if search.until_ms.is_some() && recent_ms.max(search.since_ms) > search.until_ms {
        return Err(invalid("the time range ends before it begins"));
    }

    match search.limit.unwrap_or(RESULTS_DEFAULT) {
        limit @ 1..=RESULTS_MAX => Ok(limit),
        _ => Err(invalid(format!("the limit must be 1 to {RESULTS_MAX}"))),
    }
}

fn unknown_service(name: &str, known: &[String]) -> Error {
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

    invalid(format!(
        "the collector has no spans of the service {name}; {hint}"
    ))
}

row! {
    struct SummaryRow {
        id: Vec<u8> = "t.id",
        start_us: i64 = "t.start_us",
        end_us: i64 = "t.end_us",
        spans: i64 = "t.spans",
        errors: i64 = "t.errors",
        name: String = "root.name",
        attributes: Vec<u8> = "root.attributes",
        service: String = "COALESCE(r.service, '')",
    }
}

fn summary(row: &SqlRow) -> Result<TraceSummary> {
    let row = SummaryRow::from_row(row)?;

    // OpenTelemetry has renamed these attributes, and agents send both forms.
    let attributes = attributes::read(&row.attributes);
    let first = |keys: &[&str]| {
        keys.iter()
            .find_map(|key| attributes.get(*key))
            .map_or("", String::as_str)
    };
    let target = first(&PATHS);

    Ok(TraceSummary {
        host: first(&["server.address", "http.host", "net.host.name"]).to_owned(),
        path: target.split('?').next().unwrap_or_default().to_owned(),
        status: first(&["http.response.status_code", "http.status_code"])
            .parse()
            .ok(),
        id: hex(&row.id),
        start_us: row.start_us,
        duration_us: row.end_us - row.start_us,
        spans: row.spans.cast_unsigned(),
        errors: row.errors.cast_unsigned(),
        name: row.name,
        service: row.service,
    })
}

row! { struct TraceRow { dropped: i64, received_ms: i64 } }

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
        resource: row.resource,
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
