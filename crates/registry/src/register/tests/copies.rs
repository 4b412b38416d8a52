//! The keys in other layouts follow overrides, and make way for a team's own service.

use std::time::Duration;

use catena_client::{Kv, request};
use framework::fake_store::{Availability, FakeStore};
use rand::{SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use tokio::time::sleep;

use crate::{
    Instance, Layout, Override, RegisterOptions, Registration, Registry, RegistryOptions, Status,
};

const LABEL: &str = "built-in";
const LAYOUTS: [Layout; 4] = [
    Layout::Native,
    Layout::Kratos,
    Layout::GrpcNaming,
    Layout::GoZero,
];

fn start() -> (FakeStore, Registry) {
    let store = FakeStore::new();
    let registry = Registry::new(store.kv(), RegistryOptions::default());
    (store, registry.unwrap())
}

fn user(id: &str) -> Instance {
    let endpoint = format!("grpc://{id}.example:1").parse().unwrap();
    Instance::new("user".parse().unwrap(), id, vec![endpoint])
}

fn options(layouts: &[Layout]) -> RegisterOptions {
    RegisterOptions {
        layouts: layouts.to_vec(),
        ..RegisterOptions::default()
    }
}

async fn built_in(registry: &Registry, id: &str) -> Registration {
    let mut instance = user(id);
    instance.metadata.insert(LABEL.to_owned(), String::new());
    registry
        .register_yielding(instance, options(&LAYOUTS), LABEL)
        .await
        .unwrap()
}

/// The number of an instance's copies, after a second of virtual time.
async fn copies(registry: &Registry, id: &str) -> usize {
    sleep(Duration::from_secs(1)).await;
    let stored = registry.stored_instance(&user(id).service, id).await;
    stored.unwrap().unwrap().other_keys.len()
}

#[tokio::test(start_paused = true)]
async fn copies_exist_exactly_while_the_override_allows_calls() {
    let (store, registry) = start();
    let mut registration = built_in(&registry, "a").await;
    let mut rng = SmallRng::seed_from_u64(74);

    for step in 0..40 {
        let change = Override {
            enabled: *[None, Some(true), Some(false)].choose(&mut rng).unwrap(),
            weight: *[None, Some(0), Some(30)].choose(&mut rng).unwrap(),
            status: *[None, None, Some(Status::Draining)]
                .choose(&mut rng)
                .unwrap(),
        };
        registry
            .set_override(&user("a").service, "a", change)
            .await
            .unwrap();
        if step % 5 == 0 {
            registration.deregister().await.unwrap();
            registration = built_in(&registry, "a").await;
        }

        let takes_calls =
            change.enabled != Some(false) && change.status.is_none() && change.weight != Some(0);
        assert_eq!(
            copies(&registry, "a").await,
            if takes_calls { 3 } else { 0 },
            "{change:?}"
        );

        let kratos = store.range(request::get("/microservices/user/a")).await;
        for kv in kratos.unwrap().kvs {
            let has_weight = String::from_utf8_lossy(&kv.value()).contains(r#""weight":"30""#);
            assert_eq!(has_weight, change.weight == Some(30));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn built_in_service_leaves_for_a_namesake_and_stays_out() {
    for (key, value) in [
        ("user.rpc/7587862094724130561", "10.0.0.9:1"),
        ("user/10.0.0.9:1", r#"{"addr":"10.0.0.9:1"}"#),
        (
            "/microservices/user/x",
            r#"{"id":"x","name":"user","endpoints":["grpc://10.0.0.9:1"]}"#,
        ),
    ] {
        let (store, registry) = start();
        let first = built_in(&registry, "a").await;
        store.put(request::put(key, value)).await.unwrap();
        assert_eq!(copies(&registry, "a").await, 0, "{key}");

        store.delete_range(request::delete(key)).await.unwrap();
        first.deregister().await.unwrap();
        let _restarted = built_in(&registry, "a").await;
        assert_eq!(copies(&registry, "a").await, 0, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_instances_and_ordinary_data_are_no_namesakes() {
    let (store, registry) = start();
    let _first = built_in(&registry, "a").await;
    let _second = built_in(&registry, "b").await;
    store
        .put(request::put("user/7", r#"{"name":"Ann"}"#))
        .await
        .unwrap();
    assert_eq!(copies(&registry, "a").await, 3);

    let of_team = registry.register_with_copies(user("team"), options(&[Layout::GoZero]));
    let _of_team = of_team.await.unwrap();
    assert_eq!(copies(&registry, "a").await, 0);
    assert_eq!(copies(&registry, "team").await, 1);
}

/// A listing takes many reads. An instance comes, and another leaves, between any two of them.
#[tokio::test(start_paused = true)]
async fn copies_are_never_listed_as_a_service() {
    for seconds in (1..90).step_by(3) {
        let (store, registry) = start();
        let register = |id| registry.register_with_copies(user(id), options(&LAYOUTS));
        let _staying = register("a").await.unwrap();
        let leaving = register("b").await.unwrap();
        store.set(Availability::Slow);

        let change = async {
            sleep(Duration::from_secs(seconds)).await;
            store.set(Availability::Up);
            leaving.deregister().await.unwrap();
            register("c").await.unwrap()
        };
        let (listing, _new) = tokio::join!(registry.listing(), change);
        assert_eq!(
            listing.unwrap().services,
            [user("a").service],
            "after {seconds} s"
        );
    }
}
