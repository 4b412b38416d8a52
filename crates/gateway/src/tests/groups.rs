//! Groups of routes and policies, and the checks of the gateway's documents in an apply.

use catena_app::module::config_center;
use catena_config::{
    ConfigCenter, DocumentName,
    center::{
        folder::{Apply, ApplyError, Files, FolderDocument, Goal},
        review::ApplyContext,
    },
};
use framework::fake_store::FakeStore;
use serde_json::{Value, json};

use super::fixture::TestGateway;
use crate::{GatewayModule, LiveFeatureSettings};

fn center() -> ConfigCenter {
    config_center(FakeStore::new().kv(), &[&GatewayModule], None)
}

/// Applies and prunes a folder. An error begins with its document.
async fn apply(center: &ConfigCenter, files: &[(&str, Value)]) -> Result<(), String> {
    let documents = files.iter().map(|(path, tree)| {
        let (application, doc) = path.split_once('/').unwrap();
        let document = FolderDocument {
            content: tree.to_string().into(),
            ..FolderDocument::default()
        };
        (
            DocumentName::new("default", application, doc).unwrap(),
            document,
        )
    });
    let apply = Apply {
        namespace: "default".to_owned(),
        folder: "shop".to_owned(),
        goal: Goal::Files(Files {
            documents: documents.collect(),
            prune: true,
            ..Files::default()
        }),
        author: String::new(),
        comment: String::new(),
        context: ApplyContext {
            has_store: true,
            ..ApplyContext::default()
        },
    };

    let describe = |error| match error {
        ApplyError::Refused(refusal) => format!(
            "{}: {}",
            refusal.document.unwrap_or_default(),
            refusal.error
        ),
        other => other.to_string(),
    };
    let plan = center.plan(&apply).await.map_err(describe)?;
    center
        .commit(&apply, plan)
        .await
        .map(drop)
        .map_err(describe)
}

fn group(name: &str, table: Value) -> Value {
    json!({"gateway": {"groups": {name: table}}})
}

fn routes(name: &str, route: Value) -> Value {
    group(name, json!({"routes": [route]}))
}

#[tokio::test]
async fn groups_add_to_the_lists() {
    let route = |path: &str| json!([{"path": path, "status": 200, "body": path}]);
    let limit = |path: &str| json!({"paths": [{"path": path, "limits": ["1/h"]}]});
    let table = json!({
        "routes": route("/a"),
        "policies": limit("/b"),
        "groups": {"b": {"routes": route("/b")}, "c": {"routes": route("/c"), "policies": limit("/c")}},
    });
    let mut settings: LiveFeatureSettings = serde_json::from_value(table).unwrap();
    assert_eq!(settings.join_groups(), Ok(Vec::new()));

    let gateway = TestGateway::start().await;
    gateway.features.apply(&settings);
    let mut client = gateway.client().await;
    for (path, statuses) in [("/a", [200, 200]), ("/b", [200, 429]), ("/c", [200, 429])] {
        for status in statuses {
            assert_eq!(
                client.call("GET", path, None).await.status,
                status,
                "{path}"
            );
        }
    }
}

/// C1.
#[tokio::test]
async fn conflict_of_two_lists_is_refused_with_both_places() {
    let route = json!({"path": "/items/{id}", "methods": ["GET", "PUT"], "hosts": ["a.test", "b.test"], "status": 200});
    let policy = json!({"policies": {"paths": [{"path": "/a", "limits": ["1/s"]}]}});
    for (first, second, places) in [
        (
            routes("a", route.clone()),
            routes(
                "b",
                json!({"path": "/items/:key", "methods": ["PUT"], "host": "b.test", "status": 204}),
            ),
            [
                "groups.a.routes.0 in gateway/a.json",
                "groups.b.routes.0 in gateway/b.json",
            ],
        ),
        (
            json!({"gateway": policy}),
            group("b", policy.clone()),
            [
                "gateway.policies.paths.0 in gateway/a.json",
                "groups.b.policies.paths.0 in gateway/b.json",
            ],
        ),
        (
            routes("a", route.clone()),
            routes("a", json!({"path": "/other", "status": 200})),
            ["entries of gateway/a.json", "gateway/b.json would replace"],
        ),
    ] {
        let files = [("gateway/a.json", first), ("gateway/b.json", second)];
        let error = apply(&center(), &files).await.unwrap_err();
        assert!(places.iter().all(|place| error.contains(place)), "{error}");
    }

    let other_method =
        json!({"path": "/items/{id}", "methods": ["POST"], "host": "a.test", "status": 200});
    let files = [
        ("gateway/a.json", routes("a", route)),
        ("gateway/b.json", routes("b", other_method)),
    ];
    apply(&center(), &files).await.unwrap();
}

/// C4, G4.
#[tokio::test]
async fn fault_in_an_apply_is_refused_with_its_document() {
    let open = (
        "gateway/a.json",
        routes("a", json!({"path": "/**", "url": "http://a"})),
    );
    for (path, tree, reason) in [
        (
            "gateway/b.json",
            routes(
                "b",
                json!({"path": "/admin/", "url": "http://a", "allow": "10.0.0.0/8"}),
            ),
            "gateway.groups.b.routes.0.path: /admin/ is not a prefix",
        ),
        (
            "gateway/b.json",
            group(
                "b",
                json!({"policies": {"paths": [{"path": "/a", "limits": ["1/sec0nd"]}]}}),
            ),
            "gateway.groups.b.policies.paths.0.limits.0: expected a rate",
        ),
        (
            "gateway/b.json",
            group(
                "b",
                json!({"policies": {"paths": [{"path": "/a", "methods": ["DELTE"]}]}}),
            ),
            "gateway.groups.b.policies.paths.0.methods: ",
        ),
        (
            "gateway/b.json",
            group("b", json!({"policies": {"load-shedding": true}})),
            "only `paths` in a group",
        ),
        (
            "gateway/b.json",
            group("b", json!({"route": []})),
            "did you mean routes?",
        ),
        (
            "gateway/b.json",
            routes("b", json!({"path": "/b", "url": "${shop}"})),
            "${shop} is not configured",
        ),
        (
            "shop/b.json",
            routes("b", json!({"path": "/b", "status": 200})),
            "move it into the directory gateway",
        ),
    ] {
        let center = center();
        let error = apply(&center, &[open.clone(), (path, tree)])
            .await
            .unwrap_err();
        assert!(error.starts_with(path) && error.contains(reason), "{error}");
        assert_eq!(center.document_names("default").await.unwrap(), []);
    }
}

/// No order of single publications makes these changes.
#[tokio::test]
async fn documents_are_checked_as_they_will_be_afterwards() {
    let center = center();
    let route = |key: &str| json!({"path": "/shop/**", "url": format!("${{{key}}}")});
    let values = |key: &str| ("gateway/values.json", json!({key: "http://a"}));
    let first = (
        "gateway/all.json",
        json!({"gateway": {"routes": [route("old")]}}),
    );
    apply(&center, &[first, values("old")]).await.unwrap();

    let moved = ("gateway/shop.json", routes("shop", route("new")));
    apply(&center, &[moved.clone(), values("new")])
        .await
        .unwrap();

    let error = apply(&center, &[moved]).await.unwrap_err();
    assert!(error.contains("${new} is not configured"), "{error}");
}
