//! [`Target`]: one state of a called service, with the resources that all its callers share.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use catena_app::module::CallPlan;
use parking_lot::Mutex;

use super::{
    clusters,
    endpoints::{Backend, assignment, groups},
    listeners,
    resource::{ClientKind, Resource},
    routes,
};

/// Resources are built when the first caller needs them.
pub(super) struct Target {
    service: String,
    plan: CallPlan,
    http: Vec<Backend>,
    grpc: Vec<Backend>,
    /// The settings that proxies do not apply, and the instances that they cannot call.
    pub(super) problems: Vec<String>,
    listener: OnceLock<Arc<Resource>>,
    /// By whether the caller is Envoy, and by a zone in which the service has an instance.
    built: Mutex<HashMap<(bool, Option<String>), Resources>>,
}

type Resources = Vec<Arc<Resource>>;

impl Target {
    pub(super) fn new(
        service: &str,
        plan: CallPlan,
        [http, grpc]: [Vec<Backend>; 2],
        mut problems: Vec<String>,
    ) -> Self {
        let unsupported = |key| format!("proxies do not apply `{key}` of upstreams.{service}");
        problems.extend(plan.unsupported.iter().map(unsupported));
        Self {
            service: service.to_owned(),
            plan,
            http,
            grpc,
            problems,
            listener: OnceLock::new(),
            built: Mutex::default(),
        }
    }

    /// All resources for one caller: an Envoy that listens on this port, or else a gRPC client.
    pub(super) fn resources(&self, port: Option<u16>, zone: &str) -> Resources {
        let mut backends = self.http.iter().chain(&self.grpc);
        let is_used = backends.any(|it| it.instance.zone.as_deref() == Some(zone));
        let zone = (is_used && self.plan.prefers_zone).then_some(zone);
        let build = || match port {
            Some(_) => self.for_envoy(zone),
            None => self.for_grpc(zone),
        };

        let key = (port.is_some(), zone.map(str::to_owned));
        let mut resources = self.built.lock().entry(key).or_insert_with(build).clone();
        if let Some(port) = port {
            let listener = || listeners::outbound(&self.service, &self.plan);
            let listener = self.listener.get_or_init(listener).clone();
            resources.push(listeners::at(([127, 0, 0, 1], port).into(), listener));
        }
        resources
    }

    fn for_envoy(&self, zone: Option<&str>) -> Resources {
        let Self { service, plan, .. } = self;
        let mut resources = vec![routes::for_envoy(service, plan)];
        for (caller, backends) in [
            (ClientKind::EnvoyHttp, &self.http),
            (ClientKind::EnvoyGrpc, &self.grpc),
        ] {
            resources.push(clusters::for_envoy(service, plan, caller));
            resources.push(assignment(service, caller, &groups(backends, plan, zone)));
        }
        resources
    }

    /// If some instances have TLS and others not, gRPC calls only the former.
    fn for_grpc(&self, zone: Option<&str>) -> Resources {
        let Self { service, plan, .. } = self;
        let is_secure = self.grpc.is_empty() || self.grpc.iter().any(|it| it.is_secure);
        let mut backends = self.grpc.clone();
        backends.retain(|it| it.is_secure == is_secure);
        vec![
            listeners::for_grpc(service),
            routes::for_grpc(service, plan),
            clusters::for_grpc(service, plan, is_secure),
            assignment(service, ClientKind::Grpc, &groups(&backends, plan, zone)),
        ]
    }
}
