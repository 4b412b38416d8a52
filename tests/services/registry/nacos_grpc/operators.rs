//! What scripts do over HTTP, and what clients over gRPC then see. The suite `nacos` compares the responses with
//! those of Nacos.

use std::time::Duration;

use anyhow::{Result, ensure};
use catena_config::{Change, ConfigCenter, DocumentName, ExpectedVersion};
use catena_registry::{Discovery, ServiceName};
use framework::{NacosClient, eventually};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{Gateway, document, pushed_ports, registration, subscription};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(documents_are_stored_unchanged),
    case!(groups_never_reach_built_in_applications),
    case!(namespace_of_the_gateway_is_only_called_public),
    case!(large_documents_keep_their_history),
    case!(tools_find_what_they_look_for),
    case!(consumers_are_listed_but_get_no_requests),
];

pub(crate) const CHECKED_CASES: &[Case] = &[case!(instances_are_checked_and_overrides_expire)];

const SHOP: &str = "/v1/ns/instance?serviceName=shop&ip=127.0.0.1&port=1";

impl Gateway {
    async fn succeeds(&self, method: &str, path: &str) -> Result<String> {
        let (status, body) = self.send(method, path).await?;
        ensure!(status == 200, "{method} {path}: {body}");
        Ok(body)
    }
}

async fn pushed_host(client: &mut NacosClient, field: &str, value: Value) -> Result<()> {
    client
        .push(|push| push["serviceInfo"]["hosts"][0][field] == value)
        .await
        .map(drop)
}

async fn documents_are_stored_unchanged(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let (client, center) = (
        gateway.connect().await?,
        ConfigCenter::new(gateway.app.kv()),
    );
    let name = DocumentName::new(fixture.namespace(), "SHOP", "a.yaml")?;
    for (content, warnings) in [
        ("a: @project.version@", 1),
        ("a: enc:v1:mine", 1),
        ("a: 1", 0),
    ] {
        client
            .ok("ConfigPublish", document(json!({"content": content})))
            .await?;
        ensure!(client.ok("ConfigQuery", document(json!({}))).await?["content"] == content);
        ensure!(
            center.warnings(&name, None).await.len() == warnings,
            "{content}"
        );
    }
    let typo = Change {
        content: "a: [".into(),
        ..Change::default()
    };
    ensure!(
        center
            .publish(&name, typo, ExpectedVersion::Any)
            .await
            .is_err()
    );
    center.rollback(&name, 1, "", ExpectedVersion::Any).await?;
    ensure!(center.diff(&name, 3, 4).await?.len() == 1);
    Ok(())
}

async fn groups_never_reach_built_in_applications(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let client = gateway.connect().await?;
    let center = ConfigCenter::new(gateway.app.kv());
    let built_in = DocumentName::new(fixture.namespace(), "gateway", "a.yaml")?;
    let settings = Change {
        content: "a: hidden".into(),
        ..Change::default()
    };
    center
        .publish(&built_in, settings, ExpectedVersion::Any)
        .await?;

    for (path, content) in [
        ("/v1/cs/configs?group=gateway", "one"),
        ("/v2/cs/config?group=gateway", "two"),
        ("/v3/admin/cs/config?groupName=gateway", "three"),
    ] {
        let path = format!("{path}&dataId=a.yaml&type=xml&content={content}");
        gateway.succeeds("POST", &path).await?;

        let over_http = gateway
            .succeeds("GET", "/v1/cs/configs?dataId=a.yaml&group=gateway")
            .await?;
        ensure!(over_http == content, "{path}: {over_http}");
    }

    let own = client
        .ok("ConfigQuery", document(json!({"group": "gateway"})))
        .await?;
    ensure!(
        own["content"] == "three" && own["contentType"] == "xml",
        "{own}"
    );
    let found = gateway
        .succeeds("GET", "/v1/cs/configs?search=blur")
        .await?;
    ensure!(
        found.contains(r#""group":"gateway""#) && !found.contains("hidden"),
        "{found}"
    );
    ensure!(center.get(&built_in).await?.revision.content == "a: hidden");
    Ok(())
}

async fn namespace_of_the_gateway_is_only_called_public(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let own = fixture.namespace();
    for (method, path) in [
        ("POST", "/v1/cs/configs?dataId=a&group=G&content=a&tenant="),
        ("GET", "/v1/cs/configs?dataId=a&group=G&tenant="),
        ("GET", "/v1/cs/configs?search=blur&tenant="),
        ("GET", "/v1/ns/instance/list?serviceName=shop&namespaceId="),
        (
            "POST",
            "/v3/admin/core/namespace?namespaceName=a&namespaceId=",
        ),
    ] {
        let (status, body) = gateway.send(method, &format!("{path}{own}")).await?;
        ensure!(
            status == 400 && body.contains("must call public"),
            "{method} {path}: {status} {body}"
        );
    }

    let client = gateway.connect().await?;
    let publication = document(json!({"tenant": own, "content": "a: 1"}));
    let response = client.call("ConfigPublish", publication).await?;
    ensure!(
        response.to_string().contains("must call public"),
        "{response}"
    );
    Ok(())
}

async fn large_documents_keep_their_history(fixture: &Fixture) -> Result<()> {
    const BYTES_MAX: usize = 1500 << 10;

    let gateway = Gateway::start(fixture).await?;
    let (client, center) = (
        gateway.connect().await?,
        ConfigCenter::new(gateway.app.kv()),
    );

    let name = DocumentName::new(fixture.namespace(), "SHOP", "a.yaml")?;
    let publication = |bytes| document(json!({"content": "a".repeat(bytes)}));
    ensure!(
        client
            .call("ConfigPublish", publication(BYTES_MAX + 1))
            .await?["errorCode"]
            == 413
    );
    client.ok("ConfigPublish", publication(BYTES_MAX)).await?;

    // As after a crash between the two writes of the publication.
    let history = catena_client::request::delete_prefix(format!(
        "/config-history/v1/{}/",
        fixture.namespace()
    ));
    ensure!(fixture.kv.delete_range(history).await?.deleted == 1);

    client.ok("ConfigRemove", document(json!({}))).await?;
    ensure!(center.version(&name, 1).await?.content.len() == BYTES_MAX);
    Ok(())
}

async fn tools_find_what_they_look_for(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let document = "/v1/cs/configs?dataId=a.yaml&group=SHOP";
    for fields in ["appName=shop", "appName=&type=text"] {
        gateway
            .succeeds("POST", &format!("{document}&content=a&{fields}"))
            .await?;
    }

    gateway
        .succeeds(
            "POST",
            &format!("{SHOP}&metadata=preserved.heart.beat.timeout=300000"),
        )
        .await?;

    for (path, expected) in [
        ("/", "OK"),
        ("/v1/console/server/state", "standalone_mode"),
        ("/v1/ns/service?serviceName=new", "not found"),
        (
            "/v1/ns/catalog/services?withInstances=true",
            r#""ip":"127.0.0.1""#,
        ),
        (&format!("{document}&show=all"), r#""type":"text""#),
        (&format!("{document}&show=all"), r#""appName":"""#),
    ] {
        let (_, body) = gateway.send("GET", path).await?;
        ensure!(body.contains(expected), "{path}: {body}");
    }
    Ok(())
}

async fn consumers_are_listed_but_get_no_requests(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let mut client = gateway.connect().await?;
    client.ok("Instance", registration("shop", 0)).await?;
    client.ok("SubscribeService", subscription("shop")).await?;
    pushed_ports(&mut client, &[0]).await?;

    let found = fixture
        .registry()?
        .instances(&ServiceName::new("shop")?)
        .await?;
    ensure!(!found.instances[0].is_callable());
    ensure!(
        gateway
            .succeeds("GET", "/prometheus/namespaceId/public/service/shop")
            .await?
            == "[]"
    );
    Ok(())
}

/// One case, because a gateway checks all namespaces of its store.
async fn instances_are_checked_and_overrides_expire(fixture: &Fixture) -> Result<()> {
    let (first, second) = (
        Gateway::start(fixture).await?,
        Gateway::start(fixture).await?,
    );
    first.server.start_checks();
    overrides_outlast_a_registration(&second).await?;

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut request = registration("legacy", listener.local_addr()?.port());
    request["instance"]["healthy"] = false.into();
    first
        .connect()
        .await?
        .ok("PersistentInstance", request.clone())
        .await?;
    let mut client = second.connect().await?;
    client
        .ok("SubscribeService", subscription("legacy"))
        .await?;
    pushed_host(&mut client, "healthy", true.into()).await?;

    // The listener answers no request.
    let check = "healthChecker=%7B%22type%22:%22HTTP%22%7D";
    drop(first);
    second.server.start_checks();
    second
        .succeeds("PUT", &format!("/v1/ns/cluster?serviceName=legacy&{check}"))
        .await?;
    pushed_host(&mut client, "healthy", false.into()).await?;
    second
        .succeeds(
            "PUT",
            "/v1/ns/service?serviceName=legacy&protectThreshold=0.5",
        )
        .await?;
    pushed_host(&mut client, "healthy", true.into()).await?;
    request["type"] = "deregisterInstance".into();
    client.ok("PersistentInstance", request).await?;
    pushed_ports(&mut client, &[]).await?;

    let namespace = fixture.namespace();
    let keys = [
        format!("/registry-override/v1/{namespace}/shop/nacos2-127.0.0.1-1"),
        format!("/nacos/v1/checked/{namespace}/shop"),
    ];
    eventually(
        "the override expires",
        Duration::from_secs(180),
        async || {
            for key in &keys {
                ensure!(fixture.get(key).await?.is_none(), "{key}");
            }
            Ok(())
        },
    )
    .await
}

async fn overrides_outlast_a_registration(gateway: &Gateway) -> Result<()> {
    let (service, mut caller) = (gateway.connect().await?, gateway.connect().await?);
    ensure!(gateway.send("PUT", &format!("{SHOP}&weight=2")).await?.0 == 404);

    service.ok("Instance", registration("shop", 1)).await?;
    caller.ok("SubscribeService", subscription("shop")).await?;
    pushed_ports(&mut caller, &[1]).await?;
    gateway
        .succeeds("PUT", &format!("{SHOP}&weight=0.333&metadata=version=2"))
        .await?;
    pushed_host(&mut caller, "metadata", json!({"version": "2"})).await?;
    gateway
        .succeeds("PUT", &format!("{SHOP}&enabled=false"))
        .await?;

    pushed_ports(&mut caller, &[]).await?;
    service.ok("Instance", registration("shop", 2)).await?;
    pushed_ports(&mut caller, &[2]).await?;
    gateway
        .succeeds("PUT", &format!("{SHOP}&enabled=true"))
        .await?;
    service.ok("Instance", registration("shop", 1)).await?;
    pushed_host(&mut caller, "weight", 0.333.into()).await
}
