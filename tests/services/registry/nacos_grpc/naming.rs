//! Instances and their pushes.

use anyhow::{Context, Result, ensure};
use catena_registry::{Discovery, Layout, ServiceName};
use framework::eventually;
use serde_json::{Value, json};

use super::{Gateway, ports, pushed_ports, registration, subscription, with};
use crate::fixture::{Case, Fixture, STEP_TIMEOUT, case};

pub(crate) const CASES: &[Case] = &[
    case!(instances_last_as_long_as_their_connection),
    case!(end_of_a_former_connection_keeps_the_new_registration),
    case!(names_namespaces_and_properties_stay_as_written),
    case!(unusual_instances_are_listed_as_in_nacos),
    case!(own_service_hides_its_built_in_namesake),
];

/// Cases that wait for a renewal of the lease.
pub(crate) const SLOW_CASES: &[Case] = &[case!(instances_return_after_their_lease_is_lost)];

/// The key of the instance of `shop` at a port.
fn key(fixture: &Fixture, port: u16) -> String {
    format!(
        "/registry/v1/{}/shop/nacos2-127.0.0.1-{port}",
        fixture.namespace()
    )
}

async fn instances_last_as_long_as_their_connection(fixture: &Fixture) -> Result<()> {
    let (one, other) = (
        Gateway::start(fixture).await?,
        Gateway::start(fixture).await?,
    );
    let (provider, mut consumer) = (one.connect().await?, other.connect().await?);
    let first = consumer
        .ok("SubscribeService", subscription("shop"))
        .await?;
    ensure!(ports(&first) == Some(Vec::new()), "{first}");

    provider.ok("Instance", registration("shop", 1)).await?;
    let found = fixture
        .registry()?
        .instances(&ServiceName::new("shop")?)
        .await?;
    ensure!(
        found.instances.len() == 1 && found.instances[0].is_callable(),
        "{found:?}"
    );
    let push = pushed_ports(&mut consumer, &[1]).await?;
    let time = |message: &Value| message["serviceInfo"]["lastRefTime"].as_u64();
    ensure!(time(&push) > time(&first), "{first} {push}");

    // Each registration replaces the earlier one. The batch needs several transactions.
    provider.ok("Instance", registration("shop", 2)).await?;
    pushed_ports(&mut consumer, &[2]).await?;
    let batch: Vec<u64> = (100..350).collect();
    let instances: Vec<_> = batch
        .iter()
        .map(|port| json!({"ip": "127.0.0.1", "port": port}))
        .collect();
    let request =
        json!({"serviceName": "shop", "type": "batchRegisterInstance", "instances": instances});
    provider.ok("BatchInstance", request).await?;
    pushed_ports(&mut consumer, &batch).await?;
    let deregistration = with(
        registration("shop", 100),
        json!({"type": "deregisterInstance"}),
    );
    provider.ok("Instance", deregistration).await?;
    pushed_ports(&mut consumer, &[]).await?;

    provider.ok("Instance", registration("shop", 3)).await?;
    pushed_ports(&mut consumer, &[3]).await?;
    drop(provider);
    pushed_ports(&mut consumer, &[]).await?;

    let _native = fixture.register(7, &[Layout::Native]).await?;
    consumer
        .ok("SubscribeService", subscription(fixture.service.as_str()))
        .await?;
    pushed_ports(&mut consumer, &[50051]).await.map(drop)
}

async fn end_of_a_former_connection_keeps_the_new_registration(fixture: &Fixture) -> Result<()> {
    let (one, other) = (
        Gateway::start(fixture).await?,
        Gateway::start(fixture).await?,
    );
    let mut current = one.connect().await?;
    current.ok("Instance", registration("shop", 1)).await?;
    for gateway in [&one, &other] {
        // This instance shows when the gateway has handled the end of the connection.
        current.ok("Instance", registration("marker", 2)).await?;
        let marker = key(fixture, 2).replace("/shop/", "/marker/");
        fixture.wait_for_key(&marker, true).await?;
        let new = gateway.connect().await?;
        new.ok("Instance", registration("shop", 1)).await?;
        let created = fixture.get(&key(fixture, 1)).await?.context("registered")?;
        current = new;
        fixture.wait_for_key(&marker, false).await?;
        let kept = fixture
            .get(&key(fixture, 1))
            .await?
            .context("still registered")?;
        ensure!(kept.create_revision == created.create_revision);
    }

    // A gateway that stops ends its streams, and leaves the instances to the lease.
    other.app.closing().cancel();
    ensure!(current.next_push().await?.is_none());
    let lease = fixture
        .get(&key(fixture, 1))
        .await?
        .context("registered")?
        .lease;
    ensure!(fixture.ttl(lease).await? > 0);
    for (kind, code) in [("ServiceList", 301), ("HealthCheck", 503)] {
        ensure!(current.call(kind, json!({})).await?["errorCode"] == code);
    }
    Ok(())
}

async fn names_namespaces_and_properties_stay_as_written(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let mut client = gateway.connect().await?;
    let place = json!({"namespace": format!("{}-Dev", fixture.namespace()), "groupName": "Shop"});
    let names = ["Orders", "orders", "providers:demo.Greeter::"];
    for (name, port) in names.into_iter().zip(1..) {
        let mut request = with(registration(name, port), place.clone());
        let properties = json!({"weight": 250.5, "clusterName": "East", "metadata": {"a": "b"}});
        request["instance"] = with(request["instance"].take(), properties);
        client.ok("Instance", request).await?;
    }
    for (name, port) in names.into_iter().zip(1..) {
        client
            .ok("SubscribeService", with(subscription(name), place.clone()))
            .await?;
        let info = &pushed_ports(&mut client, &[port]).await?["serviceInfo"];
        let host = &info["hosts"][0];
        ensure!(
            info["name"] == name && info["groupName"] == "Shop",
            "{info}"
        );
        ensure!(
            host["serviceName"] == format!("Shop@@{name}") && host["weight"] == 250.5,
            "{host}"
        );
        ensure!(
            host["clusterName"] == "East" && host["metadata"] == json!({"a": "b"}),
            "{host}"
        );
    }
    let listed = client.ok("ServiceList", place.clone()).await?;
    ensure!(listed["serviceNames"] == json!(names), "{listed}");
    let page = client
        .ok(
            "ServiceList",
            with(place.clone(), json!({"pageNo": 2, "pageSize": 2})),
        )
        .await?;
    ensure!(
        page["count"] == 3 && page["serviceNames"] == json!(names[2..]),
        "{page}"
    );

    let query = with(place.clone(), json!({"serviceName": "Orders"}));
    for other in [
        json!({"namespace": ""}),
        json!({"namespace": format!("{}-dev", fixture.namespace())}),
        json!({"groupName": "shop"}),
        json!({"cluster": "West"}),
    ] {
        let found = client
            .ok("ServiceQuery", with(query.clone(), other))
            .await?;
        ensure!(ports(&found) == Some(Vec::new()), "{found}");
    }

    let instance =
        |fields| json!({"instance": with(json!({"ip": "127.0.0.1", "port": 1}), fields)});
    for (fields, expected) in [
        (instance(json!({"port": 70_000})), "port must be"),
        (json!({"instance": null}), "type must be"),
        (json!({"serviceName": ""}), "name of a service"),
        (json!({"namespace": "a/b"}), "namespace"),
        (json!({"serviceName": 7}), "not a valid InstanceRequest"),
    ] {
        let refused = client
            .call("Instance", with(registration("shop", 1), fields))
            .await?;
        ensure!(
            refused["errorCode"] == 400 && refused.to_string().contains(expected),
            "{refused}"
        );
    }
    ensure!(client.call("LockOperation", json!({})).await?["errorCode"] == 302);
    Ok(())
}

async fn instances_return_after_their_lease_is_lost(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let client = gateway.connect().await?;
    client.ok("Instance", registration("shop", 1)).await?;
    fixture.wait_for_key(&key(fixture, 1), true).await?;

    let lease = fixture
        .get(&key(fixture, 1))
        .await?
        .context("registered")?
        .lease;
    fixture.kv.lease_revoke(lease).await?;

    eventually("the instance has a new lease", STEP_TIMEOUT, async || {
        let written = fixture.get(&key(fixture, 1)).await?;
        written
            .filter(|it| it.lease != lease)
            .map(drop)
            .context("it is missing")
    })
    .await
}

async fn unusual_instances_are_listed_as_in_nacos(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let mut client = gateway.connect().await?;
    let refused = client.call("Instance", registration("a shop", 1)).await?;
    ensure!(
        refused["kind"] == "InstanceResponse" && refused["errorCode"] == 400,
        "{refused}"
    );

    let instances = json!([
        {"ip": "127.0.0.1", "port": 1, "weight": 1.0, "metadata": {"protocol": "dubbo"}},
        {"ip": "127.0.0.1", "port": 1, "weight": 1.0, "metadata": {"protocol": "tri"}},
        {"ip": "[0:0:0:0:0:0:0:1]", "port": 2, "weight": 1.0, "metadata": {"scheme": "tcp", "secure": ""}},
        {"ip": "Shop.Example", "port": 3, "weight": 20_000.0, "metadata": {}},
    ]);
    let batch =
        json!({"serviceName": "shop", "type": "batchRegisterInstance", "instances": instances});
    client.ok("BatchInstance", batch).await?;
    client.ok("SubscribeService", subscription("shop")).await?;
    let is_whole = |push: &Value| ports(push).is_some_and(|ports| ports.len() == 4);
    let push = client.push(is_whole).await?;
    let hosts = push["serviceInfo"]["hosts"].as_array().context("hosts")?;
    for instance in instances.as_array().context("instances")? {
        let weight = instance["weight"].as_f64().map(|it| it.min(10_000.0));
        let is_same = |host: &Value| {
            ["ip", "port", "metadata"]
                .iter()
                .all(|name| host[name] == instance[name])
                && host["weight"].as_f64() == weight
        };
        ensure!(hosts.iter().any(is_same), "{instance} in {push}");
    }
    Ok(())
}

async fn own_service_hides_its_built_in_namesake(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let (built_in, mut own) = (gateway.connect().await?, gateway.connect().await?);
    let mut request = registration("user", 1);
    request["instance"]["metadata"] = json!({"catena-built-in": "true"});
    built_in.ok("Instance", request).await?;
    own.ok("SubscribeService", subscription("user")).await?;
    pushed_ports(&mut own, &[1]).await?;
    own.ok("Instance", registration("user", 2)).await?;
    pushed_ports(&mut own, &[2]).await.map(drop)
}
