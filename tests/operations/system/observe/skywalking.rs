//! The topology of the chain in a real SkyWalking server. The server takes long to start, so the test
//! runs only if it is named: `tests/run system skywalking`.

use std::{env, fs, path::PathBuf, process::Command};

use anyhow::{Context, Result};
use chrono::{Duration, Utc};
use framework::{
    RunningTool, Suite, Target, Tool, free_port, http_request,
    programs::{MissingProgram, install_once, peers_dir, run_install_command},
    with_time_limit,
};
use serde_json::{Value, json};

use crate::{
    TIME_LIMIT,
    fixture::Chain,
    gateway::{PRICE, items, text},
    observe::traces::EDGES,
    poll,
};

pub(crate) fn add(suite: &mut Suite) {
    if env::args().any(|argument| argument.starts_with("skywalking")) {
        suite.add("skywalking::shows_the_edges_of_an_order".to_owned(), run);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run() -> Result<()> {
    let (jars, port) = (install()?, free_port());
    let mut chain = Chain::new(Target::Catena).await?;
    let server = start(&jars, &chain.path("skywalking"), port)?;
    let address = format!("127.0.0.1:{port}");
    let result = with_time_limit(
        TIME_LIMIT,
        shows_the_edges_of_an_order(&mut chain, &address),
    )
    .await;
    chain.finish(result.with_context(|| server.output()))
}

async fn shows_the_edges_of_an_order(chain: &mut Chain, address: &str) -> Result<()> {
    poll("SkyWalking answers", async || edges(address).await).await?;
    chain.set("skywalking", &format!("http://{address}"));
    chain.set("trace-sampling", "1");
    chain.start_separately(&[]).await?;
    chain.gateway.add_product("tea", 1000).await?;
    chain.gateway.deposit("ann", 1000 * PRICE).await?;

    let (mut found, mut orders) = (Vec::new(), 0);
    let shown = poll("SkyWalking has the edges", async || {
        orders += 1;
        chain
            .gateway
            .place("ann", &orders.to_string(), 1)
            .await
            .ok()?;
        found = edges(address).await?;
        let has = |(from, to): &(&str, &str)| {
            found.iter().any(|it| it.0 == *from && it.1.starts_with(to))
        };
        EDGES.iter().all(has).then_some(())
    });
    let shown = shown.await;
    shown.with_context(|| format!("{found:?}"))
}

/// The names of the ends of each edge. A service that is only known from its callers has `?` before its name.
async fn edges(address: &str) -> Option<Vec<(String, String)>> {
    let [start, end] =
        [-10, 1].map(|minutes| (Utc::now() + Duration::minutes(minutes)).format("%Y-%m-%d %H%M"));
    let duration = format!(r#"{{start: "{start}", end: "{end}", step: MINUTE}}"#);
    let query = format!(
        "{{ getGlobalTopology(duration: {duration}) {{ nodes {{ id name isReal }} calls {{ source target }} }} }}"
    );
    let response = http_request(
        address,
        "POST",
        "/graphql",
        &json!({"query": query}).to_string(),
    )
    .await;

    let answer: Value = serde_json::from_str(&response.ok()?.body).ok()?;
    let topology = answer["data"].get("getGlobalTopology")?;
    let name = |id: &Value| {
        let node = items(&topology["nodes"])
            .iter()
            .find(|node| node["id"] == *id)?;
        let is_guessed = node["isReal"] == false && text(&node["name"]).starts_with("catena-");
        Some(format!(
            "{}{}",
            if is_guessed { "?" } else { "" },
            text(&node["name"])
        ))
    };

    let calls = items(&topology["calls"]).iter();
    calls
        .map(|call| name(&call["source"]).zip(name(&call["target"])))
        .collect()
}

fn start(jars: &std::path::Path, dir: &str, port: u16) -> Result<RunningTool> {
    let source = peers_dir().join("skywalking/conf");
    let settings = fs::read_to_string(source.join("application.yml"))?
        .replace("HTTP_PORT", &port.to_string())
        .replace("GRPC_PORT", &free_port().to_string());
    fs::create_dir_all(dir)?;
    fs::write(format!("{dir}/application.yml"), settings)?;

    let classes = format!("{dir}:{}:{}/*", source.display(), jars.display());
    Tool::new("env".into()).env("TZ", "UTC").spawn(&[
        "-C",
        dir,
        "java",
        "-Xmx768m",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        &classes,
        "org.apache.skywalking.oap.server.starter.OAPServerStartUp",
    ])
}

fn install() -> Result<PathBuf> {
    let pom = peers_dir().join("skywalking/pom.xml");
    let installed = install_once("skywalking", &fs::read(&pom)?, |dir| {
        let mut mvn = Command::new("mvn");
        mvn.args(["--batch-mode", "--quiet", "--file"])
            .arg(&pom)
            .arg("org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies")
            .arg("-DincludeScope=runtime")
            .arg(format!("-DoutputDirectory={}", dir.display()));
        run_install_command(mvn, "java 25 and mvn")
    });
    Ok(installed.map_err(|error| MissingProgram::new("SkyWalking", error))?)
}
