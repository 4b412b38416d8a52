//! Services that register, call each other, follow their configuration and shut down, on a store in
//! the same process.

#![allow(clippy::unwrap_used, reason = "a test")]

mod balancing;
mod traces;

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use catena_api::example::{
    UserRequest, UserResponse,
    user_service_client::UserServiceClient,
    user_service_server::{UserService, UserServiceServer},
};
use catena_api::user::{GetUserRequest, users_client::UsersClient};
use catena_app::{
    App, AuthSource, BREAKER_OPEN, Error, Outbound, RequestContext, Result, RunningService, Scheme,
    ServerTlsFiles, Service, ServiceClient, Settings, Success, Transport,
    axum::{
        Json, Router,
        extract::Path,
        routing::{get, post},
    },
    balanced_transport, reasons,
    tonic::{self, Request, Response, Status},
};
use catena_config::{AppName, Change, ConfigCenter, DocumentName, ExpectedVersion};
use catena_registry::{
    Discovery, ServiceName,
    channel::{Channel, ChannelOptions, HttpClient},
};
use catena_server::TemporaryMember;
use catena_telemetry::log::{LogConfig, Output};
use http::{HeaderMap, HeaderValue, header};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// Time limit for waits, so that a failing test does not hang.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A store, and an application on it.
struct Fixture {
    member: TemporaryMember,
    app: App,
}

impl Fixture {
    fn start() -> Self {
        Self::start_with(Settings::new("shop"))
    }

    fn start_with(settings: Settings) -> Self {
        let member = TemporaryMember::start().unwrap();
        let settings = settings.listen("127.0.0.1:0").drain_delay(Duration::ZERO);
        let app = App::with_store(member.kv(), settings).unwrap();
        Self { member, app }
    }

    /// Starts a service, and waits until others can find it.
    async fn serve(&self, service: Service) -> RunningService {
        let running = self.app.start(service).await.unwrap();
        let mut checks = self.app.health().subscribe();
        let ready = checks.wait_for(|checks| checks.values().all(Option::is_none));
        ready.await.unwrap();
        running
    }

    async fn stop(self) {
        self.app.shut_down().await;
        drop(self.app);
        drop(self.member);
    }
}

#[derive(Debug, Deserialize, PartialEq, Serialize)]
struct Order {
    item: String,
}

async fn order(Path(id): Path<u32>) -> Result<Success<Order>> {
    match id {
        1 => Ok(Success::new(Order {
            item: "tea".to_owned(),
        })),
        _ => Err(Error::new(404, "ORDER_NOT_FOUND", "no such order")),
    }
}

fn routes() -> Router {
    Router::new().route("/orders/{id}", get(order)).route(
        "/orders",
        post(async |Json(order): Json<Order>| Success::new(order)),
    )
}

#[tokio::test]
async fn http_service_is_found_and_called() {
    let fixture = Fixture::start();
    let app = &fixture.app;
    let running = fixture.serve(Service::new("orders").http(routes())).await;
    let orders = app.http_client("orders").unwrap();
    let found: Order = orders.get("/orders/1").await.unwrap();
    assert_eq!(found.item, "tea");
    assert_eq!(
        orders.post::<Order>("/orders", &found).await.unwrap(),
        found
    );
    let error = orders.get::<Order>("/orders/2").await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (404, "ORDER_NOT_FOUND"));
    // Errors of axum and of the router are envelopes too, or this client would not know the reason.
    let error = orders.post::<Order>("/orders", &"text").await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (422, "VALIDATION_FAILED"));
    let error = orders.get::<Order>("/nothing").await.unwrap_err();
    assert!(error.is(&reasons::ROUTE_NOT_FOUND), "{error}");
    let error = orders.delete::<Order>("/orders/1").await.unwrap_err();
    assert!(error.is(&reasons::METHOD_NOT_ALLOWED), "{error}");

    let service = ServiceName::new("orders").unwrap();
    let listed = app.registry().instances(&service).await.unwrap().instances;
    assert_eq!(listed[0].id, running.id());
    assert_eq!(listed[0].endpoints[0].port, running.address().port());
    let metrics = app.metrics().render().unwrap();
    assert!(metrics.contains("route=\"/orders/{id}\""), "{metrics}");
    fixture.stop().await;
}

#[tokio::test]
async fn only_clients_of_services_in_the_registry_send_the_authorization() {
    let fixture = Fixture::start();
    let app = &fixture.app;
    let is_authorized =
        get(async |headers: HeaderMap| Success::new(headers.contains_key(header::AUTHORIZATION)));
    let routes = Router::new().route("/authorized", is_authorized);
    fixture.serve(Service::new("shop").http(routes)).await;
    let inside = app.http_client("shop").unwrap();
    let service = ServiceName::new("shop").unwrap();
    let options = ChannelOptions::default();
    let client = HttpClient::connect(&app.registry(), &service, None, options).await;
    let outside = ServiceClient::new(&service, client.unwrap());

    let context = RequestContext::new(&http::Request::new(()));
    context.set_authorization(HeaderValue::from_static("Bearer token"));
    let calls = async {
        let inside: bool = inside.get("/authorized").await.unwrap();
        let outside: bool = outside.get("/authorized").await.unwrap();
        (inside, outside)
    };
    assert_eq!(context.scope(calls).await, (true, false));
    fixture.stop().await;
}

#[tokio::test]
async fn only_grpc_channels_of_the_app_send_the_authorization() {
    let fixture = Fixture::start();
    let app = &fixture.app;
    let users = Service::new("users").grpc(UserServiceServer::new(Users));
    fixture.serve(users).await;
    let inside = app.grpc_client("users").unwrap();
    let service = ServiceName::new("users").unwrap();
    let options = ChannelOptions::default();
    let channel = Channel::connect(&app.registry(), &service, None, options).await;
    let outside = balanced_transport(channel.unwrap(), &Outbound::default());

    // Returns the header that the service gets. `own` is a header that the caller sets.
    let header_sent = async |transport: &Transport, own: Option<&str>| {
        let mut request = Request::new(UserRequest {
            user_id: AUTHORIZATION.to_owned(),
        });
        if let Some(own) = own {
            let own = own.parse().unwrap();
            request.metadata_mut().insert("authorization", own);
        }
        let mut users = UserServiceClient::new(transport.clone());
        users.get_user(request).await.unwrap().into_inner().name
    };
    let context = RequestContext::new(&http::Request::new(()));
    context.set_authorization(HeaderValue::from_static("Bearer user"));
    let calls = async {
        assert_eq!(header_sent(&inside, None).await, "Bearer user");
        assert_eq!(header_sent(&outside, None).await, "");
        assert_eq!(
            header_sent(&outside, Some("Bearer own")).await,
            "Bearer own"
        );
    };
    context.scope(calls).await;
    fixture.stop().await;
}

#[tokio::test]
async fn failing_service_is_spared_until_it_recovers() {
    let fixture = Fixture::start();
    let app = &fixture.app;
    let is_failing = Arc::new(AtomicBool::new(true));
    let failing = is_failing.clone();
    let buy = post(async move || match failing.load(SeqCst) {
        true => Err(Error::new(503, "SOLD_OUT", "come back later")),
        false => Ok(Success::new(())),
    });
    let routes = Router::new().route("/buy", buy);
    fixture.serve(Service::new("shop").http(routes)).await;
    let settings = json!({"shop": {"breaker": {"window": "1s", "min-calls": 5}}});
    app.set_upstreams(&serde_json::from_value(settings).unwrap());
    let shop = app.http_client("shop").unwrap();

    let until_refused = async {
        loop {
            let error = shop.post::<()>("/buy", &()).await.unwrap_err();
            if error.is(&BREAKER_OPEN) {
                return error;
            }
            assert_eq!(error.reason(), "SOLD_OUT");
        }
    };
    let refused = tokio::time::timeout(TIMEOUT, until_refused).await.unwrap();
    assert!(refused.retry_after().is_some());
    let metrics = app.metrics().render().unwrap();
    let open = r#"catena_upstream_breaker_state{service="shop",method="POST"}"#;
    assert!(metrics.contains(open), "{metrics}");

    is_failing.store(false, SeqCst);
    let until_answered = async { while shop.post::<()>("/buy", &()).await.is_err() {} };
    let answered = tokio::time::timeout(TIMEOUT, until_answered).await;
    answered.unwrap();
    fixture.stop().await;
}

/// The name of the user with this id is the `Authorization` header of the request.
const AUTHORIZATION: &str = "authorization";

struct Users;

#[tonic::async_trait]
impl UserService for Users {
    async fn get_user(
        &self,
        request: Request<UserRequest>,
    ) -> Result<Response<UserResponse>, Status> {
        let authorization = request.metadata().get("authorization");
        let authorization = authorization.map_or("", |value| value.to_str().unwrap());
        let authorization = authorization.to_owned();
        match request.into_inner().user_id.as_str() {
            "7" => Ok(Response::new(UserResponse {
                name: "Alice".to_owned(),
                ..UserResponse::default()
            })),
            AUTHORIZATION => Ok(Response::new(UserResponse {
                name: authorization,
                ..UserResponse::default()
            })),
            _ => Err(Error::new(404, "USER_NOT_FOUND", "no such user").into()),
        }
    }
}

#[tokio::test]
async fn grpc_and_http_share_a_port() {
    let fixture = Fixture::start();
    let app = &fixture.app;
    let both = Service::new("users")
        .grpc(UserServiceServer::new(Users))
        .descriptors(catena_api::SERVICES)
        .http(routes());
    fixture.serve(both).await;

    let mut users = UserServiceClient::new(app.grpc_client("users").unwrap());
    let request = |id: &str| UserRequest {
        user_id: id.to_owned(),
    };
    let user = users.get_user(request("7")).await.unwrap().into_inner();
    assert_eq!(user.name, "Alice");

    let error = Error::from(users.get_user(request("8")).await.unwrap_err());
    assert_eq!((error.code(), error.reason()), (404, "USER_NOT_FOUND"));

    let orders = app.http_client("users").unwrap();
    assert_eq!(orders.get::<Order>("/orders/1").await.unwrap().item, "tea");

    let mut unknown = UsersClient::new(app.grpc_client("users").unwrap());
    let status = unknown.get(GetUserRequest { id: 1 }).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::Unimplemented);

    let metrics = app.metrics().render().unwrap();
    let help = "# HELP catena_channel_calls_total";
    assert_eq!(metrics.matches(help).count(), 1, "{metrics}");
    fixture.stop().await;
}

#[tokio::test]
async fn service_with_tls_is_found_and_called() {
    let dir = tempfile::tempdir().unwrap();
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = (dir.path().join("own.pem"), dir.path().join("own.key"));
    std::fs::write(&certificate, own.cert.pem()).unwrap();
    std::fs::write(&key, own.signing_key.serialize_pem()).unwrap();

    let settings = Settings::new("shop").services_ca(certificate.to_str().unwrap());
    let fixture = Fixture::start_with(settings);
    let app = &fixture.app;

    let both = Service::new("users")
        .grpc(UserServiceServer::new(Users))
        .http(routes())
        .tls(Some(ServerTlsFiles {
            certificate,
            key,
            client_ca: None,
        }));
    fixture.serve(both).await;

    let service = ServiceName::new("users").unwrap();
    let listed = app.registry().instances(&service).await.unwrap().instances;
    let schemes: Vec<Scheme> = listed[0].endpoints.iter().map(|at| at.scheme).collect();
    assert_eq!(schemes, [Scheme::Https, Scheme::Grpcs]);

    let orders = app.http_client("users").unwrap();
    assert_eq!(orders.get::<Order>("/orders/1").await.unwrap().item, "tea");

    let mut users = UserServiceClient::new(app.grpc_client("users").unwrap());
    let request = UserRequest {
        user_id: "7".to_owned(),
    };
    let user = users.get_user(request).await.unwrap().into_inner();
    assert_eq!(user.name, "Alice");
    fixture.stop().await;
}

#[derive(Deserialize)]
struct Limits {
    #[serde(default)]
    rate: u32,
}

#[tokio::test]
async fn configuration_changes_while_the_program_runs() {
    let fixture = Fixture::start();
    let own: Limits = fixture.app.own_settings().await.unwrap();
    assert_eq!(own.rate, 0);

    let mut limits = fixture.app.config::<Limits>().await.unwrap();
    assert_eq!(limits.load().rate, 0);

    let name = DocumentName::new("default", "shop", "app.yaml").unwrap();
    let change = Change {
        content: "rate: 7\n".into(),
        ..Change::default()
    };
    let center = ConfigCenter::new(fixture.app.kv());
    let published = center.publish(&name, change, ExpectedVersion::Absent).await;
    assert_eq!(published.unwrap().version, 1);
    assert_eq!(limits.changed().await.unwrap().rate, 7);
    fixture.stop().await;
}

/// Waits until the store lists an instance that follows the documents of an application.
async fn wait_for_listener(app: &App, application: &str, instance: &str) {
    let center = ConfigCenter::new(app.kv());
    let application = AppName::new(app.namespace(), application).unwrap();
    let until_listed = async {
        let is_listed = async || {
            let listeners = center.listeners(&application).await.unwrap();
            listeners.contains_key(instance)
        };
        while !is_listed().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let listed = tokio::time::timeout(TIMEOUT, until_listed).await;
    listed.expect("the instance is listed");
}

#[tokio::test]
async fn registry_and_configuration_use_the_same_id() {
    let fixture = Fixture::start();
    // The port must be known before the service starts. Nothing else uses 127.0.0.2, so the port
    // stays free. macOS has only 127.0.0.1.
    let host = if cfg!(target_os = "linux") { 2 } else { 1 };
    let free = std::net::TcpListener::bind(format!("127.0.0.{host}:0")).unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);

    let settings = Settings::new("shop").listen(&address);
    let settings = settings.drain_delay(Duration::ZERO);
    let app = App::with_store(fixture.app.kv(), settings).unwrap();
    let _limits = app.config::<Limits>().await.unwrap();
    let running = app.start(Service::new("shop").http(routes()));
    let running = running.await.unwrap();
    wait_for_listener(&app, "shop", running.id()).await;
    app.shut_down().await;
    drop(app);
    fixture.stop().await;
}

#[tokio::test]
async fn each_process_follows_the_authentication_settings_with_an_id_of_its_own() {
    let fixture = Fixture::start();
    let mut processes = Vec::new();
    for name in ["orders", "users"] {
        let settings = Settings::new(name).listen("127.0.0.1:0");
        let settings = settings.drain_delay(Duration::ZERO);
        let settings = settings.auth(Some(AuthSource::Store));
        let app = App::with_store(fixture.app.kv(), settings).unwrap();
        let running = app.start(Service::new(name).http(routes()));
        let running = running.await.unwrap();
        processes.push((app, running));
    }

    for (app, running) in &processes {
        wait_for_listener(app, "auth", running.id()).await;
    }
    for (app, _running) in processes {
        app.shut_down().await;
    }
    fixture.stop().await;
}

#[tokio::test]
async fn shutdown_removes_the_instance_and_runs_the_futures_of_on_stop() {
    let fixture = Fixture::start();
    let app = fixture.app.clone();
    fixture.serve(Service::new("orders").http(routes())).await;
    let orders = app.http_client("orders").unwrap();
    orders.get::<Order>("/orders/1").await.unwrap();
    let (done, is_done) = tokio::sync::oneshot::channel();
    app.on_stop(async move { done.send(()).unwrap() });
    app.shut_down().await;
    is_done.await.unwrap();
    assert!(!app.health().is_ready());
    let keys = catena_client::request::get_prefix("/registry/v1/");
    assert_eq!(app.kv().range(keys).await.unwrap().count, 0);
    fixture.stop().await;
}

/// The response to a request on a new connection.
async fn get_once(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

/// Load balancers check `/readyz`, and send requests until it fails.
#[tokio::test]
async fn a_service_that_is_not_registered_reports_that_it_stops_and_still_answers() {
    let fixture = Fixture::start();
    let settings = Settings::new("gateway").listen("127.0.0.1:0");
    // The test ends long before the delay.
    let settings = settings.drain_delay(Duration::from_secs(3600));
    let app = App::with_store(fixture.app.kv(), settings).unwrap();

    let service = Service::new("gateway").http(routes());
    let running = app.start(service.without_registration()).await.unwrap();
    let requests = async {
        let mut checks = app.health().subscribe();
        let is_stopping = checks.wait_for(|checks| checks.values().any(Option::is_some));
        is_stopping.await.unwrap();
        let readiness = get_once(running.address(), "/readyz").await;
        assert!(readiness.starts_with("HTTP/1.1 503 "), "{readiness}");
        let order = get_once(running.address(), "/orders/1").await;
        assert!(order.starts_with("HTTP/1.1 200 "), "{order}");
        assert!(!app.closing().is_cancelled(), "streams end too early");
    };

    tokio::select! {
        () = app.shut_down() => panic!("the delay has not passed"),
        () = requests => {}
    }
    drop(app);
    fixture.stop().await;
}

#[tokio::test]
async fn mistakes_are_refused_before_anything_is_served() {
    let fixture = Fixture::start();
    let app = &fixture.app;
    for (service, expected) in [
        (
            Service::new("orders").listen("0.0.0.0:0", "--listen"),
            "other machines can reach 0.0.0.0:0",
        ),
        (
            Service::new("orders").listen("192.0.2.1:1", "--listen"),
            "cannot listen on 192.0.2.1:1",
        ),
        (Service::new("no name"), "invalid service name"),
        (
            Service::new("orders").tls(Some(ServerTlsFiles {
                certificate: "missing.pem".into(),
                key: "missing.key".into(),
                client_ca: None,
            })),
            "cannot use missing.pem",
        ),
    ] {
        let error = app.start(service.http(routes())).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    fixture.stop().await;
}

#[test]
fn events_of_the_program_are_logged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let log = LogConfig {
        outputs: vec![Output::File(path.clone())],
        ..LogConfig::default()
    };
    Settings::new("shop").log(log).start_log().unwrap();
    tracing::info!("opened the shop");
    tracing::info!(target: "hyper", "a detail of a library");
    let text = std::fs::read_to_string(path).unwrap();
    assert!(text.contains("opened the shop"), "{text}");
    assert!(!text.contains("a detail"), "{text}");
}
