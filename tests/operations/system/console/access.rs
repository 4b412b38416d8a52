//! Scopes, sessions, and requests of other sites.

use anyhow::{Context, Result};
use framework::{HttpResponse, case};
use serde_json::{Value, json};

use super::{client::Console, start_alone};
use crate::{Case, fixture::Chain, poll};

pub(super) const CASES: &[Case] = &[
    case!(reading_and_changing_need_their_scopes),
    case!(scopes_of_nacos_open_only_their_namespaces),
    case!(other_sites_cannot_change_or_frame),
];

async fn sign_in(console: &Console, fields: Value) -> Result<Console> {
    let response = console.post("sign-in", &fields).await?;
    assert_eq!(response.status, 200, "{}", response.body);
    let mut pairs = Vec::new();
    for cookie in response.headers.get_all("set-cookie") {
        let (pair, attributes) = cookie.to_str()?.split_once(';').context("no attributes")?;
        assert!(
            attributes.contains("HttpOnly; SameSite=Strict"),
            "{attributes}"
        );
        pairs.push(pair);
    }
    Ok(console.with("cookie", &pairs.join("; ")))
}

async fn wait_for_refusal(console: &Console) -> Result<()> {
    let is_refused = |response: HttpResponse| (response.status == 401).then_some(());
    poll("the token is refused", async || {
        is_refused(console.get("keys").await.ok()?)
    })
    .await
}

async fn reading_and_changing_need_their_scopes(chain: &mut Chain) -> Result<()> {
    let file = chain.path("auth.yaml");
    chain.catena(&format!("ctl auth init {file}")).await?.ok()?;
    chain.set("auth", &file);
    let nobody = start_alone(chain).await?;
    let token = async |scopes: &str| {
        let lines = chain
            .ctl(&format!("auth token ann --scope {scopes} --auth {file}"))
            .await?;
        lines.last().cloned().context("no token")
    };
    let (read, other) = (
        token("console-read").await?,
        token("console-write,users").await?,
    );
    for page in ["", "keys", "search?q=a", "span", "changes"] {
        assert_eq!(nobody.get(page).await?.status, 401, "{page}");
    }
    assert_eq!(
        nobody
            .post("sign-in", &json!({"token": other}))
            .await?
            .status,
        403
    );
    assert_eq!(
        nobody
            .with("cookie", &format!("catena_access={other}"))
            .get("keys")
            .await?
            .status,
        403
    );

    let put = [
        "ctl",
        "auth",
        "put",
        "bob",
        "--scope",
        "console-read,console-write",
    ];
    let tool = framework::Tool::new(framework::catena_binary());
    let tool = tool.env("CATENA_ENDPOINTS", &chain.store.endpoints());
    poll("bob has an account", async || {
        tool.run_with_input(&put, "secret\n").ok()?.ok().ok()
    })
    .await?;
    let wrong = json!({"username": "bob", "password": "wrong"});
    assert_eq!(nobody.post("sign-in", &wrong).await?.status, 401);
    let bob = sign_in(&nobody, json!({"username": "bob", "password": "secret"})).await?;
    let reader = sign_in(&nobody, json!({"token": read})).await?;

    let admin = sign_in(&nobody, json!({"token": token("admin").await?})).await?;
    assert_eq!(admin.get("clients").await?.status, 200);
    assert_eq!(bob.get("clients").await?.status, 403);

    let (_, change) = bob.preview(bob.edit("shop", "a: 1").await?).await?;
    let write = json!({"action": "request", "method": "GET", "path": "/users/1?_method=DELETE"});
    for (page, fields) in [("preview", &change), ("apply", &change), ("apply", &write)] {
        assert_eq!(nobody.post(page, fields).await?.status, 401);
        assert_eq!(reader.post(page, fields).await?.status, 403);
    }
    for action in [
        "put-key",
        "delete-key",
        "delete",
        "add-route",
        "add-limit",
        "share",
        "take-back",
    ] {
        let refusal = reader.refusal(&json!({"action": action}), 403).await?;
        assert!(refusal.contains("console-write"), "{refusal}");
    }
    for page in ["routes", "key?key=/new", "service?name=catena-console"] {
        bob.wait_for(page, "action=\"preview\"").await?;
        assert!(!reader.get(page).await?.body.contains("action=\"preview\""));
    }
    assert_eq!(bob.post("apply", &change).await?.status, 200);
    reader.wait_for("changes", "<td>bob</td>").await?;
    let page = reader
        .wait_for("document?app=shop&name=main.yaml", "Version 1")
        .await?;
    assert!(!page.contains("<textarea"), "{page}");

    bob.post("sign-out", &json!({})).await?;
    wait_for_refusal(&bob).await?;
    let revoke = ["ctl", "auth", "revoke"];
    poll("the token is revoked", async || {
        tool.run_with_input(&revoke, &read).ok()?.ok().ok()
    })
    .await?;
    wait_for_refusal(&reader).await
}

async fn scopes_of_nacos_open_only_their_namespaces(chain: &mut Chain) -> Result<()> {
    let file = chain.path("auth.yaml");
    chain.catena(&format!("ctl auth init {file}")).await?.ok()?;
    chain.set("auth", &file);
    let nobody = start_alone(chain).await?;
    let with_scopes = async |scopes: &str| {
        let lines = chain
            .ctl(&format!("auth token ann --scope {scopes} --auth {file}"))
            .await?;
        sign_in(&nobody, json!({"token": lines.last()})).await
    };
    let (team, operator) = (
        with_scopes("nacos:dev,nacos:public,nacos-read:prod").await?,
        with_scopes("console-read,console-write").await?,
    );
    let instance =
        json!({"v": 1, "id": "one", "service": "shop", "endpoints": ["http://127.0.0.1:1"]});
    for id in ["dev", "foreign"] {
        let put = format!(
            "etcdctl --endpoints {} put /registry/v1/{id}/shop/one {instance}",
            chain.store.endpoints()
        );
        chain.catena(&put).await?.ok()?;
    }
    assert!(!team.wait_for("", "ns=dev").await?.contains("foreign"));
    for (page, status) in [
        ("keys", 403),
        ("span", 403),
        ("document?app=a&name=a", 403),
        ("namespace?ns=foreign", 403),
        ("keys?ns=dev", 400),
    ] {
        assert_eq!(team.get(page).await?.status, status, "{page}");
    }

    let publish = |id| json!({"action": "publish", "ns": id, "app": "gateway", "name": "a.yaml", "base": "0", "content": "a: 1"});
    for (user, id) in [(&team, "prod"), (&team, ""), (&operator, "dev")] {
        user.refusal(&publish(id), 403).await?;
    }
    team.change(publish("dev")).await?;
    operator
        .wait_for("changes", "dev/nacos.gateway/a.yaml")
        .await?;
    operator
        .wait_for("namespace?ns=dev", "name=a.yaml&amp;ns=dev")
        .await?;
    team.wait_for(
        "document?app=gateway&name=a.yaml&ns=dev",
        r#"name="ns" value="dev""#,
    )
    .await?;
    team.change(json!({"action": "drain", "ns": "dev", "service": "shop", "id": "one"}))
        .await?;
    team.wait_for("namespace?ns=dev&service=shop", "draining")
        .await?;
    assert!(
        !team
            .get("namespace?ns=public&service=catena-console")
            .await?
            .body
            .contains("drain")
    );
    Ok(())
}

async fn other_sites_cannot_change_or_frame(chain: &mut Chain) -> Result<()> {
    let console = start_alone(chain).await?;
    let (_, change) = console.preview(console.edit("shop", "a: 1").await?).await?;
    for (name, value, status) in [
        ("origin", "https://example.com", 403),
        ("origin", "http://127.0.0.1:1", 403),
        ("origin", "null", 403),
        ("sec-fetch-site", "same-site", 403),
        ("content-type", "text/plain", 415),
        ("host", "rebound.example.com", 421),
    ] {
        let response = console.with(name, value).post("apply", &change).await?;
        assert_eq!(response.status, status, "{name}: {value}");
    }

    let page = console.get("documents").await?;
    assert!(!page.body.contains(">shop<"), "{}", page.body);
    let policy = page.headers["content-security-policy"].to_str()?;
    assert!(policy.contains("frame-ancestors 'none'") && !policy.contains("unsafe"));

    let own = console.with("origin", &format!("http://{}", console.address));
    assert_eq!(own.post("apply", &change).await?.status, 200);
    Ok(())
}
