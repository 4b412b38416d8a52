//! The gRPC protocol of Nacos, message by message. The suite `nacos` has the real clients.

pub(crate) mod access;
pub(crate) mod config;
pub(crate) mod naming;
pub(crate) mod operators;
pub(crate) mod outage;

use std::time::Duration;

use anyhow::{Context, Result};
use catena_app::{App, Settings};
use catena_config::ConfigCenter;
use catena_gateway::nacos::Server;
use framework::{NacosClient, http_request};
use serde_json::{Value, json};

use crate::fixture::Fixture;

/// The two ports of a gateway.
struct Gateway {
    app: App,
    http: String,
    grpc: String,
    server: Server,
}

impl Gateway {
    async fn start(fixture: &Fixture) -> Result<Self> {
        Self::start_with(fixture, Settings::new("gateway")).await
    }

    async fn start_with(fixture: &Fixture, settings: Settings) -> Result<Self> {
        let settings = settings.drain_delay(Duration::ZERO);
        let app = App::with_store(fixture.kv.clone(), settings.namespace(fixture.namespace()))?;
        let server = Server::new(&app, ConfigCenter::new(app.kv()), vec!["gateway"]);

        let mut addresses = Vec::new();
        for service in [server.http(), server.grpc()] {
            let running = app.start(service.listen("127.0.0.1:0", "--listen")).await?;
            addresses.push(running.address().to_string());
        }

        let [http, grpc] = addresses.try_into().ok().context("two ports")?;
        Ok(Self {
            app,
            http,
            grpc,
            server,
        })
    }

    async fn send(&self, method: &str, path: &str) -> Result<(u16, String)> {
        let response = http_request(&self.http, method, &format!("/nacos{path}"), "").await?;
        Ok((response.status, response.body))
    }

    async fn connect(&self) -> Result<NacosClient> {
        NacosClient::connect(&self.grpc, json!({})).await
    }
}

/// Ends the tasks of the gateway, which would outlive the case.
impl Drop for Gateway {
    fn drop(&mut self) {
        self.app.closing().cancel();
    }
}

/// A request with further fields.
fn with(mut request: Value, fields: Value) -> Value {
    for (name, value) in fields.as_object().into_iter().flatten() {
        request[name] = value.clone();
    }
    request
}

/// A request that registers an instance at 127.0.0.1. No case connects to it.
fn registration(service: &str, port: u16) -> Value {
    let instance = json!({"ip": "127.0.0.1", "port": port});
    json!({"serviceName": service, "type": "registerInstance", "instance": instance})
}

fn subscription(service: &str) -> Value {
    json!({"serviceName": service, "subscribe": true})
}

/// The ports of the instances in a response or a push, if it has a list of instances.
fn ports(message: &Value) -> Option<Vec<u64>> {
    let hosts = message["serviceInfo"]["hosts"].as_array()?;
    hosts.iter().map(|host| host["port"].as_u64()).collect()
}

async fn pushed_ports(client: &mut NacosClient, expected: &[u64]) -> Result<Value> {
    client
        .push(|push| ports(push).as_deref() == Some(expected))
        .await
}

/// A request for the document `a.yaml` of the group `SHOP`.
fn document(fields: Value) -> Value {
    with(json!({"dataId": "a.yaml", "group": "SHOP"}), fields)
}

/// A request that listens to this document.
fn listening(fields: Value) -> Value {
    json!({"listen": true, "configListenContexts": [document(fields)]})
}

fn is_notification(push: &Value) -> bool {
    push["kind"] == "ConfigChangeNotifyRequest"
}
