//! The set-up of `docs/gateway/login-proxy.md`, with the real oauth2-proxy and a browser.

use std::fs;

use anyhow::{Context, Result};
use framework::{case, free_port, programs::oauth2_proxy, root};
use serde_json::json;

use super::find_program;
use crate::{
    Case,
    console::install::{run, script},
    fixture::Chain,
};

pub(crate) const CASES: &[Case] = &[case!(browser_logs_in_with_oauth2_proxy_as_behind_nginx)];

/// The first block of a language on the page.
fn block(language: &str) -> Result<String> {
    let page = fs::read_to_string(root().join("docs/gateway/login-proxy.md"))?;
    let (_, rest) = page
        .split_once(&format!("```{language}\n"))
        .context("the page has no such block")?;
    Ok(rest.split("```").next().unwrap_or_default().to_owned())
}

async fn browser_logs_in_with_oauth2_proxy_as_behind_nginx(chain: &mut Chain) -> Result<()> {
    let script = script("login_proxy.js")?;
    let [app, login, provider, nginx] = [(); 4].map(|()| free_port());
    let localize = |text: String| {
        text.replace(":4180", &format!(":{login}"))
            .replace(
                "https://id.example.com",
                &format!("http://127.0.0.1:{provider}"),
            )
            .replace("app.example.com", "localhost")
    };
    fs::write(chain.path("oauth2-proxy.cfg"), localize(block("toml")?))?;
    let routes = chain.path("routes.yaml");
    fs::write(&routes, localize(block("yaml")?))?;

    let instance =
        json!({"id": "1", "name": "app", "endpoints": [format!("http://127.0.0.1:{app}")]});
    chain
        .store
        .client(0)?
        .put("/microservices/app/1", instance.to_string())
        .await?;
    chain
        .catena(&format!("ctl config put gateway routes.yaml {routes}"))
        .await?
        .ok()?;
    chain.set("gateway-built-in", "none");
    chain.set("trusted-proxies", "127.0.0.1");
    chain.add("gateway", &["gateway"])?;

    let (_, gateway) = chain
        .gateway
        .address
        .rsplit_once(':')
        .context("the gateway has a port")?;
    let setup = json!({
        "app": app, "login": login, "provider": provider, "nginx": nginx, "gateway": gateway,
        "folder": chain.path(""),
        "oauth2Proxy": oauth2_proxy()?.join("oauth2-proxy"),
        "nginxProgram": find_program("nginx")?,
    });
    run(&script, &[&setup.to_string()]).await.map(drop)
}
