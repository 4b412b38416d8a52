//! gRPC's health checking protocol: reports the readiness of the process to gRPC clients.
//!
//! All services of a process have the same status. For a service that the process does not have,
//! `Check` returns the error NOT_FOUND, and `Watch` the status SERVICE_UNKNOWN on a stream that stays
//! open, as the protocol requires.

use std::sync::Arc;

use catena_api::etcd::health::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus,
    health_server::Health as HealthApi,
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::lifecycle::{Checks, DRAINING, Health};

/// The handlers of `grpc.health.v1.Health`.
#[derive(Clone, Debug)]
pub struct HealthService {
    health: Health,
    services: Arc<[&'static str]>,
}

impl HealthService {
    /// Reports the status of `health` for these services, and for the process, which has an empty
    /// name.
    pub fn new(health: Health, services: &'static [&'static str]) -> Self {
        Self::with_services(health, services.to_vec())
    }

    /// Like [`new`](Self::new), for a list that is only known when the program runs.
    pub fn with_services(health: Health, services: Vec<&'static str>) -> Self {
        Self {
            health,
            services: services.into(),
        }
    }

    fn has(&self, service: &str) -> bool {
        service.is_empty() || self.services.contains(&service)
    }
}

#[tonic::async_trait]
impl HealthApi for HealthService {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match self.has(&request.get_ref().service) {
            true => Ok(Response::new(response(status(
                &self.health.subscribe().borrow(),
            )))),
            false => Err(Status::not_found("unknown service")),
        }
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let is_known = self.has(&request.get_ref().service);
        let status = move |checks: &Checks| match is_known {
            true => status(checks),
            false => ServingStatus::ServiceUnknown,
        };
        let changes = stream::unfold((self.health.subscribe(), None), move |(checks, last)| {
            next_status(checks, last, status)
        });
        let responses = changes.map(|status| Ok(response(status)));
        Ok(Response::new(responses.boxed()))
    }
}

/// The subscription of a stream, and the status that was sent last.
type WatchState = (watch::Receiver<Checks>, Option<ServingStatus>);

/// Waits until the status differs from the last one. Returns `None` if the process is stopping,
/// because an open stream would delay the shutdown.
async fn next_status(
    mut checks: watch::Receiver<Checks>,
    last: Option<ServingStatus>,
    status: impl Fn(&Checks) -> ServingStatus,
) -> Option<(ServingStatus, WatchState)> {
    loop {
        let (now, is_draining) = {
            let checks = checks.borrow_and_update();
            (status(&checks), checks.contains_key(DRAINING))
        };
        if last != Some(now) {
            return Some((now, (checks, Some(now))));
        }
        if is_draining {
            return None;
        }
        checks.changed().await.ok()?;
    }
}

fn status(checks: &Checks) -> ServingStatus {
    match checks.values().all(Option::is_none) {
        true => ServingStatus::Serving,
        false => ServingStatus::NotServing,
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status.into(),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn watch_reports_changes_and_unknown_services_until_the_process_stops() {
        let health = Health::new();
        let service = HealthService::new(health.clone(), &["example.UserService"]);
        let request = |service: &str| {
            let service = service.to_owned();
            Request::new(HealthCheckRequest { service })
        };
        let watch = async |name| service.watch(request(name)).await.unwrap().into_inner();
        let mut known = watch("example.UserService").await;

        let mut unknown = watch("blah").await;
        let next = |stream: &mut BoxStream<'static, Result<HealthCheckResponse, Status>>| {
            let next = stream.next().now_or_never()?;
            Some(next.map(|response| response.unwrap().status()))
        };
        assert_eq!(next(&mut known), Some(Some(ServingStatus::Serving)));
        assert_eq!(
            next(&mut unknown),
            Some(Some(ServingStatus::ServiceUnknown))
        );

        health.set("database", Err("no answer".to_owned()));
        assert_eq!(next(&mut known), Some(Some(ServingStatus::NotServing)));
        assert_eq!([next(&mut known), next(&mut unknown)], [None, None]);

        let checked = service.check(request("")).await.unwrap().into_inner();
        assert_eq!(checked.status(), ServingStatus::NotServing);

        let error = service.check(request("blah")).await.unwrap_err();
        assert_eq!(error.code(), Code::NotFound);
        health.set(DRAINING, Err("the process is stopping".to_owned()));
        assert_eq!(
            [next(&mut known), next(&mut unknown)],
            [Some(None), Some(None)]
        );
    }
}
