//! [`HealthCheck`]: asks the program whether it can take requests.
//!
//! HTTP and gRPC checks use the clients of the registry, so they connect exactly as callers do.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use axum::{
    body::Body,
    http::{Request, uri::PathAndQuery},
};
use catena_registry::{
    Change, Endpoint, Instance, Registration, Scheme, ServiceName, Status,
    channel::{self, ChannelOptions, HttpClient, TlsOptions},
    health::{accepts_connection, check_once, unsampled_headers},
};
use futures_util::{Stream, StreamExt, stream};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

/// The number of consecutive failures after which the instance is down. One slow response must not
/// remove it.
const FAILURES_MAX: u32 = 2;

/// The time limit of a check, unless the interval is longer.
const TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// The longest interval before the first success, so that a new instance gets requests soon.
const STARTING_INTERVAL: Duration = Duration::from_millis(250);

/// How long a worker must run before it is up, so that one that fails at its start never is.
const WORKER_START_TIME: Duration = Duration::from_secs(1);

/// How the program is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// It accepts a connection.
    Tcp,
    /// It answers a GET request for this path with a status from 200 to 399.
    Http(PathAndQuery),
    /// It answers `grpc.health.v1.Health/Check` with `SERVING`, or does not offer this method.
    Grpc,
}

impl Method {
    /// Parses `--health`, for a program with this protocol.
    pub(super) fn parse(text: &str, scheme: Scheme) -> Result<Self> {
        match text.to_ascii_lowercase().as_str() {
            "tcp" => Ok(Self::Tcp),
            "grpc" if scheme.is_grpc() => Ok(Self::Grpc),
            "grpc" => bail!("this check needs a --url with grpc:// or grpcs://"),
            _ => {
                let path = text.parse().ok().filter(|_| text.starts_with('/'));
                let path = path.context("expected tcp, grpc, or a path such as /healthz")?;
                ensure!(
                    !scheme.is_grpc(),
                    "this check needs a --url with http:// or https://"
                );
                Ok(Self::Http(path))
            }
        }
    }

    /// The default, which needs neither a path nor a certificate.
    pub(super) fn default_for(scheme: Scheme) -> Self {
        match scheme {
            Scheme::Grpc => Self::Grpc,
            Scheme::Http | Scheme::Https | Scheme::Grpcs => Self::Tcp,
        }
    }
}

/// The health check of a program.
#[derive(Debug)]
pub(crate) struct HealthCheck {
    /// `None` for a worker, which is healthy while it runs.
    pub(super) target: Option<(Endpoint, Method)>,
    pub(super) interval: Duration,
    pub(super) tls: TlsOptions,
    /// Callers cannot reach a program whose sidecar has no valid certificate.
    pub(super) certificate: Option<watch::Receiver<Result<(), String>>>,
}

impl HealthCheck {
    /// Checks the program, and writes its status to the registration. `observe` then gets the result of each
    /// check. Never returns.
    pub(crate) async fn report_to(
        &self,
        registration: &Registration,
        mut observe: impl FnMut(&Result<()>),
    ) -> Infallible {
        if self.target.is_none() {
            sleep(WORKER_START_TIME).await;
        }

        let service = registration.instance().service;
        let (mut status, mut failures, mut logged) = (Status::Starting, 0_u32, String::new());
        loop {
            let before = status;
            let checked = self.check(&service).await;
            match &checked {
                Ok(()) => {
                    (status, failures) = (Status::Up, 0);
                    logged.clear();
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    let reason = format!("{error:#}");
                    if failures >= FAILURES_MAX && reason != logged {
                        status = report_unhealthy(&service, status, &reason);
                        logged = reason;
                    }
                }
            }

            if status != before {
                set_status(registration, status).await;
            }
            observe(&checked);

            sleep(match status {
                Status::Starting => self.interval.min(STARTING_INTERVAL),
                Status::Up | Status::Down | Status::Draining => self.interval,
            })
            .await;
        }
    }

    async fn check(&self, service: &ServiceName) -> Result<()> {
        if let Some(certificate) = &self.certificate {
            certificate.borrow().clone().map_err(anyhow::Error::msg)?;
        }
        let Some((endpoint, method)) = &self.target else {
            return Ok(());
        };
        let check = async {
            match method {
                Method::Tcp => connect(endpoint).await,
                Method::Http(path) => self.get(service, endpoint, path).await,
                Method::Grpc => self.ask_grpc(endpoint).await,
            }
        };
        let limit = self.time_limit();
        let checked = timeout(limit, check).await;
        checked.map_err(|_elapsed| anyhow!("no response within {limit:?}"))?
    }

    fn time_limit(&self) -> Duration {
        self.interval.max(TIMEOUT_MIN)
    }

    async fn get(
        &self,
        service: &ServiceName,
        endpoint: &Endpoint,
        path: &PathAndQuery,
    ) -> Result<()> {
        let instances = only_instance(service, endpoint);
        let client = HttpClient::new(service.clone(), instances, None, self.client_options());
        let mut request = Request::get(path.as_str()).body(Body::empty())?;
        request.headers_mut().extend(unsampled_headers());
        let response = client.send(request).await;
        let status = response.map_err(|error| cause(&error))?.status();
        ensure!(
            status.is_success() || status.is_redirection(),
            "GET {path} returned {status}"
        );
        Ok(())
    }

    async fn ask_grpc(&self, endpoint: &Endpoint) -> Result<()> {
        let tls = Some(self.tls.clone());
        Ok(check_once(endpoint, tls, self.time_limit()).await?)
    }

    fn client_options(&self) -> ChannelOptions {
        ChannelOptions {
            health: None,
            timeout: None,
            tls: Some(self.tls.clone()),
            connect_timeout: self.time_limit(),
            ..ChannelOptions::default()
        }
    }
}

async fn connect(endpoint: &Endpoint) -> Result<()> {
    let connected = accepts_connection(endpoint).await;
    connected.with_context(|| format!("cannot connect to {}", endpoint.address()))?;
    Ok(())
}

/// The result of a discovery that finds only the program. Each check has a new client, so that
/// earlier failures do not delay or prevent it.
fn only_instance(
    service: &ServiceName,
    endpoint: &Endpoint,
) -> impl Stream<Item = Change> + Send + use<> {
    let instance = Instance::new(service.clone(), "local", vec![endpoint.clone()]);
    stream::iter([Change::fixed([instance])]).chain(stream::pending())
}

/// Why a call has failed, without the remarks about load balancing.
fn cause(error: &channel::Error) -> anyhow::Error {
    match error {
        channel::Error::NoInstance {
            last: Some(last), ..
        } => cause(last),
        channel::Error::Unreachable {
            address, reason, ..
        } => anyhow!("cannot connect to {address}: {reason}"),
        other => anyhow!("{other}"),
    }
}

/// Logs why the program is not healthy. Returns its new status.
fn report_unhealthy(service: &ServiceName, status: Status, reason: &str) -> Status {
    if status == Status::Starting {
        tracing::info!(reason, "waiting for the program to become healthy");
        return status;
    }
    tracing::warn!(%service, reason, "the program is unhealthy, and gets no requests");
    Status::Down
}

async fn set_status(registration: &Registration, status: Status) {
    let updated = registration.update(|instance| {
        instance.status = status;
        instance.metadata.remove(Instance::RESTARTING_LABEL);
    });
    if let Err(error) = updated.await {
        tracing::warn!(%error, "the new status is written when the store answers again");
    }
    if status == Status::Up {
        tracing::info!("the program is healthy");
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_util::task::AbortOnDropHandle;
    use tonic::service::Routes;

    use super::*;

    /// Serves routes, and checks them once.
    async fn check(routes: axum::Router, scheme: Scheme, method: &str) -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = Endpoint::at(scheme, &listener.local_addr()?.to_string())?;
        let check = HealthCheck {
            target: Some((endpoint, Method::parse(method, scheme)?)),
            interval: Duration::from_secs(60),
            tls: TlsOptions::default(),
            certificate: None,
        };
        let serving = axum::serve(listener, routes).into_future();
        let _server = AbortOnDropHandle::new(catena_util::task::spawn(serving));
        check.check(&ServiceName::new("shop")?).await
    }

    #[tokio::test]
    async fn misspelt_path_is_not_healthy() {
        let routes = axum::Router::new().route("/Up", axum::routing::get(async || ""));
        check(routes.clone(), Scheme::Http, "/Up").await.unwrap();
        let error = check(routes, Scheme::Http, "/up").await.unwrap_err();
        assert_eq!(error.to_string(), "GET /up returned 404 Not Found");
    }

    #[tokio::test]
    async fn grpc_server_is_healthy_unless_it_reports_otherwise() {
        let without_health = Routes::default().into_axum_router();
        check(without_health, Scheme::Grpc, "grpc").await.unwrap();
        let (reporter, health) = tonic_health::server::health_reporter();
        let routes = Routes::new(health).into_axum_router();
        check(routes.clone(), Scheme::Grpc, "grpc").await.unwrap();
        let not_serving = tonic_health::ServingStatus::NotServing;
        reporter.set_service_status("", not_serving).await;
        let error = check(routes, Scheme::Grpc, "grpc").await.unwrap_err();
        assert!(error.to_string().ends_with("NOT_SERVING"), "{error}");
    }
}
