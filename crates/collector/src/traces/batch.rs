//! [`Batch`]: the spans of one request, checked and converted to rows.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hasher},
    sync::Arc,
};

use catena_data::{Value, values};
use catena_exporter::REPORTS_ATTRIBUTE;
use catena_telemetry::trace::otlp::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::KeyValue,
    trace::v1::{Span, status::StatusCode},
};
use catena_util::{
    hex,
    secrets::attributes::{Secrets, without_secrets},
    shorten,
};

use super::{
    attributes::{self, COLUMN_BYTES_MAX, cut, find},
    figures::Observation,
};

/// Longer names of services and spans, and longer reasons of errors, are cut.
pub(super) const NAME_BYTES_MAX: usize = 256;

/// The most events that a row of the waterfall names.
const EVENT_NAMES_MAX: usize = 4;

/// The room for the attributes of an event or a link.
const ITEM_BYTES_MAX: usize = 16 << 10;

/// The limits of one transaction, which bound the growth of the WAL.
const CHUNK_SPANS_MAX: usize = 512;
const CHUNK_BYTES_MAX: usize = 512 << 10;

/// The table for [`Chunk::spans`], with its columns.
pub(super) const NEW_SPANS: &str = "new_spans (trace, received_ms, id, start_us, duration_us, parent, resource, kind, name, error, \
    event_names, attributes, events, links)";

/// The process that has recorded some spans.
#[derive(Debug)]
pub(super) struct Resource {
    /// A hash of the attributes.
    pub(super) id: i64,
    pub(super) service: String,
    pub(super) instance: String,
    pub(super) version: String,
    pub(super) attributes: Vec<u8>,
    /// Whether it is a process of Catena, which sends reports and records no secrets.
    pub(super) is_own: bool,
}

/// The rows of one transaction.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) resources: Vec<Arc<Resource>>,
    pub(super) spans: Vec<Vec<Value>>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Batch {
    pub(super) chunks: Vec<Chunk>,
    pub(super) observations: Vec<Observation>,
    pub(super) traces: BTreeSet<u128>,
    /// The number of spans with invalid ids or times.
    pub(super) rejected: i64,
}

/// The ids and times of a valid span.
pub(super) struct Head {
    pub(super) trace: u128,
    pub(super) id: i64,
    pub(super) parent: Option<i64>,
    pub(super) start_us: i64,
    pub(super) duration_us: i64,
    pub(super) has_failed: bool,
}

impl Batch {
    pub(super) fn new(request: &ExportTraceServiceRequest, now_ms: i64) -> Self {
        let (mut batch, mut secrets) = (Self::default(), Secrets::default());
        for group in &request.resource_spans {
            let attributes = group.resource.as_ref().map_or(&[][..], |it| &it.attributes);
            let resource = Arc::new(Resource::new(attributes, &mut secrets));
            for span in group.scope_spans.iter().flat_map(|scope| &scope.spans) {
                let Some(head) = Head::of(span) else {
                    batch.rejected += 1;
                    continue;
                };
                if head.trace == catena_registry::health::TRACE_ID {
                    continue;
                }
                let secrets = (!resource.is_own).then_some(&mut secrets);
                batch.add(&resource, &head, span, secrets, now_ms);
                batch
                    .observations
                    .extend(Observation::of(&resource, head, span));
            }
        }
        batch
    }

    fn add(
        &mut self,
        resource: &Arc<Resource>,
        head: &Head,
        span: &Span,
        secrets: Option<&mut Secrets>,
        now_ms: i64,
    ) {
        let [attributes, events, links] = details(span, head, secrets);
        self.traces.insert(head.trace);

        let bytes = attributes.len() + events.len() + links.len() + span.name.len();
        let error = span.status.as_ref().filter(|_| head.has_failed);
        let error = error.map(|status| without_secrets(&status.message));
        let row = values![
            span.trace_id.clone(),
            now_ms,
            head.id,
            head.start_us,
            head.duration_us,
            head.parent,
            resource.id,
            span.kind,
            &*shorten(&without_secrets(&span.name), NAME_BYTES_MAX),
            error.map(|text| shorten(&text, NAME_BYTES_MAX).into_owned()),
            event_names(span),
            attributes,
            events,
            links
        ];

        let has_room =
            |it: &mut Chunk| it.spans.len() < CHUNK_SPANS_MAX && it.bytes < CHUNK_BYTES_MAX;
        let mut chunk = self.chunks.pop_if(has_room).unwrap_or_default();
        if chunk
            .resources
            .last()
            .is_none_or(|last| last.id != resource.id)
        {
            chunk.resources.push(resource.clone());
            chunk.bytes += resource.attributes.len();
        }

        chunk.spans.push(row);
        chunk.bytes += bytes;
        self.chunks.push(chunk);
    }
}

impl Resource {
    fn new(given: &[KeyValue], secrets: &mut Secrets) -> Self {
        // A process of Catena can also have this collector in its `OTEL_*` variables.
        let is_own = given.iter().any(|it| it.key == REPORTS_ATTRIBUTE)
            || find(given, &["telemetry.sdk.name"]) == Some("catena");
        let name =
            |keys, default| cut(find(given, keys).unwrap_or(default), NAME_BYTES_MAX).to_owned();
        let service = service_name(find(given, &["service.name"]));
        let (mut attributes, mut hasher) = (Vec::new(), DefaultHasher::new());
        attributes::write(&mut attributes, given, Some(secrets), COLUMN_BYTES_MAX);
        hasher.write(&attributes);
        hasher.write(service.as_bytes());

        Self {
            id: hasher.finish().cast_signed(),
            service,
            instance: name(&["service.instance.id", "host.name"], "unknown"),
            version: name(&["service.version"], ""),
            attributes,
            is_own,
        }
    }
}

/// The name under which the spans and log lines of a service are kept.
pub(super) fn service_name(given: Option<&str>) -> String {
    cut(given.unwrap_or("unknown_service"), NAME_BYTES_MAX).to_owned()
}

impl Head {
    fn of(span: &Span) -> Option<Self> {
        let id = |bytes: &[u8]| bytes.try_into().ok().map(i64::from_be_bytes);
        let parent = id(&span.parent_span_id).unwrap_or(0);
        let head = Self {
            trace: u128::from_be_bytes((*span.trace_id).try_into().ok()?),
            id: id(&span.span_id)?,
            parent: (parent != 0).then_some(parent),
            start_us: micros(span.start_time_unix_nano),
            duration_us: (micros(span.end_time_unix_nano) - micros(span.start_time_unix_nano))
                .max(0),
            has_failed: span
                .status
                .as_ref()
                .is_some_and(|it| it.code == StatusCode::Error as i32),
        };
        (head.trace != 0 && head.id != 0 && head.start_us != 0).then_some(head)
    }
}

fn micros(nanos: u64) -> i64 {
    (nanos / 1000).cast_signed()
}

/// The columns with the attributes, the events and the links.
fn details(span: &Span, head: &Head, mut secrets: Option<&mut Secrets>) -> [Vec<u8>; 3] {
    let (events, events_kept) = events(span, head, secrets.as_deref_mut());
    let (mut own, mut links, mut links_kept) = (Vec::with_capacity(256), Vec::new(), 0);
    while let Some(link) = span
        .links
        .get(links_kept)
        .filter(|_| links.len() < COLUMN_BYTES_MAX)
    {
        attributes::write_item(&mut links, &hex(&link.trace_id), &hex(&link.span_id));
        attributes::write(
            &mut links,
            &link.attributes,
            secrets.as_deref_mut(),
            ITEM_BYTES_MAX,
        );
        links_kept += 1;
    }

    let dropped = [
        span.dropped_attributes_count as usize,
        span.dropped_events_count as usize + span.events.len() - events_kept,
        span.dropped_links_count as usize + span.links.len() - links_kept,
    ];
    attributes::write_with_dropped(
        &mut own,
        &span.attributes,
        secrets,
        COLUMN_BYTES_MAX,
        dropped,
    );
    [own, events, links]
}

/// The column with the events, and their number. The last exceptions get their room first.
fn events(span: &Span, head: &Head, mut secrets: Option<&mut Secrets>) -> (Vec<u8>, usize) {
    let events = || span.events.iter().enumerate();
    let exceptions = events().rev().filter(|(_, it)| it.name == "exception");
    let (mut items, mut bytes) = (Vec::new(), 0);
    for (index, event) in exceptions.chain(events().filter(|(_, it)| it.name != "exception")) {
        if bytes >= COLUMN_BYTES_MAX {
            break;
        }

        let (offset, mut item) = (micros(event.time_unix_nano) - head.start_us, Vec::new());
        attributes::write_item(
            &mut item,
            &offset.to_string(),
            &without_secrets(&event.name),
        );

        attributes::write(
            &mut item,
            &event.attributes,
            secrets.as_deref_mut(),
            ITEM_BYTES_MAX,
        );
        bytes += item.len();
        items.push((index, item));
    }

    items.sort_unstable();
    let count = items.len();
    (
        Vec::from_iter(items.into_iter().map(|(_, item)| item)).concat(),
        count,
    )
}

fn event_names(span: &Span) -> String {
    let mut names = String::new();
    for event in span.events.iter().take(EVENT_NAMES_MAX) {
        names += if names.is_empty() { "" } else { ", " };
        names += cut(
            &without_secrets(&event.name),
            NAME_BYTES_MAX / EVENT_NAMES_MAX,
        );
    }
    if span.events.len() > EVENT_NAMES_MAX {
        names += ", …";
    }
    names
}
