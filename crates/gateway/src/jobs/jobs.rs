//! [`Jobs`]: accepts requests as jobs, and starts the task that runs them.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    response::{IntoResponse, Response},
};
use catena_app::{
    App, Identity,
    auth::{Authenticator, SavedIdentity},
};
use catena_middleware::{
    Success,
    admit::body,
    chain::RouteRules,
    error::{Error, Reason, Result},
    protocol::Protocol,
};
use catena_transcode::accepts_events;
use catena_util::task::spawn;
use http::{HeaderValue, Method, Request, header};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    executor::{Executor, JobHandler},
    prefer::{RESPOND_ASYNC, prefers_async},
    request::{JobRequest, can_store},
    runner::Runner,
    status::{JobStatus, read_job},
    store::{JobStore, job_name},
};
use crate::{endpoints::READ_JOB, routing::Routing};

/// The largest request body. The store accepts requests of up to 1.5 MiB.
const BODY_BYTES_MAX: usize = 1 << 20;

/// An example of a job's path, to check whether a configured route matches it.
const ANY_JOB: &str = "/jobs/0";

/// The header that confirms a preference.
const PREFERENCE_APPLIED: &str = "preference-applied";

/// The request is too large to be stored.
static JOB_TOO_LARGE: Reason = Reason::new(
    413,
    "JOB_TOO_LARGE",
    "后台执行的请求体不能超过 1 MiB；更大的请求请不要使用 `Prefer: respond-async`",
    "the body of a request with `Prefer: respond-async` can have at most 1 MiB: \
     send a larger one without this header",
);

/// The store has no space for another job.
pub(super) static TOO_MANY_JOBS: Reason = Reason::new(
    503,
    "TOO_MANY_JOBS",
    "后台任务过多，请稍后重试",
    "there are too many jobs: try again later",
);

/// The user has as many jobs as one user can have.
pub(super) static TOO_MANY_JOBS_OF_USER: Reason = Reason::new(
    429,
    "TOO_MANY_JOBS_OF_USER",
    "每个用户最多可有 50 个未完成的后台任务和 1000 个保存的响应，请稍后重试",
    "a user can have up to 50 unfinished jobs and 1000 stored responses: try again later",
);

/// The jobs of a namespace. Clones share the state.
#[derive(Clone)]
pub(crate) struct Jobs(Arc<Inner>);

struct Inner {
    store: Arc<JobStore>,
    authenticator: Option<Authenticator>,
    routing: Routing,
    /// Cancelled when the gateway has its routes and policies.
    is_configured: CancellationToken,
}

impl Jobs {
    pub(crate) fn new(app: &App, routing: Routing) -> Self {
        Self(Arc::new(Inner {
            store: Arc::new(JobStore::new(app.kv(), app.namespace())),
            authenticator: app.authenticator(),
            routing,
            is_configured: CancellationToken::new(),
        }))
    }

    /// Lets this gateway run jobs. Without its routes, it would store 404 as their responses.
    pub(crate) fn enable(&self) {
        self.0.is_configured.cancel();
    }

    /// The route with which clients read the state of a job.
    pub(crate) fn router(&self) -> Router {
        Router::new()
            .route(READ_JOB.path, READ_JOB.to(read_job))
            .with_state(self.clone())
    }

    /// Runs the jobs of the namespace, together with the other gateways, from [`enable`](Self::enable) until the gateway closes.
    pub(crate) fn start(&self, app: &App, handler: Arc<dyn JobHandler>) {
        let executor = Executor {
            handler,
            authenticator: self.0.authenticator.clone(),
            tracer: app.tracer("gateway"),
        };
        let runner = Runner::new(self.0.store.clone(), executor);

        let (is_configured, closing) = (self.0.is_configured.clone(), app.closing());
        let task = AbortOnDropHandle::new(spawn(async move {
            if closing
                .run_until_cancelled(is_configured.cancelled())
                .await
                .is_some()
            {
                runner.run(closing).await;
            }
        }));

        app.on_stop(async {
            if let Err(error) = task.await {
                tracing::error!(%error, "the task that runs jobs has failed");
            }
        });
    }

    /// Whether a request becomes a job, if its policy permits that. Servers may ignore the
    /// preference.
    pub(crate) fn accepts(&self, request: &Request<Body>) -> bool {
        let headers = request.headers();
        let is_write = matches!(
            *request.method(),
            Method::POST | Method::PUT | Method::PATCH | Method::DELETE
        );

        let has_configured_route = request.extensions().get::<RouteRules>().is_some();
        // Without `--auth`, the header `Authorization` is a credential for the service. The gateway must
        // not store it, and cannot sign a new one.
        let has_token_of_service = has_configured_route
            && self.0.authenticator.is_none()
            && headers.contains_key(header::AUTHORIZATION);
        is_write
            && prefers_async(headers)
            && Protocol::of(request) == Protocol::Http
            && !accepts_events(headers)
            && !has_token_of_service
            && can_store(headers, has_configured_route)
            && self.creator(request.extensions()).is_ok()
            // Otherwise, another service would get the request for the state of the job.
            && !self.0.routing.has_route(ANY_JOB, request)
    }

    /// Who creates a job; `None` without authentication. With authentication, requests for public
    /// paths cannot become jobs, because nobody could read their responses.
    fn creator(&self, extensions: &http::Extensions) -> Result<Option<SavedIdentity>, NoCreator> {
        let Some(authenticator) = &self.0.authenticator else {
            return Ok(None);
        };
        let identity = extensions.get::<Identity>().ok_or(NoCreator)?;
        authenticator.save(identity).ok_or(NoCreator).map(Some)
    }

    /// Stores a request as a job, and responds with 202.
    pub(crate) async fn accept(&self, request: Request<Body>) -> Response {
        let accepted = self.add(request).await;
        accepted.unwrap_or_else(IntoResponse::into_response)
    }

    async fn add(&self, request: Request<Body>) -> Result<Response> {
        let (head, body) = request.into_parts();
        let creator = self.creator(&head.extensions);
        let creator = creator.map_err(|NoCreator| Error::internal("the job has no creator"))?;
        let body = body::read(body).await?;
        if body.len() > BODY_BYTES_MAX {
            return Err(Error::of(&JOB_TOO_LARGE));
        }

        let id = format!("{:032x}", rand::random::<u128>());
        let job = JobRequest::new(&id, &head, creator, body);
        let name = job_name(&job.head.user, &id);
        self.0.store.add(&name, &job).await?;

        let location = format!("/jobs/{id}");
        let mut response = Success::accepted(location, JobStatus::queued(id)).into_response();
        let applied = HeaderValue::from_static(RESPOND_ASYNC);
        response.headers_mut().insert(PREFERENCE_APPLIED, applied);
        Ok(response)
    }

    pub(super) fn store(&self) -> &JobStore {
        &self.0.store
    }
}

/// The gateway cannot run a request in the name of its sender.
#[derive(Debug)]
struct NoCreator;
