//! Calls to a service in the same process, without encoding and routing.
//!
//! The calling request has passed the [chain](crate::chain) already, and its log line covers the
//! call. The call has its own span, metrics and deadline, and a panic in it becomes an error.

use std::{future::Future, pin::pin, sync::Arc, time::Instant};

use catena_telemetry::trace::{Kind, Operation, Span, SpanKind, Tracer};
use tonic::{Response, Status};

use crate::{
    deadline::{self, Deadline},
    error::{Result, table::http_from_grpc},
    observe::{RequestMetrics, RequestObserver, span::describe},
    outbound::Outbound,
    recover,
    request::RequestContext,
};

/// Runs calls within the process. Cloning is cheap.
#[derive(Clone)]
pub struct LocalCalls {
    metrics: Arc<RequestMetrics>,
    outbound: Outbound,
    /// The tracer of the called service.
    tracer: Tracer,
}

impl LocalCalls {
    /// Calls are counted in `metrics`, and have the time limit of `outbound`.
    pub fn new(metrics: Arc<RequestMetrics>, outbound: Outbound) -> Self {
        Self {
            metrics,
            outbound,
            tracer: Tracer::default(),
        }
    }

    /// Replaces the time limit.
    #[doc(hidden)]
    #[must_use]
    pub fn with_outbound(mut self, outbound: Outbound) -> Self {
        self.outbound = outbound;
        self
    }

    /// Sets the tracer of the called service.
    #[doc(hidden)]
    #[must_use]
    pub fn with_tracer(mut self, tracer: Tracer) -> Self {
        self.tracer = tracer;
        self
    }

    /// Begins the caller's span, and the span of the called service.
    fn start_spans(&self, method: &'static str) -> (Option<Operation<'_>>, Span) {
        let callee = self.tracer.origin();
        let call = Operation::start(Kind::Call, callee.service(), callee.instance());
        let parent = match call.as_ref().and_then(Operation::span) {
            Some(span) => {
                describe(span, "", method);
                Some(span.as_parent(callee.service()))
            }
            None => Span::current().map(|span| span.context().clone()),
        };
        let parent = parent.filter(|parent| parent.trace != 0);
        (call, self.tracer.accept(parent, SpanKind::Server))
    }

    /// Runs `work` as a call to `method`, which is the gRPC name: `example.UserService/GetUser`.
    pub async fn call<T>(
        &self,
        method: &'static str,
        work: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<Response<T>, Status> {
        let limit = deadline::outbound_timeout(self.outbound.limit())?;
        let deadline = Deadline::after(Instant::now(), limit);
        let (call, span) = self.start_spans(method);
        let context = RequestContext::for_local_call(method, span);
        let observer = RequestObserver::start(context.clone(), self.metrics.clone(), None);

        let work = pin!(work);
        let work = pin!(context.scope(async {
            let result = match deadline {
                Some(deadline) => deadline.enforce(work).await,
                // The call has no limit.
                None => Ok(work.await),
            };
            let result = result.map_err(Status::from).flatten();
            observer.finish_local(result.as_ref().err());
            result
        }));

        let result = recover::catch(work).await.map_err(Status::from).flatten();
        if let Some(call) = call {
            let has_failed = result
                .as_ref()
                .is_err_and(|it| http_from_grpc(it.code()) >= 500);
            call.finish(has_failed.then_some("CALL_FAILED"));
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use catena_telemetry::metrics::Registry;
    use http::Request;
    use tokio::time::sleep;

    use std::time::Duration;

    use super::*;
    use crate::Language;
    use crate::error::{Error, reasons};
    use crate::outbound::UNARY_LIMIT;

    const METHOD: &str = "example.UserService/GetUser";

    /// A metrics registry, and calls that are counted in it.
    fn calls() -> (Registry, LocalCalls) {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        (registry, LocalCalls::new(metrics, Outbound::default()))
    }

    /// Asserts that one call has ended with this status, and none is in progress.
    fn assert_counted(registry: &Registry, status: u16) {
        let text = registry.render().unwrap();
        let count = format!(
            "catena_requests_total{{method=\"POST\",protocol=\"grpc\",route=\"{METHOD}\",status=\"{status}\"}} 1"
        );
        for line in [&*count, "catena_requests_in_flight{protocol=\"grpc\"} 0"] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }

    /// A request in English.
    fn caller() -> Arc<RequestContext> {
        let request = Request::builder().header("accept-language", "zh");
        RequestContext::new(&request.body(()).unwrap())
    }

    #[tokio::test]
    async fn a_call_is_a_child_span_of_its_caller() {
        let (registry, calls) = calls();
        let caller = caller();
        let work = async {
            let context = RequestContext::current().unwrap();
            Ok(Response::new((context, Language::current())))
        };
        let answer = caller.clone().scope(calls.call(METHOD, work)).await;
        let (context, language) = answer.unwrap().into_inner();
        assert_eq!(context.trace().id(), caller.trace().id());
        assert_eq!(context.trace().parent_id(), Some(caller.trace().span_id()));
        assert_ne!(context.trace().span_id(), caller.trace().span_id());
        assert_eq!(language, Language::Chinese);
        assert_counted(&registry, 200);
    }

    #[tokio::test]
    async fn errors_are_returned_unchanged() {
        let (registry, calls) = calls();
        let error = Error::new(404, "USER_NOT_FOUND", "no").with_source("the cause");
        let work = async { Err::<Response<()>, _>(error.clone().into()) };
        let ended = Error::from(calls.call(METHOD, work).await.unwrap_err());
        assert_eq!(ended, error);
        assert_eq!(ended.causes().unwrap(), "the cause");
        assert_counted(&registry, 404);
    }

    #[tokio::test]
    async fn a_panic_only_fails_the_call() {
        let (registry, calls) = calls();
        async fn panics() -> Result<Response<()>, Status> {
            panic!("a handler's secret")
        }
        let ended = Error::from(calls.call(METHOD, panics()).await.unwrap_err());
        assert_eq!((ended.code(), ended.reason()), (500, "INTERNAL"));
        assert!(!ended.message().contains("secret"));
        assert_counted(&registry, 500);
        let text = registry.render().unwrap();
        assert!(text.contains("catena_request_panics_total 1\n"), "{text}");
    }

    #[tokio::test]
    async fn a_call_ends_before_its_caller_does() {
        let (registry, calls) = calls();
        let outer = Deadline::after(Instant::now(), Duration::from_millis(100)).unwrap();
        let work = async {
            assert!(Deadline::current().unwrap() < outer);
            sleep(UNARY_LIMIT).await;
            Ok(Response::new(()))
        };
        let ended = outer.enforce(calls.call(METHOD, work)).await;
        let ended = Error::from(ended.expect("the call was earlier").unwrap_err());
        assert!(ended.is(&reasons::DEADLINE_EXCEEDED));
        assert_counted(&registry, 504);
    }

    #[tokio::test]
    async fn a_call_with_a_stale_answer_marks_its_caller() {
        let (_registry, calls) = calls();
        let caller = caller();
        let work = async {
            RequestContext::current().unwrap().set_stale();
            Ok(Response::new(()))
        };
        let answer = caller.clone().scope(calls.call(METHOD, work)).await;
        answer.unwrap();
        assert!(caller.is_stale());
    }

    #[tokio::test]
    async fn a_cancelled_call_is_counted() {
        let (registry, calls) = calls();
        let work = std::future::pending::<Result<Response<()>, Status>>();
        let left = tokio::time::timeout(Duration::from_millis(10), calls.call(METHOD, work));
        assert!(left.await.is_err());
        assert_counted(&registry, 499);
    }
}
