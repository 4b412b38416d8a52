use std::sync::Arc;

use catena_app::{ServiceName, UpstreamSettings};
use catena_registry::Instance;
use envoy_types::pb::{
    envoy::{config::cluster::v3::Cluster, service::discovery::v3::DiscoveryRequest},
    google::rpc::Status,
};
use serde_json::{Value, json};

use super::{
    endpoints::{Backend, groups},
    message::message,
    resource::{Kind, Resource},
    subscriptions::Subscriptions,
};
use crate::ProxyState;

/// The groups as `PRIORITY WEIGHT PORT*WEIGHT…`, for instances with a version, a zone and a weight.
/// The port of an instance is its index.
fn divided(settings: &Value, zone: Option<&str>, instances: &[(&str, &str, u32)]) -> Vec<String> {
    let service = ServiceName::new("shop").unwrap();
    let settings: UpstreamSettings = serde_json::from_value(json!({ "shop": settings })).unwrap();
    let backends = (0..)
        .zip(instances)
        .map(|(port, (version, zone, weight))| Backend {
            instance: Arc::new(Instance {
                version: (*version).to_owned(),
                zone: Some((*zone).to_owned()),
                weight: *weight,
                ..Instance::new(service.clone(), "id", Vec::new())
            }),
            address: ([127, 0, 0, 1], port).into(),
            is_secure: true,
        });

    let backends = Vec::from_iter(backends);
    let groups = groups(&backends, &settings.plan(&service), zone);
    let lines = groups.iter().map(|group| {
        let backends = group.backends.iter();
        let backends = backends.map(|(it, weight)| format!(" {}*{weight}", it.address.port()));
        format!(
            "{} {}{}",
            group.priority,
            group.weight,
            String::from_iter(backends)
        )
    });
    lines.collect()
}

#[test]
fn entries_of_a_split_have_their_weights_whatever_their_size() {
    let split =
        |canary: u32| json!({ "split": [{ "weight": 90 }, { "version": "2", "weight": canary }] });
    let all = [
        ("1", "a", 100),
        ("1", "b", 50),
        ("1", "a", 0),
        ("2", "b", 0),
    ];
    assert_eq!(divided(&json!({}), None, &all), ["0 1 0*100 1*50"]);
    assert_eq!(
        divided(&json!({ "balance": "rr" }), None, &all),
        ["0 1 0*1 1*1"]
    );

    assert_eq!(
        divided(&split(10), None, &all),
        ["0 90 0*100 1*50", "0 10 3*1"]
    );
    assert_eq!(
        divided(&split(10), Some("a"), &all),
        ["0 90 0*100", "1 90 1*50", "0 10 3*1"]
    );
    assert_eq!(divided(&split(0), None, &all), ["0 90 0*100 1*50"]);
    assert_eq!(divided(&split(0), None, &all[3..]), ["0 1 0*1"]);
}

fn request(kind: Kind, names: &[&str], nonce: &str, error: Option<&str>) -> DiscoveryRequest {
    message!(DiscoveryRequest {
        type_url: kind.type_url().to_owned(),
        resource_names: names.iter().map(|it| (*it).to_owned()).collect(),
        response_nonce: nonce.to_owned(),
        error_detail: error.map(|message| message!(Status {
            message: message.to_owned(),
        })),
    })
}

/// The responses as `NONCE:COUNT`, for two clusters with endpoints. The first has these versions.
fn sent(subscriptions: &mut Subscriptions, clusters: u32, endpoints: u32) -> Vec<String> {
    let versions = [(Kind::Endpoints, endpoints), (Kind::Clusters, clusters)];
    let resources = versions.into_iter().flat_map(|(kind, version)| {
        ["a", "b"].map(|name| {
            let content = message!(Cluster {
                name: format!("{name}{}", if name == "a" { version } else { 0 }),
            });
            Resource::new(kind, name, content)
        })
    });

    let responses = subscriptions.responses(&[&Vec::from_iter(resources)]);
    let lines = responses
        .iter()
        .map(|it| format!("{}:{}", it.nonce, it.resources.len()));
    lines.collect()
}

#[test]
fn endpoints_follow_their_clusters_and_are_repeated_after_them() {
    let proxy = &mut Subscriptions::default();
    assert!(proxy.receive(request(Kind::Endpoints, &["b"], "", None)));
    assert!(proxy.receive(request(Kind::Clusters, &[], "", None)));
    assert_eq!(sent(proxy, 1, 1), ["1:2", "2:1"]);
    assert!(!proxy.receive(request(Kind::Endpoints, &["b"], "2", None)));
    assert_eq!(sent(proxy, 2, 1), ["3:2", "4:1"]);
    assert!(!proxy.receive(request(Kind::Clusters, &[], "3", None)));

    // The answer to an earlier response says nothing about the last one.
    assert!(!proxy.receive(request(Kind::Endpoints, &["b"], "2", None)));
    assert_eq!(proxy.state(), ProxyState::Updating);
    assert!(!proxy.receive(request(Kind::Endpoints, &["b"], "4", None)));
    assert_eq!(proxy.state(), ProxyState::Current);
    assert!(sent(proxy, 2, 1).is_empty());
    assert!(proxy.receive(request(Kind::Endpoints, &[], "4", None)));
    assert_eq!(sent(proxy, 2, 1), ["5:0"]);
}

#[test]
fn rejected_version_is_shown_and_not_sent_again() {
    let proxy = &mut Subscriptions::default();
    proxy.receive(request(Kind::Clusters, &[], "", None));
    proxy.receive(request(Kind::Endpoints, &["b", "a"], "", None));
    assert_eq!(sent(proxy, 1, 1), ["1:2", "2:2"]);
    proxy.receive(request(Kind::Endpoints, &["a", "b"], "2", Some("no")));
    proxy.receive(request(Kind::Clusters, &[], "1", None));
    assert!(sent(proxy, 1, 1).is_empty());
    assert_eq!(proxy.state().to_string(), "rejected its endpoints: no");
    assert_eq!(sent(proxy, 1, 2), ["3:2"]);
    proxy.receive(request(Kind::Endpoints, &["a", "b"], "3", None));
    assert_eq!(proxy.state(), ProxyState::Current);
    assert_eq!(sent(proxy, 1, 3), ["4:1"]);
}
