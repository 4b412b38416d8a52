//! The clients of Nacos for Go, Java and Node, in the last releases that use the HTTP API.
//!
//! | client | needs |
//! |---|---|
//! | nacos-sdk-go 1.1.5 | go |
//! | nacos-client 1.4.8 | java 25, mvn |
//! | nacos-config 2.6.3 | node, npm |
//!
//! [`Client`] describes the commands that the programs read.

use std::{fs, io, path::PathBuf, process::Command};

use anyhow::{Result, ensure};
use catena_config::{ConfigCenter, DocumentName};
use framework::{
    Tool,
    programs::{MissingProgram, install_once, peers_dir, run_install_command},
};

use super::nacos::{Client, Server};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(nacos_client_for_go_completes_a_session),
    case!(nacos_client_for_java_completes_a_session),
    case!(nacos_client_for_node_completes_a_session),
];

/// The MD5 digest of `rate: 1`.
const FIRST_MD5: &str = "75404dfe019838a5131426180a0ec77d";

async fn nacos_client_for_go_completes_a_session(fixture: &Fixture) -> Result<()> {
    complete_session(fixture, program("Go", go())?).await
}

async fn nacos_client_for_java_completes_a_session(fixture: &Fixture) -> Result<()> {
    complete_session(fixture, program("Java", java())?).await
}

async fn nacos_client_for_node_completes_a_session(fixture: &Fixture) -> Result<()> {
    complete_session(fixture, program("Node", node())?).await
}

async fn complete_session(fixture: &Fixture, program: Tool) -> Result<()> {
    let server = Server::start(fixture).await?;
    let dir = tempfile::tempdir()?;
    let ns = format!("{}-Tenant", fixture.namespace());
    let client = Client::start(&program, &server.address, &ns, dir.path())?;
    let doc = "SHOP_GROUP com.example:Rates";
    let published = async || -> Result<_> {
        let name = DocumentName::new(&ns, "SHOP_GROUP", "com.example:Rates")?;
        let current = ConfigCenter::new(fixture.kv.clone()).get(&name).await?;
        Ok(current.revision.content)
    };
    client.execute(format!("get {doc}"), "null").await?;
    client
        .execute(format!("publish {doc} rate: 1"), "true")
        .await?;
    client.execute(format!("get {doc}"), "\"rate: 1\"").await?;

    let outdated = FIRST_MD5.replace('7', "8");
    client
        .execute(format!("casMd5 {doc} {outdated} rate: 2"), "false")
        .await?;
    ensure!(published().await? == "rate: 1");
    client
        .execute(format!("casMd5 {doc} {FIRST_MD5} rate: 2"), "true")
        .await?;
    client.execute(format!("get {doc}"), "\"rate: 2\"").await?;

    client
        .execute(format!("watch {doc}"), "\"watching\"")
        .await?;
    client
        .execute(format!("publish {doc} rate: 3"), "true")
        .await?;
    client.expect_change("\"rate: 3\"").await?;
    client
        .execute(format!("betaIps {doc} 192.0.2.7 rate: 8"), "true")
        .await?;
    client.execute(format!("get {doc}"), "\"rate: 3\"").await?;
    client
        .execute(format!("betaIps {doc} 192.0.2.7,127.0.0.1 rate: 9"), "true")
        .await?;
    client.expect_change("\"rate: 9\"").await?;
    ensure!(published().await? == "rate: 3");

    client.execute(format!("remove {doc}"), "true").await?;
    client.expect_change("null").await?;
    client.execute(format!("get {doc}"), "null").await?;
    server.closing.cancel();
    Ok(())
}

pub(crate) fn program(language: &str, installed: io::Result<Tool>) -> Result<Tool, MissingProgram> {
    let what = format!("the client of Nacos for {language}");
    installed.map_err(|error| MissingProgram::new(&what, error))
}

fn source(path: &str) -> PathBuf {
    peers_dir().join("nacos").join(path)
}

pub(crate) fn go() -> io::Result<Tool> {
    let mut pin = fs::read(source("go/go.sum"))?;
    pin.extend(fs::read(source("go/main.go"))?);
    let dir = install_once("nacos-go", &pin, |dir| {
        let mut go = Command::new("go");
        go.current_dir(source("go"))
            .args(["build", "-trimpath", "-o"])
            .arg(dir.join("program"));
        run_install_command(go, "go")
    })?;
    Ok(Tool::new(dir.join("program")))
}

pub(crate) fn java() -> io::Result<Tool> {
    let (pom, program) = (source("java/pom.xml"), source("java/NacosConfig.java"));
    let mut pin = fs::read(&pom)?;
    pin.extend(fs::read(&program)?);

    let dir = install_once("nacos-java", &pin, |dir| {
        let mut mvn = Command::new("mvn");
        mvn.args(["--batch-mode", "--quiet", "--file"])
            .arg(&pom)
            .arg("dependency:copy-dependencies")
            .arg(format!("-DoutputDirectory={}", dir.display()));
        run_install_command(mvn, "mvn")?;
        // Compiled here, because that takes longer than the session.
        let mut javac = Command::new("javac");
        javac.arg("-cp").arg(dir.join("*")).arg("-d").arg(dir);
        javac.arg(&program);
        run_install_command(javac, "java 25")
    })?;

    let (classes, libraries) = (dir.display(), dir.join("*"));
    Ok(Tool::new("java".into())
        .leading_arg("-cp")
        .leading_arg(&format!("{classes}:{}", libraries.display()))
        .leading_arg("NacosConfig"))
}

fn node() -> io::Result<Tool> {
    framework::programs::node("nacos-node", &source("node/nacos_config.js"))
}
