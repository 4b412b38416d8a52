//! The format of the settings, as configuration documents are read.

use catena_config::{Config, ConfigOptions};
use serde_json::{Value, json};

use super::*;

async fn read(upstreams: Value) -> Result<UpstreamSettings, String> {
    let options = ConfigOptions {
        defaults: json!({ "upstreams": upstreams }),
        ..ConfigOptions::default()
    };
    let config = Config::open(options).await.unwrap();
    config.get("upstreams").map_err(|error| error.to_string())
}

fn service(name: &str) -> ServiceName {
    ServiceName::new(name).unwrap()
}

#[tokio::test]
async fn defaults_apply_without_settings() {
    let settings = read(json!({})).await.unwrap();
    assert_eq!(settings, UpstreamSettings::default());

    let settings = settings.of(&service("user"));
    assert_eq!(settings.concurrency(), None);

    let expected = MethodSettings {
        timeout: None,
        idempotency: IdempotencyLevel::Unknown,
        breaker: BreakerSettings {
            kind: BreakerKind::Sre,
            window: Duration::from_secs(3),
            calls_min: 20,
            failure_ratio: 0.5,
        },
        has_own_breaker: false,
        retries: 2,
        is_hedged: false,
        fallback: None,
    };
    assert_eq!(settings.method("example.UserService/GetUser"), expected);
}

#[tokio::test]
async fn settings_of_a_method_override_those_of_its_service() {
    let settings = read(json!({
        "shop": {
            "read-only": ["Get", "shop.Admin/List"],
            "idempotent": ["Put"],
            "concurrency": "64",
            "breaker": "classic",
            "fallback": "60s",
            "methods": {
                "Get": {"hedge": true, "fallback": {"max-age": "5m", "max-bytes": 1000}},
                "Put": {"breaker": {"window": "1s", "min-calls": 3, "failure-ratio": 0.2}, "retries": 0},
                "shop.Shop/List": {"breaker": "off", "fallback": "0s"}
            }
        }
    }));
    let settings = settings.await.unwrap().of(&service("shop"));
    assert_eq!(settings.concurrency(), Some(64));

    let get = settings.method("shop.Shop/Get");
    assert_eq!(
        (get.idempotency, get.is_hedged),
        (IdempotencyLevel::ReadOnly, true)
    );
    assert_eq!(get.breaker.kind, BreakerKind::Classic);
    assert_eq!(get.breaker.window, Duration::from_secs(10));
    let fallback = FallbackSettings {
        age_max: Duration::from_secs(300),
        bytes_max: 1000,
    };
    assert_eq!(get.fallback, Some(fallback));

    let put = settings.method("shop.Shop/Put");
    assert_eq!(
        (put.idempotency, put.retries),
        (IdempotencyLevel::Idempotent, 0)
    );
    let breaker = BreakerSettings {
        kind: BreakerKind::Sre,
        window: Duration::from_secs(1),
        calls_min: 3,
        failure_ratio: 0.2,
    };
    assert_eq!(put.breaker, breaker);
    assert_eq!(put.fallback.unwrap().age_max, Duration::from_secs(60));

    let list = settings.method("shop.Shop/List");
    assert_eq!(list.idempotency, IdempotencyLevel::Unknown);
    assert_eq!(
        settings.method("shop.Admin/List").idempotency,
        IdempotencyLevel::ReadOnly
    );
    assert_eq!((list.breaker.kind, list.fallback), (BreakerKind::Off, None));
}

#[tokio::test]
async fn http_methods_match_in_any_letter_case() {
    let shop = json!({
        "methods": {"get": {"retries": 0}, "Put": {"retries": 1}, "/shop.Shop/Buy": {"retries": 3}},
        "idempotent": ["patch", "Post"],
    });
    let settings = read(json!({ "shop": shop })).await.unwrap();
    assert_eq!(settings.warnings(), []);

    let shop = settings.of(&service("shop"));
    let retries =
        ["GET", "PUT", "shop.Shop/Buy", "shop.Shop/Get"].map(|it| shop.method(it).retries);
    assert_eq!(retries, [0, 1, 3, 2]);
    assert_eq!(
        shop.method("PATCH").idempotency,
        IdempotencyLevel::Idempotent
    );
    assert_eq!(shop.method("POST").idempotency, IdempotencyLevel::Unknown);
}

#[tokio::test]
async fn methods_that_match_nothing_load_with_a_warning() {
    for name in [
        "*",
        "ALL",
        "GETT",
        "GET,POST",
        "GET /orders",
        "shop.Shop/*",
        "",
    ] {
        let shop = json!({"methods": {name: {"retries": 0}}, "read-only": ["Get", name]});
        let warnings = read(json!({ "shop": shop })).await.unwrap().warnings();
        let paths: Vec<_> = warnings.into_iter().map(|(path, _)| path).collect();
        assert_eq!(
            paths,
            [
                "shop.read-only.1".to_owned(),
                format!("shop.methods.{name}")
            ]
        );
    }
}

#[tokio::test]
async fn stronger_settings_replace_single_keys() {
    let shop = async |settings| {
        read(json!({ "shop": settings }))
            .await
            .unwrap()
            .of(&service("shop"))
    };

    let shared = shop(json!({"retries": 1, "split": [{"version": "2", "weight": 1}]})).await;
    let merged = shop(json!({"retries": 0})).await.or(shared.clone());
    assert_eq!(merged.method("GET").retries, 0);
    assert!(merged.split().is_some());
    assert!(
        shop(json!({"split": []}))
            .await
            .or(shared)
            .split()
            .is_none()
    );
}

#[tokio::test]
async fn errors_name_the_setting_but_not_its_value() {
    for (settings, error) in [
        (
            json!({"hunter 2": {}}),
            "upstreams: expected the names of services as keys, found a string",
        ),
        (
            json!({"shop": {"breaker": "hunter2"}}),
            "upstreams.shop.breaker: expected sre, classic, off or a table, found a string",
        ),
        (
            json!({"shop": {"breaker": {"kind": "hunter2"}}}),
            "upstreams.shop.breaker.kind: expected one of sre, classic, off, found another value",
        ),
        (
            json!({"shop": {"breaker": {"failure-ratio": 1}}}),
            "upstreams.shop.breaker.failure-ratio: expected a ratio between 0 and 1, such as 0.5 or 50%",
        ),
        (
            json!({"shop": {"breaker": {"window": "0s"}}}),
            "upstreams.shop.breaker.window: expected a duration above 0, such as 3s, found a string",
        ),
        (
            json!({"shop": {"methods": {"GET": {"retries": 6}}}}),
            "upstreams.shop.methods.GET.retries: expected a number from 0 to 5, found an integer",
        ),
        (
            json!({"shop": {"fallback": 60}}),
            "upstreams.shop.fallback: expected a duration such as 60s, 0s for none, or a table, found an integer",
        ),
        (
            json!({"shop": {"concurrency": 0}}),
            "upstreams.shop.concurrency: expected a number of calls from 1 to 1000000, found an integer",
        ),
        (
            json!({"shop": {"balance": "hunter2"}}),
            "upstreams.shop.balance: expected one of p2c-ewma, wrr, rr, random, least-request, ring, maglev, found a string",
        ),
        (
            json!({"shop": {"balance": "ring"}}),
            "upstreams.shop: expected a `hash-key` together with the algorithm ring or maglev, found a map",
        ),
        (
            json!({"shop": {"balance": "rr", "hash-key": "user"}}),
            "upstreams.shop: expected `hash-key` only with the algorithm ring or maglev, or with a `split`, found a map",
        ),
        (
            json!({"shop": {"split": [{"weight": 0}]}}),
            "upstreams.shop.split: expected at least one weight above 0, found a list",
        ),
        (
            json!({"shop": {"retry": 1}}),
            "upstreams.shop.retry: unknown key",
        ),
    ] {
        assert_eq!(read(settings).await.unwrap_err(), error);
    }
}
