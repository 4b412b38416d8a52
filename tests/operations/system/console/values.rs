//! `console-read` alone shows names and sizes, but no values.

use anyhow::{Context, Result};
use framework::case;
use serde_json::json;

use super::client::{Console, with_fields};
use crate::{Case, fixture::Chain, poll};

pub(super) const CASES: &[Case] = &[case!(reader_sees_names_and_sizes_but_no_values)];

/// A part of every value. No list of words takes it for a secret.
const MARK: &str = "tulip";

const ROUTES: &str = "
gateway:
  routes:
    - { path: /tulip, services: [{ name: shop, labels: { bed: tulip } }, { name: shop }] }
    - { path: /files/**, folder: 'FOLDER' }
    - { path: /motd, status: 200, body: tulip }
  policies: { paths: [{ path: /tulip, limits: [{ rate: 1/s }] }] }
  web: { sites: [{ hosts: [tulip.invalid], maintenance: true }] }
";

/// Pages that show a value to users with the right, each with a text that every reader sees.
const PAGES: [(&str, &str); 15] = [
    ("", "shop/main.yaml"),
    ("changes", "shop/main.yaml"),
    ("keys?prefix=/shop/", "17 B"),
    ("key?key=/shop/redis.conf", "17 B"),
    ("key?key=/shop/changed", "5 B"),
    ("key?key=/config/v1/default/shop/main.yaml", "26 B"),
    ("search?q=redis.conf", "/shop/redis.conf"),
    ("key?key=/config-meta/v1/default/shop/main.yaml", "Size"),
    ("document?app=shop&name=main.yaml", "rejected"),
    ("document?app=shop&name=main.yaml&version=1", "trial"),
    ("document?app=shop&name=main.yaml&ns=default", "trial"),
    ("service?name=shop", "instance one"),
    ("namespace?ns=default&service=shop", "instance one"),
    ("routes?url=/files/a", "Routes"),
    ("api", "Send"),
];

async fn store_values(chain: &Chain, admin: &Console) -> Result<()> {
    let instance = json!({
        "v": 1, "id": "one", "service": "shop", "zone": MARK,
        "endpoints": ["http://tulip.invalid:1"], "metadata": {"dsn": MARK},
    });
    let listener = json!({"main.yaml": {"version": 2, "state": "rejected", "error": MARK}});
    let store = chain.store.client(0)?;
    for (key, value) in [
        ("/shop/redis.conf", "open_sesame tulip"),
        ("/shop/changed", MARK),
        ("/shop/changed", "new"),
        ("/registry/v1/default/shop/one", &instance.to_string()),
        (
            "/config-listener/v1/default/shop/one",
            &listener.to_string(),
        ),
    ] {
        store.put(key.to_owned(), value.to_owned()).await?;
    }

    let routes = ROUTES.replace("FOLDER", &chain.path(MARK));
    for (app, content) in [
        ("gateway", routes.as_str()),
        ("shop", "dsn: root/tulip@/old"),
        ("shop", "dsn: root/tulip@/shop\na: 1"),
    ] {
        let edit = admin.edit(app, content).await?;
        admin
            .change(with_fields(edit, &[("comment", MARK)]))
            .await?;
    }
    let canary = [
        ("action", "canary"),
        ("rule", "trial"),
        ("labels", "bed=tulip"),
    ];
    let edit = admin.edit("shop", "dsn: root/tulip@/new").await?;
    admin.change(with_fields(edit, &canary)).await.map(drop)
}

/// Y12
async fn reader_sees_names_and_sizes_but_no_values(chain: &mut Chain) -> Result<()> {
    let file = chain.path("auth.yaml");
    chain.catena(&format!("ctl auth init {file}")).await?.ok()?;
    chain.set("auth", &file);
    chain.set("gateway-folders", &chain.path(MARK));
    chain.set("collector-database", &chain.sqlite("traces"));
    chain.add("all", &["gateway", "collector", "console"])?;
    let nobody = Console::of(chain, "all").await?;
    let with_scopes = async |scopes: &str| -> Result<Console> {
        let command = format!("auth token ann --scope {scopes} --auth {file}");
        let token = chain.ctl(&command).await?.pop().context("no token")?;
        Ok(nobody.with("authorization", &format!("Bearer {token}")))
    };
    store_values(chain, &with_scopes("admin").await?).await?;

    let reader = with_scopes("console-read").await?;
    let viewer = with_scopes("console-read,console-values").await?;
    for (page, text) in PAGES {
        viewer.wait_for(page, MARK).await?;
        let shown = reader.wait_for(page, text).await?;
        assert!(!shown.contains(MARK), "{page}: {shown}");
    }
    reader.wait_for("documents", "26 B").await?;

    // The folder is missing, and the failing check names it.
    viewer.wait_for("", &chain.path(MARK)).await?;
    let overview = reader.wait_for("", "gateway.routes.1.folder").await?;
    assert!(!overview.contains(MARK), "{overview}");

    let request = json!({"action": "request", "method": "GET", "path": "/motd"});
    let response = async |user: &Console| {
        let body = user.post("preview", &request).await.ok()?.body;
        body.contains("200 OK").then_some(body)
    };
    let shown = poll("the route answers", async || response(&viewer).await).await?;
    assert!(shown.contains(MARK), "{shown}");
    let shown = response(&reader).await.context("no response")?;
    assert!(shown.contains("5 B") && !shown.contains(MARK), "{shown}");

    // The results of a search must not depend on a value.
    let search = "search?q=open_sesame+t";
    viewer.wait_for(search, "/shop/redis.conf").await?;
    assert!(!reader.get(search).await?.body.contains("/shop/redis.conf"));

    let delete = json!({"action": "delete", "app": "shop", "name": "main.yaml"});
    for user in [&reader, &viewer] {
        assert!(!user.refusal(&delete, 403).await?.contains(MARK));
    }

    // The API of Nacos gives these users the documents of their namespace, but no others.
    let team = with_scopes("console-read,nacos-read:default").await?;
    let document = "document?app=shop&name=main.yaml";
    team.wait_for(&format!("{document}&ns=default"), MARK)
        .await?;
    assert!(!team.wait_for(document, "26 B").await?.contains(MARK));

    let without_reading = with_scopes("console-values").await?;
    assert_eq!(without_reading.get("keys").await?.status, 403);
    Ok(())
}
