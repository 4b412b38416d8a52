//! The queries for traces.

use catena_middleware::Result;
use catena_util::hex;

use super::{Search, Sort, SpanDetails, Trace, TraceSummary, ids};
use crate::Client;

impl Client {
    /// The traces that match, in the order of the search. The trace of an order has the attribute
    /// `messaging.message.key` with its id. An unknown service is a bad request.
    pub async fn search_traces(&self, search: &Search) -> Result<Vec<TraceSummary>> {
        // Collectors of 0.3.0 would ignore these conditions, so they go to a route of their own.
        let is_plain = search.since_ms.or(search.until_ms).is_none()
            && search.sort == Sort::Newest
            && search.after.is_empty()
            && search.version.is_empty()
            && !search.name.starts_with('"');
        match is_plain {
            true => self.post("/v1/trace-search", search).await,
            false => self.post_since_0_4("/v1/trace-pages", search).await,
        }
    }

    /// The names of the services that have spans, sorted.
    pub async fn traced_services(&self) -> Result<Vec<String>> {
        self.get("/v1/trace-services").await
    }

    /// A trace. `id` can also be a `traceparent` header. Fails with `BAD_REQUEST` if it is no id,
    /// and with `NOT_FOUND` if the collector does not have the trace.
    pub async fn trace(&self, id: &str) -> Result<Trace> {
        let id = hex(&ids::trace(id)?);
        self.get(&format!("/v1/traces/{id}")).await
    }

    /// The attributes, events and links of a span.
    pub async fn span(&self, trace: &str, span: &str) -> Result<SpanDetails> {
        let (trace, span) = (hex(&ids::trace(trace)?), ids::span(span)?);
        self.get(&format!("/v1/traces/{trace}/spans/{span:016x}"))
            .await
    }
}
