//! Which instance gets a call: canary releases, the settings in `upstreams`, readiness, and the
//! names of other frameworks.

use std::{collections::BTreeSet, time::Duration};

use catena_api::example::{
    UserRequest, UserResponse,
    user_service_client::UserServiceClient,
    user_service_server::{UserService, UserServiceServer},
};
use catena_app::{
    App, NO_INSTANCE, Service, ServiceClient, Settings, Success, Transport,
    axum::{Router, routing::any},
    tonic::{self, Request, Response, Status},
};
use catena_client::request;
use catena_config::{Change, ConfigCenter, DocumentName, ExpectedVersion};
use catena_registry::{Discovery, ServiceName, Status as InstanceStatus};
use catena_server::TemporaryMember;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

/// Time limit for waits, so that a failing test does not hang.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The number of calls over each protocol that show which instances are in use.
const CALLS: usize = 40;

/// A store, and the programs on it.
struct Fixture {
    member: TemporaryMember,
}

impl Fixture {
    fn start() -> Self {
        let member = TemporaryMember::start().unwrap();
        Self { member }
    }

    fn app(&self, settings: Settings) -> App {
        self.app_that_drains(settings.drain_delay(Duration::ZERO))
    }

    fn app_that_drains(&self, settings: Settings) -> App {
        App::with_store(self.member.kv(), settings.listen("127.0.0.1:0")).unwrap()
    }

    /// Starts an instance of `shop` that answers with its id, and waits until it is registered.
    async fn shop(&self, id: &'static str, with: impl FnOnce(Settings) -> Settings) -> App {
        let settings = Settings::new("shop").id(id).drain_delay(Duration::ZERO);
        let app = self.app_that_drains(with(settings));
        app.start(shop(id)).await.unwrap();
        wait_until(async || app.health().is_ready()).await;
        app
    }

    async fn put(&self, key: &str, value: &str) {
        let put = request::put(key.to_owned(), value.to_owned());
        self.member.kv().put(put).await.unwrap();
    }

    async fn publish(&self, application: &str, document: Value) {
        let name = DocumentName::new("default", application, "calls.json").unwrap();
        let change = Change {
            content: document.to_string().into(),
            ..Change::default()
        };
        let center = ConfigCenter::new(self.member.kv());
        center
            .publish(&name, change, ExpectedVersion::Any)
            .await
            .unwrap();
    }

    /// Publishes how all programs call `shop`.
    async fn publish_shop(&self, settings: Value) {
        self.publish("_shared", json!({"upstreams": {"shop": settings}}))
            .await;
    }
}

fn shop(id: &'static str) -> Service {
    let routes = Router::new().route("/id", any(async move || Success::new(id)));
    let grpc = UserServiceServer::new(Named(id));
    Service::new("shop").http(routes).grpc(grpc)
}

struct Named(&'static str);

#[tonic::async_trait]
impl UserService for Named {
    async fn get_user(&self, _: Request<UserRequest>) -> Result<Response<UserResponse>, Status> {
        Ok(Response::new(UserResponse {
            name: self.0.to_owned(),
            ..UserResponse::default()
        }))
    }
}

/// The clients of a service over both protocols.
struct Clients {
    http: ServiceClient,
    grpc: UserServiceClient<Transport>,
}

impl Clients {
    fn new(app: &App, service: &str) -> Self {
        Self {
            http: app.http_client(service).unwrap().with_timeout(TIMEOUT),
            grpc: UserServiceClient::new(app.grpc_stream_client(service).unwrap()),
        }
    }

    async fn call_grpc(&self, session: &str) -> String {
        let mut request = Request::new(UserRequest::default());
        request
            .metadata_mut()
            .insert("x-session", session.parse().unwrap());
        let response = self.grpc.clone().get_user(request).await;
        response.unwrap().into_inner().name
    }

    /// The instances that answer. The calls are not idempotent, and none may fail.
    async fn used(&self) -> Vec<String> {
        let (mut http, mut grpc) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..CALLS {
            http.insert(self.http.post::<String>("/id", &()).await.unwrap());
            grpc.insert(self.call_grpc("one").await);
        }
        match http == grpc {
            true => http.into_iter().collect(),
            false => vec![format!("{http:?} over HTTP, but {grpc:?} over gRPC")],
        }
    }

    async fn wait_until_used(&self, expected: &[&str]) {
        wait_until(async || self.used().await == expected).await;
    }
}

async fn wait_until(mut check: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !check().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.unwrap();
}

fn canary_at(percent: u32) -> Value {
    json!({"split": [{"weight": 100 - percent}, {"version": "2", "weight": percent}]})
}

#[tokio::test]
async fn canary_goes_from_0_to_100_percent_and_stops_without_a_failed_call() {
    let fixture = Fixture::start();
    fixture.publish_shop(canary_at(0)).await;
    let _stable = fixture.shop("stable", |it| it).await;
    // Without a delay, the canary could close a connection on which a call is just being sent.
    let with_delay = |it: Settings| it.version("2").drain_delay(Duration::from_secs(2));
    let canary = fixture.shop("canary", with_delay).await;
    // The program has no code for the settings, and even its first calls follow them.
    let clients = Clients::new(&fixture.app(Settings::new("web")), "shop");
    assert_eq!(clients.used().await, ["stable"]);
    fixture.publish_shop(canary_at(50)).await;
    clients.wait_until_used(&["canary", "stable"]).await;
    fixture.publish_shop(canary_at(100)).await;
    clients.wait_until_used(&["canary"]).await;
    tokio::join!(canary.shut_down(), clients.wait_until_used(&["stable"]));
}

#[tokio::test]
async fn share_of_killed_canaries_goes_to_the_other_instances() {
    let fixture = Fixture::start();
    let _stable = fixture.shop("stable", |it| it).await;

    // The socket keeps its port, and refuses connections because it does not listen.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();

    // macOS would not answer at all for a socket that is only bound.
    let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let closed = closed.connect(peer.local_addr().unwrap()).await.unwrap();
    let address = closed.local_addr().unwrap();

    // More instances than a call has attempts.
    for id in 0..12 {
        let endpoints = [format!("http://{address}"), format!("grpc://{address}")];
        let id = id.to_string();
        let value =
            json!({"v": 1, "id": id, "service": "shop", "version": "2", "endpoints": endpoints});
        fixture
            .put(
                &format!("/registry/v1/default/shop/{id}"),
                &value.to_string(),
            )
            .await;
    }

    for percent in [50, 100] {
        fixture.publish_shop(canary_at(percent)).await;
        let clients = Clients::new(&fixture.app(Settings::new("web")), "shop");
        assert_eq!(clients.used().await, ["stable"]);
    }
}

#[tokio::test]
async fn zones_labels_and_subsets_change_while_a_program_runs() {
    let fixture = Fixture::start();
    let _a = fixture.shop("a", |it| it.zone("east")).await;
    let _b = fixture
        .shop("b", |it| it.zone("west").label("disk", "ssd"))
        .await;
    let web = fixture.app(Settings::new("web").zone("east"));
    let clients = Clients::new(&web, "shop");
    assert_eq!(clients.used().await, ["a"]);

    fixture
        .publish_shop(json!({"zones": "ignore", "balance": "rr"}))
        .await;
    clients.wait_until_used(&["a", "b"]).await;
    fixture
        .publish_shop(json!({"zones": "ignore", "balance": "rr", "subset": 1}))
        .await;

    let is_one_instance = |used: Vec<String>| used == ["a"] || used == ["b"];
    wait_until(async || is_one_instance(clients.used().await)).await;
    let shop = ServiceName::new("shop").unwrap();
    assert_eq!(web.registry().subscribers(&shop).await.unwrap().len(), 1);

    fixture
        .publish_shop(json!({"labels": {"disk": "ssd"}}))
        .await;
    clients.wait_until_used(&["b"]).await;
    wait_until(async || web.registry().subscribers(&shop).await.unwrap().is_empty()).await;
}

#[tokio::test]
async fn hash_key_keeps_calls_on_one_instance_and_overrides_the_key_in_the_store() {
    let fixture = Fixture::start();
    let _a = fixture.shop("a", |it| it).await;
    let _b = fixture.shop("b", |it| it).await;
    fixture
        .put("/registry-service/v1/default/shop", r#"{"lb":"rr"}"#)
        .await;
    let web = fixture.app(Settings::new("web"));
    let clients = Clients::new(&web, "shop");
    assert_ne!(
        clients.call_grpc("one").await,
        clients.call_grpc("one").await
    );

    let settings = json!({"shop": {"hash-key": {"header": "x-session"}}});
    web.set_upstreams(&serde_json::from_value(settings).unwrap());
    let mut used = BTreeSet::new();
    for session in (0..CALLS).map(|number| number.to_string()) {
        let first = clients.call_grpc(&session).await;
        assert_eq!(clients.call_grpc(&session).await, first);
        used.insert(first);
    }
    assert_eq!(used.len(), 2);
}

#[tokio::test]
async fn invalid_upstreams_do_not_affect_the_other_configuration() {
    let fixture = Fixture::start();
    let _shop = fixture.shop("a", |it| it).await;
    fixture
        .publish("web", json!({"upstreams": ["nginx"], "rate": 1}))
        .await;

    let web = fixture.app(Settings::new("web"));
    let clients = Clients::new(&web, "shop");
    assert_eq!(clients.used().await, ["a"]);

    let mut config = web.config::<Value>().await.unwrap();
    assert_eq!(config.load()["rate"], 1);
    fixture
        .publish("web", json!({"upstreams": 7, "rate": 2}))
        .await;
    let changed = timeout(TIMEOUT, config.changed()).await.unwrap();
    assert_eq!(changed.unwrap()["rate"], 2);
}

#[tokio::test]
async fn instance_gets_calls_only_while_it_is_ready() {
    let fixture = Fixture::start();
    fixture.publish_shop(json!({"balance": "rr"})).await;
    let web = fixture.app(Settings::new("web"));
    let status = async || {
        let found = web
            .registry()
            .instances(&ServiceName::new("shop").unwrap())
            .await;
        found
            .unwrap()
            .instances
            .first()
            .map(|instance| instance.status)
    };
    let slow = fixture.app(Settings::new("shop").id("a"));
    let set_database =
        |state: Result<(), &str>| slow.health().set("database", state.map_err(Into::into));
    set_database(Err("not open yet"));
    slow.start(shop("a")).await.unwrap();
    wait_until(async || status().await == Some(InstanceStatus::Starting)).await;
    let clients = Clients::new(&web, "shop");
    let error = clients.http.get::<String>("/id").await.unwrap_err();
    assert!(error.is(&NO_INSTANCE), "{error}");

    let _b = fixture.shop("b", |it| it).await;
    set_database(Ok(()));
    wait_until(async || status().await == Some(InstanceStatus::Up)).await;
    clients.wait_until_used(&["a", "b"]).await;
    set_database(Err("no answer"));
    wait_until(async || status().await == Some(InstanceStatus::Down)).await;
    clients.wait_until_used(&["b"]).await;
    // The check of another service in the process does not count.
    slow.assign_check("database", "stock");
    wait_until(async || status().await == Some(InstanceStatus::Up)).await;
}

#[tokio::test]
async fn instance_that_others_registered_gets_no_calls_while_it_is_not_ready() {
    let fixture = Fixture::start();
    fixture.publish_shop(json!({"balance": "rr"})).await;
    let _a = fixture.shop("a", |it| it).await;
    let other = fixture.app(Settings::new("other"));
    let running = other.start(shop("b").without_registration()).await.unwrap();
    fixture
        .put("/services/shop/b", &running.address().to_string())
        .await;
    let clients = Clients::new(&fixture.app(Settings::new("web")), "shop");
    clients.wait_until_used(&["a", "b"]).await;
    other.health().set("database", Err("no answer".to_owned()));
    clients.wait_until_used(&["a"]).await;
}

#[tokio::test]
async fn services_of_kratos_and_go_zero_are_called_under_their_own_names() {
    let fixture = Fixture::start();
    let _shop = fixture.shop("own", |it| it).await;
    let other = fixture.app(Settings::new("other"));
    let running = other
        .start(shop("foreign").without_registration())
        .await
        .unwrap();
    let address = running.address();
    let endpoints = [format!("http://{address}"), format!("grpc://{address}")];
    let kratos = json!({"id": "1", "name": "shop/Greeter", "endpoints": endpoints});
    fixture
        .put("/microservices/shop/Greeter/1", &kratos.to_string())
        .await;

    for name in ["Order.Rpc", "shop/order"] {
        fixture
            .put(&format!("{name}/7587862094724130561"), &address.to_string())
            .await;
    }

    let web = fixture.app(Settings::new("web"));
    assert_eq!(Clients::new(&web, "shop/Greeter").used().await, ["foreign"]);
    for name in ["Order.Rpc", "shop/order"] {
        assert_eq!(Clients::new(&web, name).call_grpc("one").await, "foreign");
    }

    // Their keys have the prefixes of `shop`, but they are not its instances.
    let shop = web
        .registry()
        .instances(&ServiceName::new("shop").unwrap())
        .await
        .unwrap();
    assert_eq!((shop.instances.len(), shop.skipped), (1, 0));
}
