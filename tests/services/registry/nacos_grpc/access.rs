//! Logins, and accounts that are limited to a namespace or to reading.

use std::fs;

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use catena_app::{
    AuthSource, Settings,
    auth::{Account, Accounts},
};
use catena_config::{ConfigCenter, DocumentName};
use framework::NacosClient;
use ring::hmac;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Gateway, document, listening, registration, subscription, with};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(scopes_limit_accounts_to_a_namespace_and_to_reading),
    case!(access_rules_apply_to_grpc_too),
    case!(access_rules_apply_to_later_versions_and_to_passwords),
    case!(history_names_the_account),
    case!(revoked_token_ends_its_stream),
    case!(deleted_account_loses_its_stream),
    case!(registration_with_an_expired_token_ends_its_stream),
];

const AUTH: &str = "
auth:
  issuers:
    - issuer: test
      audience: test
      keys: [{ id: one, algorithm: HS256, key: '0123456789abcdef0123456789abcdef' }]
  login: {}
";

/// A gateway with authentication, and its settings file.
async fn start(fixture: &Fixture, rules: &str) -> Result<(Gateway, TempDir)> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("auth.yaml");
    fs::write(&file, format!("{AUTH}  access: [{rules}]\n"))?;
    let settings = Settings::new("gateway").auth(Some(AuthSource::File(file)));
    Ok((Gateway::start_with(fixture, settings).await?, dir))
}

impl Gateway {
    async fn create_account(&self, name: &str, scope: &str) -> Result<()> {
        let account = Account {
            name: name.to_owned(),
            scopes: vec![scope.to_owned()],
        };
        let accounts = Accounts::new(self.app.kv(), self.app.namespace());
        Ok(accounts.put(&account, "secret".to_owned()).await?)
    }

    /// Connects with the token of a new account.
    async fn connect_with(&self, name: &str, scope: &str) -> Result<NacosClient> {
        self.create_account(name, scope).await?;
        let login = format!("/v1/auth/users/login?username={name}&password=secret");
        let login: Value = serde_json::from_str(&self.send("POST", &login).await?.1)?;
        ensure!(login["tokenTtl"] == 900, "{login}");
        let mut client = self.connect().await?;
        client.token = login["accessToken"].as_str().map(str::to_owned);
        Ok(client)
    }
}

/// Whether a request is refused in a way that makes clients log in again.
async fn is_refused(client: &NacosClient, kind: &str, request: Value) -> Result<bool> {
    let response = client.call(kind, request).await?;
    Ok(response["errorCode"] == 403 && response["kind"] != "ErrorResponse")
}

async fn history_names_the_account(fixture: &Fixture) -> Result<()> {
    let (gateway, _dir) = start(fixture, "").await?;
    let ann = gateway.connect_with("ann", "nacos:*").await?;
    let publication =
        json!({"group": "shop", "content": "a: 1", "additionMap": {"src_user": "eve"}});
    for kind in ["ConfigPublish", "ConfigRemove"] {
        ann.call(kind, document(publication.clone())).await?;
    }

    let bob = gateway.connect_with("bob", "admin").await?;
    let token = bob.token.as_deref().context("a token")?;
    let path = format!(
        "/v1/cs/configs?dataId=a.yaml&group=shop&content=a&src_user=eve&accessToken={token}"
    );
    for method in ["POST", "DELETE"] {
        gateway.send(method, &path).await?;
    }

    let name = DocumentName::new(fixture.namespace(), "shop", "a.yaml")?;
    let mut authors = Vec::new();
    for entry in ConfigCenter::new(gateway.app.kv())
        .history_entries(&name)
        .await?
    {
        authors.extend(
            entry
                .deletions
                .iter()
                .map(|deletion| deletion.shown_author()),
        );
        authors.push(entry.shown_author());
    }

    ensure!(
        authors
            == [
                "bob",
                r#"bob (claims "eve")"#,
                "ann",
                r#"ann (claims "eve")"#
            ],
        "{authors:?}"
    );
    Ok(())
}

async fn scopes_limit_accounts_to_a_namespace_and_to_reading(fixture: &Fixture) -> Result<()> {
    let (gateway, _dir) = start(fixture, "{ path: '/{*rest}', public: true }").await?;
    let dev = format!("{}-dev", fixture.namespace());
    let writer = gateway
        .connect_with("writer", &format!("nacos:{dev}"))
        .await?;
    let reader = gateway.connect_with("reader", "nacos-read:*").await?;
    let stranger = gateway.connect_with("stranger", "users").await?;
    let anonymous = gateway.connect().await?;
    for ns in [dev.as_str(), "public"] {
        let place = json!({"namespace": ns, "tenant": ns});
        let publication = with(document(place.clone()), json!({"content": "a: 1"}));
        for (kind, request, is_write) in [
            (
                "Instance",
                with(registration("shop", 1), place.clone()),
                true,
            ),
            ("ConfigPublish", publication, true),
            ("ConfigRemove", document(place.clone()), true),
            (
                "SubscribeService",
                with(subscription("shop"), place.clone()),
                false,
            ),
            (
                "ServiceQuery",
                with(subscription("shop"), place.clone()),
                false,
            ),
            ("ServiceList", place.clone(), false),
            ("ConfigQuery", document(place.clone()), false),
            ("ConfigBatchListen", listening(place.clone()), false),
        ] {
            for (client, expected) in [
                (&writer, ns != dev),
                (&reader, is_write),
                (&stranger, true),
                (&anonymous, true),
            ] {
                ensure!(
                    is_refused(client, kind, request.clone()).await? == expected,
                    "{kind} in {ns}"
                );
            }
        }
    }
    for group in ["auth", "auth@prod", "gateway", "_shared"] {
        let own = document(json!({"tenant": dev, "group": group, "content": "a: 1"}));
        writer.ok("ConfigPublish", own.clone()).await?;
        ensure!(reader.ok("ConfigQuery", own).await?["content"] == "a: 1");
        let built_in = format!("/config/v1/{dev}/{group}/a.yaml");
        ensure!(fixture.get(&built_in).await?.is_none());
    }
    let collector = with(
        registration("catena-collector", 1),
        json!({"namespace": dev}),
    );
    ensure!(is_refused(&writer, "Instance", collector).await?);

    let instance =
        format!("/v1/ns/instance?serviceName=shop&ip=127.0.0.1&port=1&namespaceId={dev}");
    let listen = "/v1/cs/configs/listener?Listening-Configs=a%02SHOP%02%01";
    for (method, path, client, expected) in [
        ("POST", &*instance, &writer, 200),
        ("DELETE", &instance, &reader, 403),
        ("GET", "/v1/ns/service/list?pageNo=1", &writer, 403),
        ("GET", "/v1/ns/service/list?pageNo=1", &reader, 200),
        ("GET", "/v1/cs/configs?group=SHOP&dataId=a", &writer, 403),
        ("GET", "/v1/cs/configs?group=auth&dataId=a", &reader, 404),
        ("POST", listen, &writer, 403),
        ("GET", "/v1/cs/configs?search=blur", &writer, 403),
        ("GET", "/v1/cs/configs?export=true", &writer, 403),
        ("POST", "/v1/cs/configs?import=true", &reader, 403),
        (
            "GET",
            "/v2/cs/history/list?group=auth&dataId=a",
            &writer,
            403,
        ),
        ("GET", "/prometheus/namespaceId/public?", &writer, 403),
        (
            "POST",
            "/v3/admin/core/namespace?namespaceId=a&namespaceName=a",
            &writer,
            403,
        ),
        ("PATCH", &instance, &reader, 403),
        ("GET", "/v1/ns/operator/metrics?", &stranger, 200),
    ] {
        let token = client.token.as_deref().context("a token")?;
        let (status, body) = gateway
            .send(method, &format!("{path}&accessToken={token}"))
            .await?;
        ensure!(status == expected, "{method} {path}: {body}");
    }
    ensure!(gateway.send("POST", &instance).await?.0 == 401);
    ensure!(
        gateway
            .send("POST", &format!("{instance}&accessToken=a"))
            .await?
            .0
            == 403
    );

    // Only wrong passwords count towards the limit of five attempts.
    let login = |password| format!("/v3/auth/user/login?username=reader&password={password}");
    for _ in 0..6 {
        ensure!(gateway.send("POST", &login("secret")).await?.0 == 200);
    }
    ensure!(gateway.send("POST", &login("wrong")).await?.0 == 403);
    Ok(())
}

async fn access_rules_apply_to_grpc_too(fixture: &Fixture) -> Result<()> {
    let rules = "{ path: /nacos/v1/cs/configs, methods: [POST], scopes: [publishers] }, \
                 { path: /nacos/v1/ns/instance/list, public: true }";
    let (gateway, _dir) = start(fixture, rules).await?;
    let publication = document(json!({"content": "a: 1"}));
    let limited = gateway.connect_with("limited", "nacos:*").await?;
    ensure!(is_refused(&limited, "ConfigPublish", publication.clone()).await?);

    let publisher = gateway.connect_with("publisher", "publishers").await?;
    publisher.ok("ConfigPublish", publication).await?;
    gateway
        .connect()
        .await?
        .ok("ServiceQuery", subscription("shop"))
        .await?;

    ensure!(
        gateway
            .send("GET", "/v1/ns/instance/list?serviceName=shop")
            .await?
            .0
            == 200
    );
    Ok(())
}

async fn revoked_token_ends_its_stream(fixture: &Fixture) -> Result<()> {
    let (gateway, _dir) = start(fixture, "").await?;
    gateway.create_account("shop", "admin").await?;
    let authenticator = gateway
        .app
        .authenticator()
        .context("authentication is on")?;
    let tokens = authenticator
        .log_in("shop", "secret".to_owned(), None)
        .await?;
    let mut client = gateway.connect().await?;
    client.token = Some(tokens.access);
    client.ok("SubscribeService", subscription("shop")).await?;
    authenticator.log_out(&tokens.refresh).await?;
    wait_for_end(&mut client).await
}

/// Acknowledges no push, because the stream may have ended already.
async fn wait_for_end(client: &mut NacosClient) -> Result<()> {
    while let Some(push) = client.next_push().await? {
        // A silent client would lose its stream too, after this request.
        ensure!(
            push["kind"] != "ClientDetectionRequest",
            "the stream is open"
        );
    }
    Ok(())
}

async fn deleted_account_loses_its_stream(fixture: &Fixture) -> Result<()> {
    let (gateway, _dir) = start(fixture, "").await?;
    let mut client = gateway.connect_with("shop", "admin").await?;
    client.ok("Instance", registration("shop", 1)).await?;
    let accounts = Accounts::new(gateway.app.kv(), gateway.app.namespace());
    accounts.delete("shop").await?;
    wait_for_end(&mut client).await
}

/// The client for Go registers again only on a new connection.
async fn registration_with_an_expired_token_ends_its_stream(fixture: &Fixture) -> Result<()> {
    let (gateway, _dir) = start(fixture, "").await?;
    let header = json!({"alg": "HS256", "kid": "one"});
    let claims = json!({"iss": "test", "aud": "test", "sub": "shop", "scope": "admin", "exp": 1});
    let signed = [header, claims]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"0123456789abcdef0123456789abcdef");
    let signature = BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
    let mut client = gateway.connect().await?;
    client.token = Some(format!("{signed}.{signature}"));
    ensure!(is_refused(&client, "Instance", registration("shop", 1)).await?);
    ensure!(client.next_push().await?.is_none());
    Ok(())
}

async fn access_rules_apply_to_later_versions_and_to_passwords(fixture: &Fixture) -> Result<()> {
    let rules = "{ path: /nacos/v1/ns/instance, scopes: [deploy] }, { path: /nacos/v1/cs/configs, public: true }";
    let (gateway, _dir) = start(fixture, rules).await?;
    gateway.create_account("ann", "nacos:*").await?;
    gateway.create_account("bob", "deploy").await?;

    let instance = "/v3/client/ns/instance?serviceName=shop&ip=127.0.0.1&port=1";
    for (name, password, expected) in [
        ("ann", "secret", 403),
        ("bob", "wrong", 403),
        ("bob", "secret", 200),
    ] {
        let (status, body) = gateway
            .send(
                "POST",
                &format!("{instance}&username={name}&password={password}"),
            )
            .await?;
        ensure!(status == expected, "{name}: {body}");
    }

    for (query, expected) in [
        ("search=blur", 401),
        ("exportV2=true", 401),
        ("group=A&dataId=a", 404),
        ("group=A&dataId=a&username=bob&password=wrong", 404),
        ("search=blur&username=bob&password=wrong", 403),
    ] {
        ensure!(
            gateway
                .send("GET", &format!("/v1/cs/configs?{query}"))
                .await?
                .0
                == expected,
            "{query}"
        );
    }

    let history = "/v2/cs/history/list?group=SHOP&dataId=a";
    ensure!(gateway.send("GET", history).await?.0 == 401);

    // ann:secret
    let basic = [("authorization", "Basic YW5uOnNlY3JldA==")];
    let response = framework::http_request_with(
        &gateway.http,
        "GET",
        &format!("/nacos{history}"),
        &basic,
        "",
    )
    .await?;
    ensure!(response.status == 200, "{response:?}");
    Ok(())
}
