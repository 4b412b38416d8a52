//! [`RegionCheck`]: checks that this gateway can serve the routes with a single writer in its region.

use std::time::Duration;

use catena_app::{
    App,
    module::global_store::{local_status, problems_prefix},
};
use catena_client::{pb::PutRequest, request};
use catena_registry::{Discovery, Instance};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::Routing;

const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// A problem is stored with a lease of this length, and stored again after half of it.
const PROBLEM_TTL: Duration = Duration::from_secs(10);

pub(super) struct RegionCheck {
    pub(super) app: App,
    pub(super) routing: Routing,
    /// The value of `--gateway-region`.
    pub(super) region: String,
}

impl RegionCheck {
    /// Runs until the process stops.
    pub(super) async fn run(self) {
        let (mut last, mut stored_at) = (None, Instant::now());
        loop {
            let problem = match self.routing.single_writer.is_verified() {
                true => self.missing_service().await,
                false => self.verify().await,
            };

            if let Some(text) = &problem
                && (problem != last || stored_at.elapsed() > PROBLEM_TTL / 2)
            {
                if problem != last {
                    tracing::warn!("{text}");
                }
                if let Err(error) = self.store(text).await {
                    tracing::debug!(%error, "cannot report a problem to the region service");
                }
                stored_at = Instant::now();
            }
            last = problem;
            sleep(CHECK_PAUSE).await;
        }
    }

    /// Compares the region with that of the store. With the writer's name, a gateway in another region
    /// would be a second writer.
    async fn verify(&self) -> Option<String> {
        let own = &self.region;
        match local_status(&*self.app.kv(), self.app.namespace()).await {
            Ok(status) => match status.as_ref().and_then(|it| it["region"].as_str()) {
                Some(region) if region == own => {}
                Some(region) => {
                    return Some(format!(
                        "a gateway on the store of {region} has --gateway-region {own}, so it does not serve routes with a single writer"
                    ));
                }
                None => {
                    let is_writer = self.routing.single_writer.is_local();
                    return is_writer.then(|| format!(
                        "a gateway of {own} does not serve routes with a single writer until the region service runs on its store"
                    ));
                }
            },
            // Roles that 0.3.0 has granted lack this right, and must keep working.
            Err(error) if error.code() == Code::PermissionDenied => tracing::warn!(
                "cannot compare --gateway-region with the store's region: run `catena ctl grant gateway` again"
            ),
            Err(_) => return None,
        }

        self.routing.single_writer.set_verified();
        None
    }

    async fn missing_service(&self) -> Option<String> {
        if !self.routing.single_writer.is_local() {
            return None;
        }
        for service in self.routing.single_writer_services() {
            let found = self.app.registry().instances(&service).await;
            if found.is_ok_and(|it| !it.instances.iter().any(|it| Instance::is_callable(it))) {
                return Some(format!(
                    "the writer has no instance of {service}, which a route with a single writer needs"
                ));
            }
        }
        None
    }

    /// The text is part of the key, so that gateways with the same problem share it.
    async fn store(&self, problem: &str) -> catena_client::Result<()> {
        let (kv, prefix) = (self.app.kv(), problems_prefix(self.app.namespace()));
        let ttl = request::grant(PROBLEM_TTL.as_secs().cast_signed());
        let put = PutRequest {
            lease: kv.lease_grant(ttl).await?.id,
            ..request::put(format!("{prefix}{problem}"), "")
        };
        kv.put(put).await.map(drop)
    }
}
