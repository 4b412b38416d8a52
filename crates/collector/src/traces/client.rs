//! The queries for traces.

use std::collections::{BTreeSet, HashSet};

use catena_middleware::{Error, Result};
use catena_util::hex;

use super::{Search, SpanDetails, Trace, TraceSummary, ids, search::RESULTS_DEFAULT};
use crate::{Client, client::report_gap};

impl Client {
    /// The traces that match, in the order of the search. The trace of an order has the attribute
    /// `messaging.message.key` with its id. An unknown service is a bad request.
    pub async fn search_traces(&self, search: &Search) -> Result<Vec<TraceSummary>> {
        let mut search = search.clone();
        if !search.after.is_empty() {
            let last = Search {
                id: search.after.clone(),
                ..Search::default()
            };
            search.after_key = self
                .search_all(&last)
                .await?
                .first()
                .map(|it| search.sort.key(it));
        }

        let (mut found, mut ids) = (self.search_all(&search).await?, HashSet::new());
        found.retain(|it| ids.insert(it.id.clone()));
        found.sort_by_key(|it| {
            search.sort.key(it) * if search.sort.is_descending() { -1 } else { 1 }
        });
        found.truncate(search.limit.unwrap_or(RESULTS_DEFAULT));
        Ok(found)
    }

    async fn search_all(&self, search: &Search) -> Result<Vec<TraceSummary>> {
        Ok(self
            .ask_all(|client| async move {
                client
                    .post::<Vec<TraceSummary>>("/v1/trace-search", search)
                    .await
            })
            .await?
            .concat())
    }

    /// The names of the services that have spans, sorted.
    pub async fn traced_services(&self) -> Result<Vec<String>> {
        let lists = self
            .ask_all(|client| async move { client.get::<Vec<String>>("/v1/trace-services").await });
        Ok(Vec::from_iter(BTreeSet::from_iter(lists.await?.concat())))
    }

    /// A trace. `id` can also be a `traceparent` header. Fails with `BAD_REQUEST` if it is no id,
    /// and with `NOT_FOUND` if the collector does not have the trace.
    pub async fn trace(&self, id: &str) -> Result<Trace> {
        let id = hex(&ids::trace(id)?);
        let path = &format!("/v1/traces/{id}");
        let parts = self
            .ask_all(|client| async move { client.get::<Trace>(path).await })
            .await?;
        let distinct = |parts: &[Trace]| {
            let rows = parts.iter().flat_map(|part| &part.rows);
            BTreeSet::from_iter(rows.map(|row| &row.id)).len()
        };
        let spans = distinct(&parts);

        let largest = parts.into_iter().max_by_key(|it| it.rows.len());
        let largest = largest.ok_or_else(|| Error::internal("no answer"))?;
        if let missing @ 1.. = spans - distinct(std::slice::from_ref(&largest)) {
            report_gap(format!(
                "{missing} of {spans} spans are missing, because they went to another collector"
            ));
        }
        Ok(largest)
    }

    /// The attributes, events and links of a span.
    pub async fn span(&self, trace: &str, span: &str) -> Result<SpanDetails> {
        let (trace, span) = (hex(&ids::trace(trace)?), ids::span(span)?);
        let path = &format!("/v1/traces/{trace}/spans/{span:016x}");
        let mut found = self
            .ask_all(|client| async move { client.get(path).await })
            .await?;
        found.pop().ok_or_else(|| Error::internal("no answer"))
    }
}
