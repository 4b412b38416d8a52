//! A change of the documents is refused if it adds a hole.

use std::sync::Arc;

use catena_app::module::config_center;
use catena_client::{Kv, request};
use catena_config::{Change, ConfigCenter, DocumentName, ExpectedVersion, GrayRule};
use framework::fake_store::FakeStore;

use crate::{GatewayModule, stored_holes};

const OPEN: &str = "{ path: /**, url: 'http://a' }";
const LEAKING: &str = "{ path: /admin/, url: 'http://a', allow: 10.0.0.0/8 }";
const TIGHT: &str = "{ path: /admin/**, url: 'http://a', allow: 10.0.0.0/8 }";
const FOR_ONE_HOST: &str = "{ path: /**, host: admin.test, scopes: [admin] }";

struct Store {
    kv: Arc<dyn Kv>,
    center: ConfigCenter,
}

impl Store {
    fn new() -> Self {
        let kv: Arc<dyn Kv> = FakeStore::new().kv();
        Self {
            center: config_center(kv.clone(), &[&GatewayModule], None),
            kv,
        }
    }

    /// Publishes without any check, as an earlier release may have.
    async fn store(&self, document: &str, text: &str) {
        put(&ConfigCenter::new(self.kv.clone()), document, text)
            .await
            .unwrap();
    }

    async fn put(&self, document: &str, text: &str) -> Result<(), String> {
        put(&self.center, document, text).await
    }

    /// Records access rules as a gateway with `--auth FILE` does.
    async fn record_file(&self, rules: &'static str) {
        let put = request::put("/gateway/v1/default/access-rules", rules);
        self.kv.put(put).await.unwrap();
    }
}

fn name(document: &str) -> DocumentName {
    let (application, name) = document.split_once('/').unwrap();
    DocumentName::new("default", application, name).unwrap()
}

async fn put(center: &ConfigCenter, document: &str, text: &str) -> Result<(), String> {
    let change = Change {
        content: text.to_owned().into(),
        ..Change::default()
    };
    let published = center
        .publish(&name(document), change, ExpectedVersion::Any)
        .await;
    published.map(drop).map_err(|error| error.to_string())
}

fn routes(routes: &[&str]) -> String {
    format!("gateway: {{ routes: [{}] }}", routes.join(", "))
}

/// Settings whose key only the gateways know.
fn auth(rules: &str) -> String {
    let issuer = "{ issuer: a, audience: a, keys: [{ id: a, algorithm: ES256, key: '${KEY}' }] }";
    format!("auth: {{ issuers: [{issuer}], access: [{rules}] }}")
}

#[track_caller]
fn assert_refused(outcome: Result<(), String>, cause: &str) {
    let error = outcome.unwrap_err();
    assert!(error.contains(cause), "{error}");
}

/// G4.
#[tokio::test]
async fn no_kind_of_change_adds_a_hole() {
    let store = Store::new();
    let (document, leaking) = ("gateway/routes.yaml", routes(&[OPEN, LEAKING]));
    let escape = "GET /admin/x escapes it: write /admin/{*rest}";

    assert_refused(store.put(document, &leaking).await, escape);
    assert_refused(store.put("_shared/routes.yaml", &leaking).await, escape);
    let forced = store.center.clone().without_parsers();
    assert_refused(put(&forced, document, &leaking).await, escape);

    store.store(document, &leaking).await;
    store.put(document, &routes(&[OPEN, TIGHT])).await.unwrap();
    let rollback = forced
        .rollback(&name(document), 1, "", ExpectedVersion::Any)
        .await;
    assert_refused(
        rollback.map(drop).map_err(|error| error.to_string()),
        escape,
    );

    let gray: GrayRule =
        serde_json::from_value(serde_json::json!({"match": {"percent": 5}, "content": leaking}))
            .unwrap();
    let set = forced.set_gray_rule(&name(document), "a", &gray).await;
    assert_refused(set.map_err(|error| error.to_string()), escape);

    // The later document hides this one.
    store.store("gateway/old.yaml", &leaking).await;
    let deleted = forced.delete(&name(document), ExpectedVersion::Any).await;
    assert_refused(deleted.map_err(|error| error.to_string()), escape);
}

/// G4.
#[tokio::test]
async fn old_hole_is_reported_and_blocks_no_other_change() {
    let store = Store::new();
    let document = "gateway/routes.yaml";
    store.store(document, &routes(&[OPEN, LEAKING])).await;
    let found = stored_holes(&store.center, "default").await;
    assert_eq!(found[0].0, "gateway.routes.1.path");

    let (new, moved) = ("{ path: /news, status: 200 }", OPEN.replace("//a", "//b"));
    store
        .put(document, &routes(&[new, LEAKING, &moved]))
        .await
        .unwrap();

    let second = LEAKING.replace("admin", "staff");
    assert_refused(
        store
            .put(document, &routes(&[OPEN, LEAKING, &second]))
            .await,
        "/staff/x",
    );

    store.put(document, &routes(&[OPEN, TIGHT])).await.unwrap();
    assert_eq!(stored_holes(&store.center, "default").await, []);
}

#[tokio::test]
async fn values_that_only_the_gateways_know_hide_no_hole() {
    let store = Store::new();
    let open = "{ path: /**, url: '${SHOP}', timeout: '${TIMEOUT}' }";
    let admin = "{ path: /admin/**, url: '${SHOP}', allow: '${OFFICE}' }";
    let on_host = |host| format!("{{ path: /admin/**, host: '${{{host}}}', status: 403 }}");

    for (second, escape) in [
        (admin.replace("/**", "/"), "GET /admin/x"),
        (
            format!("{admin}, {{ path: /admin/a, service: '${{NAME}}' }}"),
            "GET /admin/a",
        ),
        (
            format!("{}, {}", on_host("A"), on_host("B")),
            "other.invalid/admin/x",
        ),
    ] {
        assert_refused(
            store
                .put("gateway/routes.yaml", &routes(&[open, &second]))
                .await,
            escape,
        );
    }
    store
        .put("gateway/routes.yaml", &routes(&[open, admin]))
        .await
        .unwrap();
}

/// G4.
#[tokio::test]
async fn routes_and_access_rules_are_checked_together_in_either_order() {
    let escape = "routes.0 also serves GET other.invalid/x";

    let store = Store::new();
    store
        .put("auth/auth.yaml", &auth(FOR_ONE_HOST))
        .await
        .unwrap();
    assert_refused(
        store.put("gateway/routes.yaml", &routes(&[OPEN])).await,
        escape,
    );

    let store = Store::new();
    store
        .put("gateway/routes.yaml", &routes(&[OPEN]))
        .await
        .unwrap();
    assert_refused(
        store.put("auth/auth.yaml", &auth(FOR_ONE_HOST)).await,
        escape,
    );

    let store = Store::new();
    store
        .record_file(r#"[{"path": "/**", "hosts": ["admin.test"], "scopes": ["admin"]}]"#)
        .await;
    assert_refused(
        store.put("gateway/routes.yaml", &routes(&[OPEN])).await,
        escape,
    );
}

#[tokio::test]
async fn access_rule_is_refused_unless_the_file_of_the_gateways_has_it() {
    let store = Store::new();
    let (known, new) = (
        "{ path: /a/**, scopes: [a] }",
        "{ path: /b/**, scopes: [b] }",
    );
    store
        .record_file(r#"[{"path": "/a/**", "scopes": ["a"]}]"#)
        .await;

    store.put("auth/public.yaml", &auth(known)).await.unwrap();
    let both = auth(&format!("{known}, {new}"));
    assert_refused(
        store.put("auth/public.yaml", &both).await,
        "auth.access.1: the gateways read",
    );

    store.record_file("null").await;
    store.put("auth/public.yaml", &both).await.unwrap();
}
