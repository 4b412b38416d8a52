//! The endpoints of a cluster: which instance gets which share of the calls.
//!
//! Each entry of a `split` is a locality with the weight of the entry. An entry's instances in other
//! zones have a lower priority, if the entry has instances in the caller's zone.

use std::{net::SocketAddr, sync::Arc};

use catena_app::module::CallPlan;
use catena_registry::{Instance, balance::Algorithm};
use envoy_types::pb::{
    envoy::config::{
        core::v3::{Locality, Metadata},
        endpoint::v3::{
            ClusterLoadAssignment, Endpoint, LbEndpoint, LocalityLbEndpoints,
            lb_endpoint::HostIdentifier,
        },
    },
    google::protobuf::{Struct, Value, value},
};

use super::message::message;
use super::resource::{ClientKind, Kind, Resource, number, socket_address};

/// The sum of the weights of gRPC's localities. It must fit into 32 bits.
const WEIGHT_SUM: f64 = 1e6;

/// The resolved endpoint of an instance that may be called.
#[derive(Clone, Debug)]
pub(super) struct Backend {
    pub(super) instance: Arc<Instance>,
    pub(super) address: SocketAddr,
    pub(super) is_secure: bool,
}

/// Instances that share a weight.
#[derive(Debug)]
pub(super) struct Group<'a> {
    /// The index in the split.
    pub(super) entry: usize,
    pub(super) priority: u32,
    pub(super) weight: u32,
    /// With their weights within the group.
    pub(super) backends: Vec<(&'a Backend, u32)>,
}

/// Divides the instances as the balancer of `catena-app` does. All weights are above 0.
pub(super) fn groups<'a>(
    backends: &'a [Backend],
    plan: &CallPlan,
    zone: Option<&str>,
) -> Vec<Group<'a>> {
    let entry_of = |backend: &Backend| {
        let find = |is_rest: bool| {
            let mut selectors = plan.split.iter().map(|(selector, _)| selector);
            selectors.position(|it| it.is_empty() == is_rest && it.matches(&backend.instance))
        };
        find(false).or_else(|| find(true))
    };

    let mut groups = Vec::new();
    for (entry, (_, weight)) in plan.split.iter().enumerate() {
        let mut own = Vec::from_iter(backends.iter().filter(|it| entry_of(it) == Some(entry)));
        if own.iter().any(|it| it.instance.weight > 0) {
            own.retain(|it| it.instance.weight > 0);
        }

        let weighted = own.into_iter().map(|it| match plan.algorithm {
            Some(Algorithm::Rr) => (it, 1),
            _ => (it, it.instance.weight.max(1)),
        });

        let is_near =
            |(it, _): &(&Backend, u32)| zone.is_some() && it.instance.zone.as_deref() == zone;
        let parts: [Vec<_>; 2] = weighted.partition(is_near).into();
        let parts = parts.into_iter().filter(|part| !part.is_empty());
        groups.extend((0..).zip(parts).map(|(priority, backends)| Group {
            entry,
            priority,
            weight: *weight,
            backends,
        }));
    }

    // Entries with weight 0 are called only while no other entry has an instance.
    match groups.iter().any(|group| group.weight > 0) {
        true => groups.retain(|group| group.weight > 0),
        false => groups.iter_mut().for_each(|group| group.weight = 1),
    }
    groups
}

pub(super) fn assignment(service: &str, caller: ClientKind, groups: &[Group<'_>]) -> Arc<Resource> {
    let total: f64 = groups.iter().map(|group| f64::from(group.weight)).sum();
    let mut endpoints = Vec::new();
    for group in groups {
        if caller != ClientKind::Grpc {
            let name = format!("entry-{}", group.entry);
            endpoints.push(locality(
                name,
                group.priority,
                group.weight,
                &group.backends,
            ));
            continue;
        }

        // gRPC ignores the weights of instances, so each one is a locality.
        let sum: f64 = group.backends.iter().map(|it| f64::from(it.1)).sum();
        for (backend, weight) in &group.backends {
            let share = f64::from(group.weight) / total * f64::from(*weight) / sum;
            let (name, weight) = (backend.address.to_string(), (WEIGHT_SUM * share).ceil());
            endpoints.push(locality(
                name,
                group.priority,
                weight as u32,
                &[(backend, 1)],
            ));
        }
    }

    let assignment = message!(ClusterLoadAssignment {
        cluster_name: caller.cluster(service),
        endpoints,
    });
    Resource::new(Kind::Endpoints, &caller.cluster(service), assignment)
}

fn locality(
    sub_zone: String,
    priority: u32,
    weight: u32,
    backends: &[(&Backend, u32)],
) -> LocalityLbEndpoints {
    let endpoint = |(backend, weight): &(&Backend, u32)| {
        message!(LbEndpoint {
            host_identifier: Some(HostIdentifier::Endpoint(message!(Endpoint {
                address: socket_address(backend.address),
            }))),
            load_balancing_weight: number(*weight),
            metadata: backend.is_secure.then(|| message!(Metadata {
                filter_metadata: [("envoy.transport_socket_match".to_owned(), secure_mark())]
                    .into(),
            })),
        })
    };

    message!(LocalityLbEndpoints {
        locality: Some(message!(Locality { sub_zone })),
        priority,
        load_balancing_weight: number(weight),
        lb_endpoints: backends.iter().map(endpoint).collect(),
    })
}

/// The metadata of endpoints that Envoy calls with mutual TLS.
pub(super) fn secure_mark() -> Struct {
    let kind = Some(value::Kind::BoolValue(true));
    message!(Struct {
        fields: [("tls".to_owned(), message!(Value { kind }))].into(),
    })
}
