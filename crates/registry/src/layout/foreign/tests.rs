//! Registrations of public projects, and data that only resembles them, in a store.

use std::sync::Arc;

use catena_client::{Kv, pb::PutRequest, request};
use framework::fake_store::FakeStore;
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;
use crate::{Discovery, Instance, Registry, RegistryOptions, ServiceName, discover::Listing};

const LEASE: i64 = 0x694d_7a2b_11c0_3f05;

async fn registry_with(key: &str, value: &str, lease: i64) -> Registry {
    let store = FakeStore::new();
    store.add_lease(lease);
    let put = request::put(key.to_owned(), value.to_owned());
    store.put(PutRequest { lease, ..put }).await.unwrap();
    Registry::new(store.kv(), RegistryOptions::default()).unwrap()
}

/// Checks that the store has one service with this name, and returns its instance.
async fn only_instance(registry: &Registry, name: &str) -> Arc<Instance> {
    let name = ServiceName::lenient(name).unwrap();
    let Listing {
        services,
        unreadable,
        ..
    } = registry.listing().await.unwrap();
    assert_eq!((services, unreadable), (vec![name.clone()], Vec::new()));

    let instances = registry.instances(&name).await.unwrap().instances;
    assert_eq!(instances.len(), 1, "{name}");
    instances[0].clone()
}

#[tokio::test(start_paused = true)]
async fn registrations_of_public_projects_are_listed_and_discovered() {
    let rows = include_str!("formats.txt").lines();
    for row in rows.filter(|row| !row.starts_with('#')) {
        let [_project, key, value, name, protocol, prefix] = Vec::from_iter(row.split(" | "))[..]
        else {
            panic!("{row}");
        };
        let endpoint = format!("{protocol}://10.0.0.3:9000").parse().unwrap();
        let check = |instance: Arc<Instance>| {
            assert!(instance.endpoints.contains(&endpoint), "{row}");
            assert!(instance.is_callable() && instance.weight > 0, "{row}");
        };

        let registry = registry_with(key, value, LEASE).await;
        if name == "-" {
            let listing = registry.listing().await.unwrap();
            assert_eq!(listing.unreadable.len(), 1, "{row}");
        } else {
            check(only_instance(&registry, name).await);
        }

        if prefix != "-" {
            registry.add_prefix(prefix).await.unwrap();
            check(only_instance(&registry, "stock").await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn ordinary_data_is_neither_listed_nor_reported() {
    for (key, value, lease) in [
        ("/config/redis/0", "10.0.0.1:6379", 0),
        (
            "/config/mysql/main",
            r#"{"name":"mysql","host":"10.0.0.1","port":3306}"#,
            0,
        ),
        ("/config/redis/cache", r#"{"Addr":"10.0.0.1:6379"}"#, 0),
        (
            "/blocked/10.0.0.1:80",
            r#"{"addr":"10.0.0.1:80","reason":"abuse"}"#,
            0,
        ),
        ("users/7", r#"{"name":"Ann","address":"1 Main Street"}"#, 0),
        ("alarms/1", "12:30", LEASE),
        ("carts/user:7", "3", LEASE),
        ("/scheduler/694d7a2b11c03f05", "10.0.0.1:80", LEASE),
        ("/scheduler/leader", r#"{"addr":"10.0.0.1:80"}"#, LEASE),
        (
            "/mailer/leader",
            r#"{"name":"mailer","addr":"10.0.0.1:80"}"#,
            LEASE,
        ),
        (
            "/services/cron/election/694d7a2b11c03f05",
            "10.0.0.1:80",
            LEASE,
        ),
        ("/lock/job/10.0.0.1:80", "10.0.0.1:80", LEASE),
        ("userSessions/7", "10.0.0.1:80", LEASE),
        (
            "/skydns/local/web/x1",
            r#"{"host":"10.0.0.1","port":80,"ttl":60}"#,
            LEASE,
        ),
        ("locks/7", "10.0.0.1:80", LEASE),
        ("/shards/3", "10.0.0.1:80", LEASE),
        (
            "/visitors/ann",
            r#"{"ip":"10.0.0.1","port":50123,"room":"lobby"}"#,
            LEASE,
        ),
        ("/observe/v1/prod/collectors/10.0.0.1:4318", "", LEASE),
    ] {
        let listing = registry_with(key, value, lease)
            .await
            .listing()
            .await
            .unwrap();
        assert!(
            listing.services.is_empty() && listing.unreadable.is_empty(),
            "{listing:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn broken_registrations_are_reported_with_the_reason() {
    for (key, value, reason) in [
        ("/stock/10.0.0.3:9000", r#"{"addr":"#, "is not JSON"),
        (
            "/stock/10.0.0.3:9000",
            r#"{"adr":"10.0.0.3:9000"}"#,
            "no host:port in `addr`",
        ),
        (
            "/stock/a",
            r#"{"name":"stock","addr":"10.0.0.3"}"#,
            "no host:port in `addr`",
        ),
        (&format!("stock.rpc/{LEASE}"), "10.0.0.3", "not an address"),
        ("/services/stock/a", "nonsense", "not an address"),
        ("my stock/10.0.0.3:9000", "10.0.0.3:9000", "svc prefix add"),
    ] {
        let listing = registry_with(key, value, LEASE)
            .await
            .listing()
            .await
            .unwrap();
        assert!(listing.services.is_empty(), "{listing:?}");
        assert_eq!(listing.unreadable.len(), 1, "{key} {value}");
        assert!(listing.unreadable[0].reason.contains(reason), "{listing:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn running_process_follows_changes_of_the_prefixes() {
    let registry = registry_with("/shop/stock/10.0.0.3:9000", "10.0.0.3:9000", LEASE).await;
    let mut watcher = registry.watch(&"stock".parse().unwrap()).await.unwrap();
    assert!(watcher.next().await.unwrap().all.is_empty());

    registry.add_prefix("/shop").await.unwrap();
    assert_eq!(watcher.next().await.unwrap().added.len(), 1);
    registry.remove_prefix("/shop/").await.unwrap();
    assert_eq!(watcher.next().await.unwrap().removed.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn settings_and_elections_in_the_folder_of_a_service_are_no_instances() {
    for (key, lease) in [
        ("stock/redis", 0),
        ("stock/stock-db", 0),
        ("/services/stock/config/upstream", 0),
        ("stock/leader", LEASE),
        ("stock/cronLock", LEASE),
    ] {
        let registry = registry_with(key, "10.0.0.1:80", lease).await;
        let found = registry.instances(&"stock".parse().unwrap()).await.unwrap();
        assert!(found.instances.is_empty() && found.skipped == 0, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn service_can_be_named_like_a_session_or_a_lock() {
    for (key, value) in [
        (
            "/service/online/session/latest/10.0.0.3:9000",
            r#"{"protocol":"http"}"#,
        ),
        ("/rpcx/Session/tcp@10.0.0.3:9000", ""),
        ("session.rpc/1", "10.0.0.3:9000"),
        ("/lock/10.0.0.3:9000", "10.0.0.3:9000"),
        ("/lock/v1/10.0.0.3:9000", "10.0.0.3:9000"),
    ] {
        only_instance(
            &registry_with(key, value, LEASE).await,
            Key::split(key).folder,
        )
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_part_after_a_requested_name_can_mark_a_lock() {
    let name = ServiceName::lenient("election/vote").unwrap();
    for (id, instances) in [("h:1", 1), ("leader", 0), ("locks/a/h:1", 0)] {
        let registry = registry_with(&format!("{name}/{id}"), "h:1", LEASE).await;
        let found = registry.instances(&name).await.unwrap().instances;
        assert_eq!(found.len(), instances, "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn override_of_the_short_name_reaches_the_long_name() {
    let registry = registry_with("/shop/pay/v1/h:1", "h:1", LEASE).await;
    registry.add_prefix("/shop").await.unwrap();
    let short = "pay".parse().unwrap();
    let long = ServiceName::lenient("/shop/pay/v1").unwrap();
    let change = crate::Override {
        enabled: Some(false),
        ..Default::default()
    };

    for id in ["v1/h:1", "h:1"] {
        registry.set_override(&short, id, change).await.unwrap();
        let stored = registry.stored_instance(&long, "h:1").await.unwrap();
        assert!(!stored.unwrap().instance.enabled, "{id}");
        registry.clear_override(&short, id).await.unwrap();
    }
}

/// I3
#[tokio::test(start_paused = true)]
async fn every_address_in_a_folder_is_an_instance_or_is_reported() {
    let stock = "stock".parse().unwrap();
    for folder in ["stock", "/services/stock", "stock/v1"] {
        for id in [
            "a",
            "web-1",
            "node1",
            "7",
            "10.0.0.1",
            "10.0.0.1:80",
            "redis",
            "leader",
        ] {
            for value in [
                "10.0.0.1:80",
                "http://10.0.0.1:80",
                r#"{"addr":"10.0.0.1:80","x":1}"#,
            ] {
                for lease in [0, LEASE] {
                    let registry = registry_with(&format!("{folder}/{id}"), value, lease).await;
                    let found = registry.instances(&stock).await.unwrap();
                    let remarks = registry.remarks(&stock).await.unwrap();
                    let mentions = found.instances.len() + found.skipped + remarks.len();
                    assert_eq!(mentions, 1, "{folder}/{id} {value} {lease}");
                }
            }
        }
    }
}

/// I4
#[tokio::test(start_paused = true)]
async fn state_and_weight_are_honoured_or_reported() {
    for (field, is_callable, remarks) in [
        (r#""status":"UP""#, true, 0),
        (r#""Status":"DOWN""#, false, 0),
        (r#""metadata":{"state":"draining"}"#, false, 0),
        (r#""enabled":"false""#, false, 0),
        (r#""healthy":0"#, false, 0),
        (r#""disabled":true"#, false, 0),
        (r#""status":2"#, true, 1),
        (r#""weight":-1"#, true, 1),
        (r#""weight":0.2"#, true, 1),
    ] {
        let value = format!(r#"{{"addr":"10.0.0.1:80",{field}}}"#);
        for lease in [LEASE, 0] {
            let registry = registry_with("/stock/10.0.0.1:80", &value, lease).await;
            let name = ServiceName::lenient("/stock").unwrap();
            let instance = registry.instances(&name).await.unwrap().instances[0].clone();
            assert_eq!(instance.is_callable(), is_callable, "{field}");
            assert_eq!(
                registry.remarks(&instance.service).await.unwrap().len(),
                remarks,
                "{field}"
            );
        }
    }
}

/// I4
#[tokio::test(start_paused = true)]
async fn weight_of_zero_gets_the_average_of_the_others() {
    let store = FakeStore::new();
    for weight in [0, 2, 4] {
        let value = format!(r#"{{"addr":"h:8{weight}","weight":{weight}}}"#);
        store
            .put(request::put(format!("stock/h:8{weight}"), value))
            .await
            .unwrap();
    }
    let registry = Registry::new(store.kv(), RegistryOptions::default()).unwrap();
    let found = registry.instances(&"stock".parse().unwrap()).await.unwrap();
    assert!(
        found
            .instances
            .iter()
            .map(|instance| instance.weight)
            .eq([3, 2, 4])
    );
}

/// I5
#[tokio::test(start_paused = true)]
async fn advised_prefix_reaches_the_next_version() {
    for folder in ["/shop", "/grpclb/shop", "team/prod/shop"] {
        assert_eq!(crate::layout::version_advice(folder), None);
        let advice = crate::layout::version_advice(&format!("{folder}/1.0.0")).unwrap();
        let prefix = advice
            .split('`')
            .nth(1)
            .unwrap()
            .rsplit(' ')
            .next()
            .unwrap();

        let registry =
            registry_with(&format!("{folder}/1.0.1/10.0.0.1:80"), "10.0.0.1:80", LEASE).await;
        registry.add_prefix(prefix).await.unwrap();
        only_instance(&registry, advice.rsplit(' ').next().unwrap()).await;
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2000,
        rng_seed: RngSeed::Fixed(74),
        ..ProptestConfig::default()
    })]

    /// A listed service has its instance, and a saved file's byte-order mark and line end change nothing.
    #[test]
    fn what_the_search_finds_is_an_instance_in_every_place(
        key in "/?(stock|locks|订单)/(v1/)?(7|node1|leader|7587862094724130561|(tcp@|grpc://)?(h|10\\.0\\.0\\.3)?:90)",
        value in r#"|5|a=b|(http://)?(h|10\.0\.0\.3):90|\{("name":"stock",)?("x":1,)?"(addr|Addr|host|x)":"(h:90|10\.0\.0\.3:90|é)"\}?"#,
        lease in prop::sample::select(&[0, LEASE]),
    ) {
        let stored = |value: String| catena_client::pb::KeyValueView {
            key: key.clone().into(),
            value: value.into(),
            lease,
            ..Default::default()
        };
        let clean = stored(value.clone());
        let found = is_registration(Place::Anywhere, &clean);

        let saved = stored(format!("\u{feff}{value}\r\n"));
        prop_assert_eq!(&found, &is_registration(Place::Anywhere, &saved));
        for place in [Place::AddedPrefix, Place::NamedFolder, Place::Plain] {
            prop_assert!(found != Ok(true) || is_registration(place, &clean) == Ok(true));
        }
    }
}
