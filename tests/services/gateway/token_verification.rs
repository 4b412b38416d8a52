//! A service verifies tokens without the private key.

use std::{fs, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use catena_app::{
    Access, App, AuthSource, Identity, Keyring, Service, Settings,
    auth::{AuthSettings, revoke},
    axum::{Router, routing::get},
};
use catena_client::Kv;
use catena_gateway::handlers;
use framework::{Cluster, Setup, Target, wait_until};

use crate::fixture::{
    STEP_TIMEOUT,
    http_client::{Client, Response, Version},
};

/// A service whose handlers return the sender of the request. With authentication, it also publishes
/// its keys as a gateway does.
struct Shop {
    app: App,
    address: SocketAddr,
}

impl Shop {
    async fn start(kv: Arc<dyn Kv>, auth: Option<&Path>) -> Self {
        let settings = Settings::new("shop")
            .listen("127.0.0.1:0")
            .drain_delay(Duration::ZERO)
            .auth(auth.map(|file| AuthSource::File(file.to_owned())));
        let app = App::with_store(kv, settings).unwrap();

        let sender = get(async |identity: Identity| identity.subject().to_owned());
        let keys = app.authenticator().map(handlers::auth::router);
        let router = Router::new().route("/{*rest}", sender);
        let service = Service::new("shop")
            .http(router.merge(keys.unwrap_or_default()))
            .access("/.well-known/**", Access::Public)
            .without_registration();
        let address = app.start(service).await.unwrap().address();
        Self { app, address }
    }

    async fn get(&self, path: &str, token: &str) -> Response {
        let mut client = Client::connect(Version::Http1, self.address).await;
        let value = format!("Bearer {token}");
        let headers = [("authorization", value.as_str())];
        client.call_with("GET", path, &headers, "").await
    }

    async fn wait_for(&self, status: u16, token: &str) {
        wait_until("the status changes", STEP_TIMEOUT, async || {
            (self.get("/me", token).await.status == status).then_some(())
        })
        .await
        .unwrap();
    }
}

async fn store() -> (Cluster, Arc<dyn Kv>) {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await;
    let store = store.unwrap();
    let kv = store.members[0].embedded().unwrap();
    (store, kv)
}

/// Writes settings with a new key. Returns them, and a token that the key has signed.
async fn new_key(kv: Arc<dyn Kv>, file: &Path) -> (AuthSettings, String) {
    let access = "  access: [{ path: '/admin/*', scopes: [admin] }]\n";
    fs::write(file, AuthSettings::template("catena").unwrap() + access).unwrap();
    let source = AuthSource::File(file.to_owned());
    let settings = source.read(kv, "default", Keyring::default()).await;
    let settings = settings.unwrap();
    let token = settings.sign("ann", &[], Duration::from_secs(600)).unwrap();
    (settings, token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn public_settings_follow_rotation_and_revocation() {
    let (_store, kv) = store().await;
    let dir = tempfile::tempdir().unwrap();
    let (private, public) = (dir.path().join("a.yaml"), dir.path().join("b.yaml"));
    let (settings, old_token) = new_key(kv.clone(), &private).await;
    fs::write(&public, settings.public_file(None).unwrap()).unwrap();
    let shop = Shop::start(kv.clone(), Some(&public)).await;
    assert_eq!(shop.get("/me", &old_token).await.status, 200);
    assert_eq!(shop.get("/admin/a/b", &old_token).await.status, 403);

    let (settings, token) = new_key(kv.clone(), &private).await;
    fs::write(&public, settings.public_file(None).unwrap()).unwrap();
    shop.wait_for(200, &token).await;
    assert_eq!(shop.get("/me", &old_token).await.status, 401);

    revoke(&*kv, "default", &token).await.unwrap();
    shop.wait_for(401, &token).await;
    shop.app.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn public_settings_can_name_the_keys_of_a_gateway() {
    let (_store, kv) = store().await;
    let dir = tempfile::tempdir().unwrap();
    let (private, public) = (dir.path().join("a.yaml"), dir.path().join("b.json"));
    let (settings, token) = new_key(kv.clone(), &private).await;
    let issuer = Shop::start(kv.clone(), Some(&private)).await;
    let url = format!("http://{}/.well-known/jwks.json", issuer.address);
    fs::write(&public, settings.public_file(Some(&url)).unwrap()).unwrap();
    let shop = Shop::start(kv, Some(&public)).await;
    assert_eq!(shop.get("/me", &token).await.status, 200);
    // The token of a request for a public path is not read.
    let public = shop.get("/.well-known/me", &token).await;
    assert_eq!(public.reason(), "TOKEN_MISSING");
    shop.app.shut_down().await;
    issuer.app.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_that_needs_an_identity_asks_for_the_flag() {
    let (_store, kv) = store().await;
    let shop = Shop::start(kv, None).await;
    let response = shop.get("/me", "token").await;
    assert_eq!(response.status, 500);
    assert_eq!(response.reason(), "AUTH_NOT_CONFIGURED");
    let body = response.json();
    assert!(body["message"].as_str().unwrap().contains("--auth"));
    shop.app.shut_down().await;
}
