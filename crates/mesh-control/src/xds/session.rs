//! [`Session`]: the stream of one proxy.
//!
//! A response is computed only when the connection can take it. So a slow proxy skips versions, and
//! there is no queue.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use catena_app::ServiceName;
use catena_mesh::{Rules, ServiceRules};
use envoy_types::pb::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_stream::{StreamMap, wrappers::WatchStream};
use tonic::{Status, Streaming};

use super::{
    access, listeners,
    node::{CALLS_MAX, Node},
    resource::Resource,
    subscriptions::Subscriptions,
    target::Target,
    targets::Targets,
    tls,
};
use crate::Proxy;

pub(super) struct Session {
    requests: Streaming<DiscoveryRequest>,
    node: Node,
    /// What `catena ctl mesh` shows.
    pub(super) shown: Arc<Mutex<Proxy>>,
    subscriptions: Subscriptions,
    targets: Arc<Targets>,
    changes: StreamMap<ServiceName, WatchStream<Option<Arc<Target>>>>,
    /// The resources for each called service. `None` until its target is known.
    outbound: BTreeMap<ServiceName, Option<Vec<Arc<Resource>>>>,
    rules: WatchStream<Option<Arc<Rules>>>,
    /// The resources for calls to the proxy, and their rules. `None` until the rules are known.
    inbound: Option<(ServiceRules, Vec<Arc<Resource>>)>,
    /// At most one response of each kind.
    due: std::vec::IntoIter<DiscoveryResponse>,
}

impl Session {
    /// Waits for the first request. `service` is the one in the proxy's certificate.
    pub(super) async fn open(
        service: String,
        mut requests: Streaming<DiscoveryRequest>,
        targets: Arc<Targets>,
        rules: watch::Receiver<Option<Arc<Rules>>>,
    ) -> Result<Self, Status> {
        let first = requests.message().await?.unwrap_or_default();
        let node = first.node.as_ref().and_then(Node::read).ok_or_else(|| {
            Status::invalid_argument("the node is not one of `catena register --mesh-token`")
        })?;
        let shown = Proxy {
            service,
            id: node.id.clone(),
            program: node.program.clone(),
            ..Proxy::default()
        };

        let mut session = Self {
            requests,
            node,
            shown: Arc::new(Mutex::new(shown)),
            subscriptions: Subscriptions::default(),
            targets,
            changes: StreamMap::new(),
            outbound: BTreeMap::new(),
            rules: WatchStream::new(rules),
            inbound: None,
            due: Vec::new().into_iter(),
        };

        session.subscriptions.receive(first);
        session.follow_called_services()?;
        Ok(session)
    }

    /// `None` when the proxy has closed the stream.
    pub(super) async fn next(&mut self) -> Result<Option<DiscoveryResponse>, Status> {
        loop {
            if let Some(response) = self.due.next() {
                return Ok(Some(response));
            }

            let may_be_due = tokio::select! {
                request = self.requests.message() => match request {
                    Ok(Some(request)) => self.receive(request)?,
                    Ok(None) | Err(_) => return Ok(None),
                },
                Some((service, target)) = self.changes.next() => {
                    let port = self.node.calls.get(&service).copied();
                    let resources = target.map(|it| it.resources(port, &self.node.zone));
                    self.outbound.insert(service, resources);
                    true
                }
                Some(rules) = self.rules.next() => rules.is_some_and(|it| self.apply(&it)),
            };

            if may_be_due {
                self.due = self.responses().unwrap_or_default().into_iter();
            }
            self.shown.lock().state = self.subscriptions.state();
        }
    }

    fn receive(&mut self, request: DiscoveryRequest) -> Result<bool, Status> {
        let may_be_due = self.subscriptions.receive(request);
        if may_be_due && self.node.listen.is_none() {
            self.follow_called_services()?;
        }
        Ok(may_be_due)
    }

    /// Envoy declares its services at the start. A gRPC client names them as it needs them.
    fn follow_called_services(&mut self) -> Result<(), Status> {
        let named = self
            .subscriptions
            .names()
            .filter_map(|it| it.split('|').next());
        let called: BTreeSet<ServiceName> = match self.node.listen {
            Some(_) => self.node.calls.keys().cloned().collect(),
            None => named
                .filter_map(|it| ServiceName::lenient(it).ok())
                .collect(),
        };

        if called.len() > CALLS_MAX {
            let limit = format!("a proxy can call at most {CALLS_MAX} services");
            return Err(Status::resource_exhausted(limit));
        }

        for (service, _) in self.outbound.extract_if(.., |it, _| !called.contains(it)) {
            self.changes.remove(&service);
        }
        self.shown.lock().calls = called.iter().map(ToString::to_string).collect();

        for service in called {
            self.outbound.entry(service.clone()).or_insert_with(|| {
                let changes = WatchStream::new(self.targets.watch(&service));
                self.changes.insert(service, changes);
                None
            });
        }
        Ok(())
    }

    /// Returns whether the rules of this proxy have changed.
    fn apply(&mut self, rules: &Rules) -> bool {
        let rules = rules.of(&self.shown.lock().service);
        if self
            .inbound
            .as_ref()
            .is_some_and(|(known, _)| *known == rules)
        {
            return false;
        }

        let mut resources = Vec::new();
        if let Some(address) = self.node.listen {
            resources.extend(tls::SECRETS.clone());
            let listener = listeners::at(address, listeners::INBOUND_LISTENER.clone());
            resources.extend([listener, access::inbound_routes(&rules)]);
        }
        self.inbound = Some((rules, resources));
        true
    }

    /// `None` while a part is unknown: a proxy removes the clusters and listeners that a response lacks.
    fn responses(&mut self) -> Option<Vec<DiscoveryResponse>> {
        let mut resources = vec![&self.inbound.as_ref()?.1[..]];
        for of_service in self.outbound.values() {
            resources.push(of_service.as_ref()?);
        }
        Some(self.subscriptions.responses(&resources))
    }
}
