//! Spans that arrive in parts.
//!
//! Zipkin's reporters can send a span before it ends, and its tags later. The file merges rows with the same
//! trace, id and start. So a part without an end gets the start of its span here.

use catena_data::{FromRow, row, values};
use catena_middleware::Result;
use catena_telemetry::trace::otlp::{
    collector::trace::v1::ExportTraceServiceRequest, trace::v1::Span,
};

use super::store::Store;

/// The most parts of a request that are looked up, and the largest trace. A lookup reads the spans of its trace.
const PARTS_MAX: usize = 200;
const SPANS_MAX: i64 = 2000;

row! { struct Known { start_us: i64, duration_us: i64 } }

impl Store {
    pub(super) async fn place_parts(&self, request: &mut ExportTraceServiceRequest) -> Result<()> {
        let mut spans: Vec<&mut Span> = Vec::new();
        for group in &mut request.resource_spans {
            spans.extend(
                group
                    .scope_spans
                    .iter_mut()
                    .flat_map(|scope| &mut scope.spans),
            );
        }

        let mut parts =
            Vec::from_iter((0..spans.len()).filter(|at| spans[*at].end_time_unix_nano == 0));
        parts.truncate(PARTS_MAX);

        for at in parts {
            let is_same = |it: &&&mut Span| {
                (&it.trace_id, &it.span_id) == (&spans[at].trace_id, &spans[at].span_id)
            };
            let ended = spans
                .iter()
                .filter(is_same)
                .find(|it| it.end_time_unix_nano != 0);
            let known = match ended {
                Some(span) => Some((span.start_time_unix_nano, true)),
                None => self.stored_start(spans[at]).await?,
            };

            if let Some((start, has_ended)) = known {
                let sent = std::mem::replace(&mut spans[at].start_time_unix_nano, start);
                // The time of the last part is all that is known about the end.
                if !has_ended && sent / 1000 > start / 1000 {
                    spans[at].end_time_unix_nano = sent;
                }
            }
        }
        Ok(())
    }

    /// The start in nanoseconds, and whether the span has ended.
    async fn stored_start(&self, span: &Span) -> Result<Option<(u64, bool)>> {
        let id = (*span.span_id).try_into().map_or(0, i64::from_be_bytes);
        let select = Known::select(
            "FROM spans WHERE trace = (SELECT number FROM traces WHERE id = ? AND spans <= ?) AND id = ? LIMIT 1",
        );
        let rows = self
            .database
            .query(&select, values![&span.trace_id[..], SPANS_MAX, id])
            .await?;
        Ok(Known::first(&rows)?.map(|it| (it.start_us.cast_unsigned() * 1000, it.duration_us > 0)))
    }
}
