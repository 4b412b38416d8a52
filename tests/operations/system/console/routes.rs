//! The gateway's routes and limits, and the shares of canaries.

use anyhow::Result;
use axum::Router;
use framework::{case, http_get};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::client::{Console, between, with_fields};
use crate::{Case, fixture::Chain, poll};

pub(super) const CASES: &[Case] = &[
    case!(routes_and_limits_are_added_and_have_figures),
    case!(routes_that_cannot_serve_say_why),
    case!(a_canary_gets_a_share_and_is_taken_back),
];

/// Starts a collector, a gateway and a console.
async fn start(chain: &mut Chain) -> Result<Console> {
    let database = format!("--collector-database={}", chain.sqlite("traces"));
    chain.add_with(
        "collector",
        &["collector"],
        &[&database, "--collector-resolution=100ms"],
    )?;
    chain.add("all", &["gateway", "console"])?;
    Console::of(chain, "all").await
}

/// Registers an instance of `greeter` that answers with its version.
async fn start_greeter(chain: &Chain, version: &'static str) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let router = Router::new().fallback(move || async move { version });
    tokio::spawn(async { axum::serve(listener, router).await });
    let instance =
        json!({"id": version, "name": "greeter", "version": version, "endpoints": [url]});
    let (store, key) = (
        chain.store.client(0)?,
        format!("/microservices/greeter/{version}"),
    );
    store.put(key, instance.to_string()).await?;
    Ok(())
}

/// Waits until 20 requests in a row get this answer.
async fn wait_for_answers(chain: &Chain, path: &str, answer: &str) -> Result<()> {
    poll(&format!("{path} answers {answer}"), async || {
        for _ in 0..20 {
            let response = http_get(&chain.gateway.address, path).await.ok()?;
            (response.body == answer).then_some(())?;
        }
        Some(())
    })
    .await
}

async fn document(chain: &Chain, name: &str) -> Result<String> {
    let (store, key) = (chain.store.client(0)?, format!("/config/v1/default/{name}"));
    Ok(String::from_utf8(
        store.get(key).await?.kvs[0].value().to_vec(),
    )?)
}

async fn routes_and_limits_are_added_and_have_figures(chain: &mut Chain) -> Result<()> {
    let console = start(chain).await?;
    start_greeter(chain, "1").await?;
    let text = "gateway:\n  routes:\n    # For testers.\n    - { path: /old, service: greeter, headers: { x-key: S3CR } }\n";
    console.change(console.edit("gateway", text).await?).await?;
    let route = json!({"action": "add-route", "path": "/hello/{name}", "methods": "get", "target": "greeter"});
    let (_, stale) = console
        .preview(with_fields(route.clone(), &[("path", "/other")]))
        .await?;
    console.change(route.clone()).await?;
    assert_eq!(console.post("apply", &stale).await?.status, 409);
    assert_eq!(
        document(chain, "gateway/main.yaml").await?,
        format!("{text}    - {{ path: \"/hello/{{name}}\", methods: [GET], service: greeter }}\n")
    );
    for wrong in [
        ("methods", "GET"),
        ("methods", "GETT"),
        ("path", "hello"),
        ("target", ""),
        ("timeout", "soon"),
    ] {
        console
            .refusal(&with_fields(route.clone(), &[wrong]), 400)
            .await?;
    }
    wait_for_answers(chain, "/hello/ann", "1").await?;
    let page = poll("the route has figures", async || {
        http_get(&chain.gateway.address, "/hello/ann").await.ok()?;
        let page = console.get("routes").await.ok()?.body;
        let row = between(&page, "route=GET%20/hello/%7Bname%7D\">GET</a>", "</tr>").ok()?;
        row.contains("/s</td>").then_some(page.clone())
    })
    .await?;
    let api = console
        .wait_for("api?route=GET%20/old", "</b> /hello/{name}</a>")
        .await?;
    for page in [page, api] {
        assert!(
            page.contains("header x-key") && !page.contains("S3CR"),
            "{page}"
        );
    }

    let limit =
        json!({"action": "add-limit", "path": "/hello/{name}", "rate": "1000/min", "by": "user"});
    console
        .refusal(&with_fields(limit.clone(), &[("rate", "fast")]), 400)
        .await?;
    console.change(limit).await?;
    console
        .change(json!({"action": "add-limit", "path": "/hello/:id", "rate": "3/1h"}))
        .await?;
    assert_eq!(
        document(chain, "gateway/limits.yaml").await?,
        "gateway:\n  policies:\n    paths:\n      \
         - { path: \"/hello/{name}\", limits: [{ rate: \"1000/min\", by: user }, { rate: \"3/1h\" }] }\n"
    );
    poll("a request is refused", async || {
        let response = http_get(&chain.gateway.address, "/hello/ann").await.ok()?;
        (response.status == 429).then_some(())
    })
    .await?;
    let counts = "each address, each gateway</td><td class=\"number\">3</td><td class=\"number failed\">1</td>";
    console.wait_for("routes", counts).await?;

    let file = chain.path("app.yaml");
    std::fs::write(&file, "a: 1")?;
    chain
        .catena(&format!("ctl config put greeter app.yaml {file}"))
        .await?
        .ok()?;
    console
        .wait_for("", "Publish <code>greeter/app.yaml")
        .await?;
    console
        .wait_for("service?name=greeter", "Routes of the gateway")
        .await?;
    console.wait_for("changes", "Add limit").await.map(drop)
}

async fn routes_that_cannot_serve_say_why(chain: &mut Chain) -> Result<()> {
    let folder = chain.path("www");
    chain.set("gateway-folders", &folder);
    let console = start(chain).await?;
    start_greeter(chain, "1").await?;
    let text = format!(
        "gateway:
  routes:
    - {{ path: /hello, service: greeter }}
    - {{ path: /absent, service: absent }}
    - {{ path: /files/**, folder: '{folder}' }}
    - {{ path: /staff/**, service: greeter, allow: 10.0.0.0/8 }}
    - {{ path: /shop/**, host: old.test, service: greeter }}
  web: {{ sites: [{{ host: old.test, maintenance: true }}] }}"
    );
    console
        .change(console.edit("gateway", &text).await?)
        .await?;

    let expected = [
        ("/shop/**", "maintenance", "anyone"),
        ("/hello", "serving", "anyone"),
        ("/absent", "no instance", "anyone"),
        ("/files/**", "missing folder", "anyone"),
        ("/staff/**", "serving", "from 10.0.0.0/8"),
    ];
    poll("the console and the command show the states", async || {
        let page = console.get("routes").await.ok()?.body;
        let table = chain.catena("routes").await.ok()?.ok().ok()?;
        let lines = table.lines().skip(1).filter(|line| !line.is_empty());
        for ((path, state, callers), line) in expected.into_iter().zip(lines) {
            let row = between(&page, &format!("<code>{path}</code>"), "</tr>").ok()?;
            let has_all = |text: &str| text.contains(state) && text.contains(callers);
            (has_all(row) && has_all(line) && line.contains(path)).then_some(())?;
        }
        Some(())
    })
    .await?;

    let refusal = "403 ADDRESS_NOT_ALLOWED";
    console
        .wait_for("routes?url=/staff/a&client=192.0.2.1", refusal)
        .await?;
    let explained = chain
        .catena("routes --path /staff/a --client 192.0.2.1")
        .await?
        .ok()?;
    assert!(
        explained.contains(&format!("Result: {refusal}")),
        "{explained}"
    );

    console.wait_for("", "is in maintenance").await?;
    let status = chain.catena("status").await?.stdout;
    assert!(status.contains("is in maintenance"), "{status}");

    // The gateway's own figures are red in the topology, and so is the figure above it.
    poll("the overview names the failing service", async || {
        http_get(&chain.gateway.address, "/absent").await.ok()?;
        let page = console.get("").await.ok()?.body;
        let total = between(
            &page,
            "<div class=\"failed\"><dt>Highest error rate",
            "</div>",
        )
        .ok()?;
        (total.contains("gateway") && page.contains("tile failing")).then_some(())
    })
    .await
}

/// The fields of the button that takes version 2 back, in the split with this title.
async fn take_back(console: &Console, service: &str, title: &str) -> Result<Value> {
    let page = console
        .wait_for(&format!("service?name={service}"), title)
        .await?;
    let row = between(
        between(&page, title, "</table>")?,
        "data-version=\"2\"",
        "</tr>",
    )?;
    assert!(row.contains("value=\"take-back\""), "{row}");
    let mut fields = json!({"action": "take-back"});
    for name in ["service", "app", "name", "base", "list", "entry"] {
        fields[name] = between(row, &format!("name=\"{name}\" value=\""), "\"")?.into();
    }
    Ok(fields)
}

async fn a_canary_gets_a_share_and_is_taken_back(chain: &mut Chain) -> Result<()> {
    let console = start(chain).await?;
    chain.add_with("inventory", &["inventory"], &["--service-version=2"])?;
    for version in ["1", "2"] {
        start_greeter(chain, version).await?;
    }
    let routes = "gateway:\n  routes:\n    - { path: /hello, service: greeter }\n    \
                  - { path: /next, services: [{ name: greeter, version: '2' }] }\n";
    console
        .change(console.edit("gateway", routes).await?)
        .await?;
    let share = json!({"action": "share", "service": "greeter", "version": "2", "percent": "100"});
    for percent in ["", "101", "-1", "NaN", "0.001"] {
        console
            .refusal(&with_fields(share.clone(), &[("percent", percent)]), 400)
            .await?;
    }
    console.change(share.clone()).await?;
    wait_for_answers(chain, "/hello", "2").await?;

    let stale = take_back(&console, "greeter", "All callers").await?;
    console
        .change(with_fields(
            stale.clone(),
            &[("action", "share"), ("percent", "99.5")],
        ))
        .await?;
    console.refusal(&stale, 409).await?;
    console
        .wait_for("service?name=greeter", "value=\"99.5\"")
        .await?;
    console
        .change(take_back(&console, "greeter", "All callers").await?)
        .await?;
    assert_eq!(
        document(chain, "_shared/greeter.yaml").await?,
        "upstreams:\n  greeter:\n    split:\n      - { weight: 100 }\n      - { version: \"2\", weight: 0 }\n"
    );
    wait_for_answers(chain, "/hello", "1").await?;
    wait_for_answers(chain, "/next", "2").await?;
    console
        .change(take_back(&console, "greeter", "<code>/next</code>").await?)
        .await?;
    wait_for_answers(chain, "/next", "1").await?;
    console
        .wait_for("changes", "greeter version 2: 0 %")
        .await?;

    // Built-in services report their figures. The canary is the only instance.
    console
        .change(with_fields(share, &[("service", "catena-inventory")]))
        .await?;
    poll("the canary has figures", async || {
        http_get(&chain.gateway.address, "/products/tea")
            .await
            .ok()?;
        let page = console
            .get("service?name=catena-inventory")
            .await
            .ok()?
            .body;
        let row = between(&page, "data-version=\"2\"", "</tr>").ok()?;
        let others = between(&page, ", all others", "</tr>").ok()?;
        (row.contains("/s</td>") && !others.contains("/s</td>")).then_some(())
    })
    .await?;
    let (preview, _) = console
        .preview(take_back(&console, "catena-inventory", "All callers").await?)
        .await?;
    assert!(
        preview.contains("the instances with 0 % get them"),
        "{preview}"
    );
    Ok(())
}
