//! Deletion of documents, and the HTTP API of Nacos with Nacos' own Python SDK.

use std::{fmt::Display, path::Path};

use anyhow::{Context, Result, ensure};
use axum::Router;
use catena_config::{ConfigCenter, DocumentName, Error, ExpectedVersion};
use catena_gateway::nacos;
use catena_middleware::{
    chain::ChainService,
    serve::{ConnectionLimits, ServerHandle, serve},
};
use framework::{RunningTool, Tool, programs, wait_until};
use tokio::{net::TcpListener, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    config::{center::rate, http_api::gateway},
    fixture::{Case, Fixture, STEP_TIMEOUT, case},
};

pub(crate) const CASES: &[Case] = &[
    case!(deleted_document_continues_its_version_numbers),
    case!(nacos_sdk_reads_writes_and_listens),
];

/// The last release that uses the HTTP API.
pub(crate) const PACKAGE: &str = "nacos-sdk-python==1.0.0";

pub(crate) fn routes(
    fixture: &Fixture,
    closing: &CancellationToken,
) -> Result<ChainService<Router>> {
    let center = ConfigCenter::new(fixture.kv.clone());
    gateway(nacos::unguarded_config_router(
        center,
        fixture.namespace(),
        closing.clone(),
    ))
}

async fn deleted_document_continues_its_version_numbers(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = DocumentName::new(fixture.namespace(), "user", "main.toml")?;
    center
        .publish(&name, rate(1), ExpectedVersion::Absent)
        .await?;
    center
        .publish(&name, rate(2), ExpectedVersion::Version(1))
        .await?;

    let refused = center.delete(&name, ExpectedVersion::Version(1)).await;
    ensure!(
        matches!(refused, Err(Error::Conflict { current: 2, .. })),
        "{refused:?}"
    );

    let mut watch = center.watch_app(name.app(), 0).await?;
    center.delete(&name, ExpectedVersion::Version(2)).await?;
    let event = timeout(STEP_TIMEOUT, watch.next()).await??;
    ensure!(
        event.doc == "main.toml" && event.meta.is_none(),
        "{event:?}"
    );

    for error in [
        center.get(&name).await.err(),
        center.delete(&name, ExpectedVersion::Any).await.err(),
    ] {
        ensure!(matches!(error, Some(Error::Absent { .. })), "{error:?}");
    }
    ensure!(center.documents(name.app()).await?.0.is_empty());
    ensure!(center.history(&name).await?.len() == 2);

    let again = center
        .publish(&name, rate(3), ExpectedVersion::Absent)
        .await?;
    ensure!(again.version == 3, "{again:?}");
    Ok(())
}

/// A program on a client library of Nacos.
///
/// Each line of its input is a command, whose result it prints as a line `> RESULT`, in JSON:
///
/// - `get GROUP DOC`
/// - `publish GROUP DOC CONTENT`
/// - `casMd5 GROUP DOC MD5 CONTENT`: publishes if the current content has this digest
/// - `betaIps GROUP DOC ADDRESSES CONTENT`: publishes for these clients
/// - `remove GROUP DOC`
/// - `watch GROUP DOC`: from now on, prints `> changed CONTENT` whenever the document changes
///
/// All programs but that for Node also have commands for naming:
///
/// - `register GROUP SERVICE PORT`: registers an instance at 127.0.0.1 with version 2, and sends beats
/// - `deregister GROUP SERVICE PORT`
/// - `count GROUP SERVICE`: the number of healthy instances
pub(crate) struct Client(RunningTool);

impl Client {
    /// Starts a program that uses the namespace `ns`, and writes its files to `dir`.
    pub(crate) fn start(program: &Tool, address: &str, ns: &str, dir: &Path) -> Result<Self> {
        let dir = dir.to_str().context("the path is UTF-8")?;
        Ok(Self(program.spawn(&[address, ns, dir])?))
    }

    /// The program's own lines, without what the library prints: results, or changes.
    fn lines(&self, changes: bool) -> Vec<String> {
        let printed = self.0.output();
        let whole = printed.rfind('\n').map_or("", |end| &printed[..end]);
        let lines = whole.lines().filter_map(|line| line.strip_prefix("> "));
        let lines = lines.filter(|line| line.starts_with("changed ") == changes);
        lines.map(str::to_owned).collect()
    }

    /// Sends a command and checks the result.
    pub(crate) async fn execute(&self, line: impl Display, expected: &str) -> Result<()> {
        let before = self.lines(false).len();
        self.0.write_stdin(&format!("{line}\n"))?;
        let result = wait_until("the program prints its result", STEP_TIMEOUT, async || {
            self.lines(false).get(before).cloned()
        });
        let result = result.await.with_context(|| self.0.output())?;
        ensure!(result == expected, "{line}: {result}");
        Ok(())
    }

    /// Waits until the program has printed that a document has this content now.
    pub(crate) async fn expect_change(&self, content: &str) -> Result<()> {
        let expected = format!("changed {content}");
        let changed = wait_until("the program prints the change", STEP_TIMEOUT, async || {
            (self.lines(true).last() == Some(&expected)).then_some(())
        });
        changed.await.with_context(|| self.0.output())
    }
}

/// The API, served to programs.
pub(crate) struct Server {
    pub(crate) address: String,
    pub(crate) closing: CancellationToken,
    _serving: ServerHandle,
}

impl Server {
    pub(crate) async fn start(fixture: &Fixture) -> Result<Self> {
        let closing = CancellationToken::new();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let serving = serve(listener, routes(fixture, &closing)?, ConnectionLimits::HTTP)?;
        Ok(Self {
            address: serving.address().to_string(),
            closing,
            _serving: serving,
        })
    }
}

async fn nacos_sdk_reads_writes_and_listens(fixture: &Fixture) -> Result<()> {
    let program = programs::python("nacos_config.py", PACKAGE)?;
    let server = Server::start(fixture).await?;
    let dir = tempfile::tempdir()?;
    let start = |namespace: &str| Client::start(&program, &server.address, namespace, dir.path());
    let (one, other) = (start("")?, start("")?);
    let doc = "DEFAULT_GROUP main.toml";
    one.execute(format!("get {doc}"), "null").await?;
    one.execute(format!("publish {doc} rate = 1"), "true")
        .await?;
    other.execute(format!("get {doc}"), "\"rate = 1\"").await?;
    // The document is the same one that other clients see.
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = DocumentName::new(fixture.namespace(), "default_group", "main.toml")?;
    let current = center.get(&name).await?.revision;
    ensure!(
        current.meta.version == 1 && current.content == "rate = 1",
        "{current:?}"
    );

    other
        .execute(format!("watch {doc}"), "\"watching\"")
        .await?;
    one.execute(format!("publish {doc} rate = 2"), "true")
        .await?;
    other.expect_change(r#""rate = 2""#).await?;
    center
        .publish(&name, rate(3), ExpectedVersion::Version(2))
        .await?;
    other.expect_change(r#""[limits]\nrate = 3\n""#).await?;
    one.execute(format!("publish {doc} text = '用户 & more = %'"), "true")
        .await?;
    other.expect_change(r#""text = '用户 & more = %'""#).await?;
    one.execute(format!("remove {doc}"), "true").await?;
    other.expect_change("null").await?;
    one.execute(format!("get {doc}"), "null").await?;

    // Documents of another namespace are separate.
    let other_namespace = start(&format!("{}-b", fixture.namespace()))?;
    other_namespace
        .execute(format!("publish {doc} rate = 7"), "true")
        .await?;
    one.execute(format!("get {doc}"), "null").await?;
    server.closing.cancel();
    Ok(())
}
