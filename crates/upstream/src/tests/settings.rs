//! Changes of the settings.

use std::sync::Arc;

use serde_json::json;

use super::fake_service::upstream;
use crate::{Upstreams, method::MethodState, settings::IdempotencyLevel};

#[test]
fn change_keeps_the_state_that_it_does_not_concern() {
    let upstreams = Upstreams::default();
    let before = upstream(&upstreams, json!({"fallback": "60s", "concurrency": 7})).method("GET");
    let without_retries = json!({"fallback": "60s", "concurrency": 7, "retries": 0});
    let after = upstream(&upstreams, without_retries).method("GET");
    assert_eq!((before.settings.retries, after.settings.retries), (2, 0));
    assert!(Arc::ptr_eq(&before.breakers, &after.breakers));
    let cache = |method: &MethodState| method.cache.clone().unwrap();
    assert!(Arc::ptr_eq(&cache(&before), &cache(&after)));
    let limit = |method: &MethodState| method.service.limit.clone().unwrap();
    assert!(Arc::ptr_eq(&limit(&before), &limit(&after)));

    let changed = upstream(&upstreams, json!({"breaker": "classic"})).method("GET");
    assert!(!Arc::ptr_eq(&after.breakers, &changed.breakers));
    assert!(Arc::ptr_eq(&after.counters, &changed.counters));
    assert!(changed.cache.is_none());
}

#[test]
fn number_of_methods_is_limited() {
    let upstreams = Upstreams::default();
    let upstream = upstream(&upstreams, json!({}));
    let first = upstream.method("0");
    for number in 0..1000 {
        upstream.method(&number.to_string());
    }
    assert_eq!(upstream.methods().len(), 101);
    assert!(Arc::ptr_eq(&upstream.method("0"), &first));
    assert_eq!(&*upstream.method("999").name, "other");
}

#[test]
fn calls_of_unknown_methods_do_not_displace_configured_ones() {
    let settings = json!({"read-only": ["Get"], "methods": {"shop.Orders/Put": {"retries": 5}}});
    let upstream = upstream(&Upstreams::default(), settings);
    for number in 0..1000 {
        upstream.method(&format!("shop.Orders/Unknown{number}"));
        upstream.method(&format!("shop.Unknown{number}/Get"));
    }
    let get = upstream.method("shop.Orders/Get");
    assert_eq!(get.settings.idempotency, IdempotencyLevel::ReadOnly);
    assert_eq!(upstream.method("shop.Orders/Put").settings.retries, 5);
    assert_eq!(upstream.methods().len(), 103);
}

#[test]
fn metrics_escape_only_what_prometheus_requires() {
    let upstreams = Upstreams::default();
    upstream(&upstreams, json!({})).method("a\"b\\c\nd\u{200b}e");
    let mut metrics = String::new();
    upstreams.write_metrics(&mut metrics);
    let labels = "{service=\"shop\",method=\"a\\\"b\\\\c\\nd\u{200b}e\"}";
    assert!(metrics.contains(labels), "{metrics}");
}
