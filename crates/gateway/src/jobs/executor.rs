//! [`Executor`]: runs the request of a job.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use catena_app::{
    Identity,
    auth::{AUTH_NOT_READY, Authenticator, SavedIdentity, TOKEN_MISSING},
};
use catena_middleware::{
    RequestContext,
    error::{Error, Result, reasons},
    protocol::Repeatable,
    recover,
};
use http::{HeaderValue, Request};
use tokio::time::{sleep, timeout};

use super::{request::JobRequest, response::JobResponse};
use crate::idempotency::JobLease;

/// How long a job can run, including the time in which it waits because of overload.
const RUN_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The pause between two attempts to restore the identity of a creator.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The steps of the gateway that a stored request still has to pass.
#[tonic::async_trait]
pub(crate) trait JobHandler: Send + Sync {
    async fn run_job(&self, request: Request<Body>, has_configured_route: bool)
    -> Result<Response>;
}

/// Runs the requests of jobs.
pub(super) struct Executor {
    pub(super) handler: Arc<dyn JobHandler>,
    pub(super) authenticator: Option<Authenticator>,
    pub(super) tracer: catena_telemetry::trace::Tracer,
}

impl Executor {
    /// Runs a request, and returns its response. Errors are responses too.
    pub(super) async fn execute(&self, job: &JobRequest, lease: JobLease) -> JobResponse {
        match timeout(RUN_TIMEOUT, self.respond(job, lease)).await {
            Ok(response) => response,
            Err(_late) => {
                let error = Error::of(&reasons::DEADLINE_EXCEEDED);
                JobResponse::read(error.into_response()).await
            }
        }
    }

    async fn respond(&self, job: &JobRequest, lease: JobLease) -> JobResponse {
        let request = match job.to_http() {
            Ok(request) => request,
            Err(error) => return JobResponse::read(error.into_response()).await,
        };
        let context = RequestContext::with_tracer(&request, &self.tracer);

        let work = async {
            match recover::catch(self.call(job, lease, request)).await {
                Ok(Ok(response)) => response,
                Ok(Err(error)) | Err(error) => JobResponse::read(error.into_response()).await,
            }
        };
        let response = context.clone().scope(work).await;

        // The middleware neither describes the span of a job nor writes its log line.
        context.span().set_name(&format!(
            "job {} {}",
            context.method(),
            context.route_name()
        ));
        if response.head.status >= 500 {
            context.span().fail(&response.head.status.to_string());
        }

        if response.head.status >= 500
            && let Some(error) = context.error()
        {
            tracing::warn!(
                job = job.head.id.as_str(),
                trace_id = %context.trace().id(),
                reason = error.reason.as_str(),
                cause = error.causes.as_deref(),
                "the request of a job has failed"
            );
        }
        response
    }

    /// Calls the handler in the name of the job's creator.
    async fn call(
        &self,
        job: &JobRequest,
        lease: JobLease,
        mut request: Request<Body>,
    ) -> Result<JobResponse> {
        request.extensions_mut().insert(lease);
        // A job runs at least once, and its client cannot repeat a request that was lost.
        request.extensions_mut().insert(Repeatable);
        if let Some(authenticator) = &self.authenticator {
            // A gateway without authentication can have accepted the job.
            let creator = job.head.creator.as_ref();
            let creator = creator.ok_or_else(|| Error::of(&TOKEN_MISSING))?;
            let (identity, authorization) = restore(authenticator, creator).await?;
            request.extensions_mut().insert(identity);
            if let Some(context) = RequestContext::current() {
                context.set_authorization(authorization);
            }
        }
        let response = self.handler.run_job(request, job.has_configured_route());
        Ok(JobResponse::read(response.await?).await)
    }
}

/// Restores the identity of a job's creator. Waits until this gateway has the settings for tokens,
/// and until the store responds.
async fn restore(
    authenticator: &Authenticator,
    creator: &SavedIdentity,
) -> Result<(Identity, HeaderValue)> {
    loop {
        let restored = authenticator.restore(creator, RUN_TIMEOUT).await;
        let can_retry = restored
            .as_ref()
            .is_err_and(|error| error.is(&AUTH_NOT_READY) || error.is(&reasons::UNAVAILABLE));
        if !can_retry {
            return restored;
        }
        sleep(RETRY_PAUSE).await;
    }
}
