//! The naming calls of Nacos' HTTP API: request by request, and with Nacos' own clients.

use anyhow::{Context, Result, ensure};
use catena_app::{App, Settings};
use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_gateway::nacos;
use catena_middleware::serve::{ConnectionLimits, ServerHandle, serve};
use catena_registry::{
    Discovery, Instance, Layout, RegisterOptions, Registrar, ServiceName, Status,
};
use framework::{Tool, http_request, programs, wait_until};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    config::{
        http_api::gateway,
        nacos::{Client, PACKAGE},
        nacos_clients::{go, java, program},
    },
    fixture::{Case, Fixture, STEP_TIMEOUT, case},
};

pub(crate) const CASES: &[Case] = &[
    case!(properties_are_mapped_in_both_directions),
    case!(beats_at_any_gateway_keep_an_instance_registered),
    case!(other_instances_are_listed_but_keep_their_registration),
    case!(requests_that_cannot_work_are_refused),
    case!(full_service_accepts_no_further_instance),
];

pub(crate) const CLIENT_CASES: &[Case] = &[
    case!(nacos_client_for_python_registers_and_lists),
    case!(nacos_client_for_go_registers_and_lists),
    case!(nacos_client_for_java_registers_and_lists),
];

/// The instance of most cases, as parameters. No case connects to it.
const SHOP: &str = "serviceName=shop&ip=127.0.0.1&port=1";

/// A gateway with the naming routes.
struct Gateway {
    address: String,
    _serving: ServerHandle,
}

impl Gateway {
    async fn start(fixture: &Fixture) -> Result<Self> {
        let settings = Settings::new("gateway");
        let app = App::with_store(fixture.kv.clone(), settings.namespace(fixture.namespace()))?;
        let routes = gateway(nacos::unguarded_naming_router(&app))?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let serving = serve(listener, routes, ConnectionLimits::HTTP)?;
        Ok(Self {
            address: serving.address().to_string(),
            _serving: serving,
        })
    }

    /// Sends `METHOD PATH`, checks the status, and returns the body.
    async fn send(&self, line: &str, status: u16) -> Result<String> {
        let (method, path) = line.split_once(' ').context("a method and a path")?;
        let path = format!("/nacos/v1/ns{path}");
        let response = http_request(&self.address, method, &path, "").await?;
        ensure!(response.status == status, "{line}: {response:?}");
        Ok(response.body)
    }

    async fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.send(line, 200).await?)?)
    }

    /// Waits until a list has this many instances, and returns them.
    async fn hosts(&self, query: &str, count: usize) -> Result<Vec<Value>> {
        let line = format!("GET /instance/list?{query}");
        wait_until(&format!("{line} has {count}"), STEP_TIMEOUT, async || {
            let hosts = self.json(&line).await.ok()?["hosts"].as_array()?.clone();
            (hosts.len() == count).then_some(hosts)
        })
        .await
    }
}

/// The key of the instance at 127.0.0.1:1.
fn key(fixture: &Fixture, service: &str) -> String {
    let namespace = fixture.namespace();
    format!("/registry/v1/{namespace}/{service}/nacos-127.0.0.1-1")
}

/// The instance at 127.0.0.1:1, as callers find it.
async fn discovered(fixture: &Fixture, service: &str) -> Result<Instance> {
    let service = ServiceName::new(service)?;
    let snapshot = fixture.registry()?.instances(&service).await?;
    let mut instances = snapshot.instances.iter();
    let found = instances.find(|instance| instance.id == "nacos-127.0.0.1-1");
    Ok(Instance::clone(found.context("not registered")?))
}

async fn properties_are_mapped_in_both_directions(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let service = "serviceName=Orders&groupName=SHOP";
    let instance = format!("/instance?{service}&ip=127.0.0.1&port=1");
    let properties = "weight=0.5&clusterName=East&metadata=version=2,zone=a,scheme=grpc";
    gateway
        .send(&format!("POST {instance}&{properties}"), 200)
        .await?;
    let found = discovered(fixture, "shop.orders").await?;
    ensure!(
        found.endpoints == ["grpc://127.0.0.1:1".parse()?],
        "{found:?}"
    );
    ensure!(
        (found.weight, found.version.as_str()) == (50, "2"),
        "{found:?}"
    );
    ensure!(found.zone.as_deref() == Some("a"), "{found:?}");

    let host = &gateway
        .hosts("serviceName=SHOP@@Orders&clusters=East", 1)
        .await?[0];
    let metadata = json!({"version": "2", "zone": "a", "scheme": "grpc"});
    ensure!(
        host["weight"] == 0.5 && host["metadata"] == metadata,
        "{host}"
    );
    ensure!(gateway.json(&format!("GET {instance}")).await?["metadata"] == metadata);
    gateway
        .hosts(&format!("{service}&clusters=West"), 0)
        .await?;
    gateway.hosts("serviceName=Orders", 0).await?;
    let services = gateway.json("GET /service/list?groupName=SHOP&pageNo=1&pageSize=9");
    ensure!(services.await? == json!({"count": 1, "doms": ["Orders"]}));

    // A change leaves the properties that it does not name.
    gateway
        .send(&format!("PUT {instance}&enabled=false"), 200)
        .await?;
    let changed = discovered(fixture, "shop.orders").await?;
    ensure!(!changed.enabled && changed.weight == 50, "{changed:?}");
    ensure!(changed.metadata == found.metadata, "{changed:?}");
    gateway.hosts(service, 0).await?;

    let key = key(fixture, "shop.orders");
    let lease = fixture.get(&key).await?.context("registered")?.lease;
    gateway.send(&format!("DELETE {instance}"), 200).await?;
    ensure!(fixture.get(&key).await?.is_none() && fixture.ttl(lease).await? == -1);
    Ok(())
}

async fn beats_at_any_gateway_keep_an_instance_registered(fixture: &Fixture) -> Result<()> {
    let (one, other) = (
        Gateway::start(fixture).await?,
        Gateway::start(fixture).await?,
    );
    let (beat, key) = (format!("PUT /instance/beat?{SHOP}"), key(fixture, "shop"));
    ensure!(other.json(&beat).await?["code"] == 20404);

    one.send(&format!("POST /instance?{SHOP}&healthy=false"), 200)
        .await?;
    ensure!(discovered(fixture, "shop").await?.status == Status::Down);
    ensure!(other.json(&beat).await?["code"] == 10200);
    ensure!(discovered(fixture, "shop").await?.status == Status::Up);

    // Further beats, and the same registration again, renew the lease and write nothing.
    let written = fixture.get(&key).await?.context("registered")?;
    for line in [beat.clone(), format!("POST /instance?{SHOP}")] {
        let ttl = wait_until("the lease runs down", STEP_TIMEOUT, async || {
            fixture
                .ttl(written.lease)
                .await
                .ok()
                .filter(|ttl| *ttl <= 11)
        });
        let ttl = ttl.await?;
        other.send(&line, 200).await?;
        ensure!(fixture.ttl(written.lease).await? > ttl, "{line}");
        ensure!(
            fixture.get(&key).await?.as_ref() == Some(&written),
            "{line}"
        );
    }

    let times = "preserved.heart.beat.interval=500,preserved.heart.beat.timeout=2000";
    one.send(&format!("PUT /instance?{SHOP}&metadata={times}"), 200)
        .await?;
    fixture.wait_for_key(&key, false).await?;
    ensure!(other.json(&beat).await?["code"] == 20404);
    Ok(())
}

async fn other_instances_are_listed_but_keep_their_registration(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let registration = fixture.register(7, &[Layout::Native]).await?;
    let service = format!("serviceName={}", fixture.service);
    let host = &gateway.hosts(&service, 1).await?[0];
    ensure!(
        host["ip"] == "127.1.0.7" && host["healthy"] == true,
        "{host}"
    );
    ensure!(
        host["weight"] == 1.0 && host["metadata"]["scheme"] == "grpc",
        "{host}"
    );

    let written = fixture.get(&fixture.native_key(7)).await?;
    let instance = format!("/instance?{service}&ip=127.1.0.7&port=50051");
    gateway
        .send(&format!("PUT {instance}&weight=2"), 200)
        .await?;
    gateway.send(&format!("DELETE {instance}"), 200).await?;
    ensure!(fixture.get(&fixture.native_key(7)).await? == written);

    registration
        .update(|instance| instance.status = Status::Draining)
        .await?;
    gateway
        .hosts(&format!("{service}&healthyOnly=true"), 0)
        .await?;
    let hosts = gateway.hosts(&service, 1).await?;
    ensure!(hosts[0]["healthy"] == false && hosts[0]["enabled"] == false);
    Ok(())
}

async fn requests_that_cannot_work_are_refused(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    for (query, expected) in [
        ("serviceName=a+b&ip=a&port=1".to_owned(), "BAD_NAME"),
        ("serviceName=shop&ip=a/b&port=1".to_owned(), "ip must be"),
        ("serviceName=shop&ip=a&port=-1".to_owned(), "port must be"),
        (format!("{SHOP}&namespaceId=a/b"), "BAD_NAME"),
        (
            format!("{SHOP}&namespaceId={}", fixture.namespace()),
            "must call public",
        ),
        (format!("{SHOP}&weight=10001"), "from 0 to 10000"),
        (format!("{SHOP}&enabled=maybe"), "true or false"),
        (format!("{SHOP}&metadata=secure=maybe"), "true or false"),
    ] {
        let error = gateway
            .send(&format!("POST /instance?{query}"), 400)
            .await?;
        ensure!(error.contains(expected), "{query}: {error}");
    }

    gateway
        .send("PUT /instance/beat?serviceName=shop&beat=1", 400)
        .await?;
    gateway.send("GET /service/list?selector=a", 400).await?;

    let keys = request::get_prefix(format!("/registry/v1/{}/", fixture.namespace()));
    ensure!(fixture.kv.range(keys).await?.count == 0);
    Ok(())
}

async fn full_service_accepts_no_further_instance(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let prefix = format!("/registry/v1/{}/shop/", fixture.namespace());
    for batch in 0..9 {
        let puts = (0..111).map(|number| request::put(format!("{prefix}{batch}-{number}"), ""));
        let txn = TxnRequest {
            success: puts.map(Operation::op).collect(),
            ..TxnRequest::default()
        };
        fixture.kv.txn(txn).await?;
    }

    gateway.send(&format!("POST /instance?{SHOP}"), 200).await?;
    let further = "POST /instance?serviceName=shop&ip=127.0.0.1&port=2";
    let error = gateway.send(further, 429).await?;
    ensure!(error.contains("limit of 1000 instances"), "{error}");

    gateway
        .send(&format!("POST /instance?{SHOP}&weight=2"), 200)
        .await?;
    Ok(())
}

async fn nacos_client_for_python_registers_and_lists(fixture: &Fixture) -> Result<()> {
    register_and_list(fixture, programs::python("nacos_config.py", PACKAGE)?).await
}

async fn nacos_client_for_go_registers_and_lists(fixture: &Fixture) -> Result<()> {
    register_and_list(fixture, program("Go", go())?).await
}

async fn nacos_client_for_java_registers_and_lists(fixture: &Fixture) -> Result<()> {
    register_and_list(fixture, program("Java", java())?).await
}

async fn register_and_list(fixture: &Fixture, program: Tool) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let dir = tempfile::tempdir()?;
    let client = Client::start(&program, &gateway.address, "public", dir.path())?;
    let wait_for_count = async |count: &str| {
        wait_until(
            &format!("the client lists {count}"),
            STEP_TIMEOUT,
            async || client.execute("count SHOP Orders", count).await.ok(),
        )
        .await
    };
    let endpoints = vec!["http://127.0.0.1:2".parse()?];
    let native = Instance::new(ServiceName::new("shop.orders")?, "native", endpoints);
    let registry = fixture.registry()?;
    let _native = registry
        .register(native, RegisterOptions::default())
        .await?;
    wait_for_count("1").await?;
    client.execute("register SHOP Orders 1", "true").await?;
    wait_for_count("2").await?;

    // The second loss meets a client that sends beats without a description, if it has such beats.
    let key = key(fixture, "shop.orders");
    for _ in 0..2 {
        fixture.delete(&key).await?;
        fixture.wait_for_key(&key, true).await?;
        let found = discovered(fixture, "shop.orders").await?;
        ensure!(found.version == "2" && found.is_callable(), "{found:?}");
    }
    client.execute("deregister SHOP Orders 1", "true").await?;
    wait_for_count("1").await
}
