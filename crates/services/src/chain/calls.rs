//! [`Calls`]: calls to an outside server, of which a slow one does not delay the others.

use std::{collections::HashSet, time::Duration};

use bytes::Bytes;
use catena_middleware::web_client::WebClient;
use catena_queue::Progress;
use catena_telemetry::trace::{Attribute, Kind, Operation, Span, SpanContext, SpanKind, Tracer};
use futures_util::FutureExt;
use http::{Request, Response};
use tokio::{task::JoinSet, time::timeout};

/// The most calls to one server at a time. A query for this many due rows finds work for all free places.
pub(crate) const CALLS_MAX: usize = 64;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a job waits for a result, before it looks for new work.
const RESULT_WAIT: Duration = Duration::from_millis(100);

/// The status and the headers of a response, or the cause of a failure.
pub(crate) type Outcome = Result<Response<()>, String>;

/// The trace of the current span, for a row that a job will work on later.
pub(crate) fn stored_trace() -> String {
    let headers = Span::current().map(|span| span.as_parent("").headers());
    let headers = headers.unwrap_or_default().into_iter();
    headers
        .filter(|(name, _)| *name != "tracestate")
        .map(|(_, text)| text)
        .collect::<Vec<_>>()
        .join(" ")
}

/// The running calls of a job. Each belongs to a row, and `T` is what the job has read from it.
pub(crate) struct Calls<T> {
    rows: HashSet<i64>,
    running: JoinSet<Finished<T>>,
    tracer: Tracer,
    /// The name of the calls' spans.
    work: &'static str,
}

/// A call that has ended. Its span lasts until the job has stored the outcome.
pub(crate) struct Finished<T> {
    pub(crate) row: i64,
    pub(crate) read: T,
    pub(crate) outcome: Outcome,
    pub(crate) span: Span,
}

impl<T: Send + 'static> Calls<T> {
    pub(crate) fn new(tracer: Tracer, work: &'static str) -> Self {
        Self {
            rows: HashSet::new(),
            running: JoinSet::new(),
            tracer,
            work,
        }
    }

    /// How many further calls can start.
    pub(crate) fn room(&self) -> usize {
        CALLS_MAX.saturating_sub(self.rows.len())
    }

    /// Whether there is room for a call, and the row has none.
    pub(crate) fn admits(&self, row: i64) -> bool {
        self.room() > 0 && !self.rows.contains(&row)
    }

    /// `trace` is the row's [`stored_trace`].
    pub(crate) fn start(
        &mut self,
        row: i64,
        read: T,
        trace: &str,
        call: impl Future<Output = Outcome> + Send + 'static,
    ) {
        let (traceparent, sw8) = trace.split_once(' ').unwrap_or((trace, ""));
        let parent = SpanContext::with_sw8(SpanContext::from_traceparent(traceparent), Some(sw8));
        let span = self.tracer.accept(parent, SpanKind::Internal);
        span.set_name(self.work);

        let call = span.clone().scope(async {
            let outcome = timeout(CALL_TIMEOUT, call).await;
            outcome.unwrap_or_else(|_| Err("no answer in time".to_owned()))
        });
        self.rows.insert(row);

        let finished = async move {
            Finished {
                row,
                read,
                outcome: call.await,
                span,
            }
        };
        self.running.spawn(finished.boxed());
    }

    /// Waits briefly for the first result, and returns all that there are.
    pub(crate) async fn results(&mut self) -> Vec<Finished<T>> {
        let first = timeout(RESULT_WAIT, self.running.join_next()).await;
        let others = std::iter::from_fn(|| self.running.try_join_next());
        let results: Vec<_> = first
            .ok()
            .flatten()
            .into_iter()
            .chain(others)
            .flatten()
            .collect();
        for Finished { row, .. } in &results {
            self.rows.remove(row);
        }
        results
    }

    /// The progress of a job that has got no result.
    pub(crate) fn progress(&self) -> Progress {
        match self.running.is_empty() {
            true => Progress::Idle,
            false => Progress::More,
        }
    }
}

/// Makes a call. Its span has only the host, because the path of a webhook is often its password.
///
/// Any status that `is_result` does not accept counts as a failure in traces and alerts: a refused key
/// stops the business as surely as a broken server does.
pub(crate) async fn send(
    client: WebClient,
    mut request: Request<Bytes>,
    is_result: fn(u16) -> bool,
) -> Outcome {
    let host = request
        .uri()
        .authority()
        .map(ToString::to_string)
        .unwrap_or_default();

    let call = Operation::start(Kind::Call, &host, "");
    if let Some(span) = call.as_ref().and_then(Operation::span) {
        span.set_name("POST");
        span.set("server.address", Attribute::Text(&host));
        for (name, text) in span.call_headers(&host) {
            if let Ok(value) = text.try_into() {
                request.headers_mut().insert(name, value);
            }
        }
    }

    let outcome = client.head_of(request).await;
    if let Some(call) = call {
        let status = outcome.as_ref().map(Response::status);
        call.finish(match &status {
            Ok(status) => (!is_result(status.as_u16())).then_some(status.as_str()),
            Err(_) => Some("UNREACHABLE"),
        });
    }
    outcome
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use axum::{Router, routing::post};
    use catena_telemetry::trace::{Recorder, Sampling};
    use http::StatusCode;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_that_hangs_delays_only_its_own_row() {
        let mut calls = Calls::new(Tracer::default(), "test");
        calls.start(1, (), "", pending());

        for row in 2..5 {
            calls.start(row, (), "", ready(Ok(Response::new(()))));
            let results = calls.results().await;
            assert!(
                matches!(results[..], [Finished { row: ended, outcome: Ok(_), .. }] if ended == row)
            );
            assert!(calls.admits(row) && !calls.admits(1));
        }

        tokio::time::sleep(CALL_TIMEOUT).await;
        assert!(matches!(
            calls.results().await[..],
            [Finished {
                row: 1,
                outcome: Err(_),
                ..
            }]
        ));
        assert_eq!(calls.progress(), Progress::Idle);
    }

    #[tokio::test]
    async fn refused_key_counts_as_a_failure_but_a_declined_card_does_not() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let answer = async |status: String| status.parse::<StatusCode>().unwrap();
        tokio::spawn(axum::serve(listener, Router::new().route("/", post(answer))).into_future());

        let recorder = Recorder::new(Sampling::default());
        recorder.start_figures();
        let client = WebClient::new(&url.parse().unwrap()).unwrap();
        for (status, errors) in [("200", 0), ("402", 0), ("401", 1), ("500", 1)] {
            let request = Request::post(&url).body(status.into()).unwrap();
            let call = send(client.clone(), request, |status| {
                matches!(status, 200 | 402)
            });
            let span = recorder.tracer("payment").accept(None, SpanKind::Internal);
            span.scope(call).await.unwrap();

            let calls = recorder
                .take_figures()
                .into_iter()
                .filter(|figures| figures.kind == Kind::Call);
            assert_eq!(
                calls.map(|figures| figures.errors).sum::<u32>(),
                errors,
                "{status}"
            );
        }
    }
}
