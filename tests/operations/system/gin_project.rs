//! The steps of `docs/services/gin.md`, with the documents on that page, in both registry modes.

use std::{cell::Cell, fs, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use axum::body::{Body, to_bytes};
use framework::{
    Cluster, RunningTool, Setup, Suite, Target, Tool, free_port, http_send,
    programs::{Release, gin_example, root},
    with_time_limit,
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{TIME_LIMIT, gateway::Gateway, poll};

const TASK: &str = r#"{"title":"tea","user_id":8}"#;

pub(crate) fn add(suite: &mut Suite) {
    for (name, is_embedded) in [("embedded", true), ("etcd", false)] {
        suite.add(
            format!("gin_project::moves_with_{name}_registry"),
            move || run(is_embedded),
        );
    }
}

/// The project beside a running Catena.
struct Project {
    catena: Tool,
    todo: Tool,
    gateway: Gateway,
}

#[tokio::main(flavor = "current_thread")]
async fn run(is_embedded: bool) -> Result<()> {
    let todo = gin_example()?;
    let dir = tempfile::tempdir()?;
    let gateway_port = free_port();

    let mut etcd = None;
    let (command, endpoints) = if is_embedded {
        let port = free_port();
        (
            format!("dev --client-port {port} --peer-port 0"),
            format!("http://127.0.0.1:{port}"),
        )
    } else {
        let endpoints = etcd
            .insert(Cluster::start(Setup::new(Target::Etcd(Release::V37), 1)).await?)
            .endpoints();
        let data = dir.path().join("data");
        (
            format!(
                "up --members 1 --etcd {endpoints} --data-dir {}",
                data.display()
            ),
            endpoints,
        )
    };
    let running = start_catena(&command, gateway_port, dir.path()).await?;

    let mut project = Project {
        catena: Tool::new(framework::catena_binary()).env("CATENA_ENDPOINTS", &endpoints),
        todo: todo.env("ETCD", &endpoints),
        gateway: Gateway::at(format!("127.0.0.1:{gateway_port}")),
    };
    let result = with_time_limit(TIME_LIMIT, project.follow_the_manual()).await;
    let (_code, log) = running.terminate().await?;
    result.context(log)
}

async fn start_catena(command: &str, gateway_port: u16, dir: &Path) -> Result<RunningTool> {
    let auth = dir.join("auth.yaml");
    fs::write(&auth, document("auth")?)?;

    let line = format!(
        "{command} --gateway-built-in none --auth {} --http-port {gateway_port} --collector-port 0 --console-port 0",
        auth.display()
    );
    let running = Tool::new(framework::catena_binary()).spawn(&Vec::from_iter(line.split(' ')))?;
    running.wait_for_output("Try:").await?;
    Ok(running)
}

/// The block of the page that begins with this table.
fn document(table: &str) -> Result<String> {
    let page = fs::read_to_string(root().join("docs/services/gin.md"))?;
    let mut blocks = page
        .split("```")
        .filter_map(|block| block.strip_prefix("yaml\n"));
    let block = blocks.find(|block| block.starts_with(table));
    Ok(block
        .with_context(|| format!("the page has no table {table}"))?
        .to_owned())
}

impl Project {
    async fn follow_the_manual(&mut self) -> Result<()> {
        let [first, second, web] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let tasks = vec![
            (self.start("task", &first).await?, first),
            (self.start("task", &second).await?, second),
        ];
        let gin = self.start("web", &web).await?;

        let put = ["ctl", "config", "put", "gateway", "routes.yaml", "-"];
        let published = self.catena.run_with_input(&put, &document("gateway")?)?;
        ensure!(
            !published.stderr.contains("warning"),
            "{}",
            published.stderr
        );
        published.ok()?;
        self.check_routes(&web).await?;

        // The project's records, below `tasks/`, are no service.
        let listed = self.command("ctl svc ls").await?;
        let own = listed
            .lines()
            .skip(1)
            .filter(|line| !line.starts_with("catena-"));
        let own = Vec::from_iter(own.flat_map(|line| line.split_whitespace().take(2)));
        ensure!(own == ["/task", "2", "/web", "1"], "{listed}");
        self.wait_for_text("ctl trace ls", "POST /tasks").await?;

        let is_done = Cell::new(false);
        let (_tasks, ..) = tokio::try_join!(
            self.deploy(tasks, &is_done),
            self.load(&is_done),
            self.load(&is_done)
        )?;

        self.wait_for_text("status", "/task").await?;
        gin.terminate().await.map(drop)
    }

    async fn check_routes(&mut self, gin: &str) -> Result<()> {
        let token = poll("the login has a route", async || {
            let response = http_send(&self.gateway.address, "POST", "/login", &[], "")
                .await
                .ok()?;
            (response.status() == 200).then_some(response)
        });
        let token = to_bytes(Body::new(token.await?.into_body()), usize::MAX).await?;
        assert_eq!(
            self.gateway
                .request("POST", "/tasks", "", TASK)
                .await?
                .status,
            401
        );

        self.gateway.token = Some(String::from_utf8(token.into())?);
        let created = self.create_task(&self.gateway.address).await?;
        assert_eq!(created, json!({"user_id": 7, "title": "tea"}));
        assert_eq!(created, self.create_task(gin).await?);
        Ok(())
    }

    /// Sends the request of the project's client.
    async fn create_task(&self, address: &str) -> Result<Value> {
        let token = self.gateway.token.as_deref().unwrap_or_default();
        let headers = [
            ("authorization", token),
            ("content-type", "application/json"),
        ];
        let (head, body) = http_send(address, "POST", "/tasks", &headers, TASK)
            .await?
            .into_parts();
        let body = to_bytes(Body::new(body), usize::MAX).await?;
        ensure!(head.status == 200, "{}: {body:?}", head.status);
        Ok(serde_json::from_slice(&body)?)
    }

    async fn deploy(
        &self,
        instances: Vec<(RunningTool, String)>,
        is_done: &Cell<bool>,
    ) -> Result<Vec<RunningTool>> {
        let mut replaced = Vec::new();
        for (old, address) in instances {
            let drained = self
                .command(&format!(
                    "ctl svc override /task {address} --status draining"
                ))
                .await?;
            ensure!(
                drained.contains("callers see draining")
                    && drained.contains("the program writes this key"),
                "{drained}"
            );
            sleep(Duration::from_secs(2)).await;

            // The old process is killed and leaves its key behind, and the new one starts slowly.
            drop(old);
            let start_slowly = async {
                sleep(Duration::from_secs(4)).await;
                self.start("task", &address).await
            };
            let wait_and_clear = async {
                let waited = self
                    .command(&format!("ctl svc wait /task {address}"))
                    .await?;
                ensure!(waited.contains("and answers"), "{waited}");
                std::net::TcpStream::connect(&address).context("the command has not waited")?;
                self.command(&format!("ctl svc override /task {address} --clear"))
                    .await
            };

            let (new, cleared) = tokio::try_join!(start_slowly, wait_and_clear)?;
            replaced.push(new);
            ensure!(cleared.contains("callers see up"), "{cleared}");
        }

        is_done.set(true);
        Ok(replaced)
    }

    /// Sends each request once, and fails with the first one that fails.
    async fn load(&self, is_done: &Cell<bool>) -> Result<()> {
        while !is_done.get() {
            self.create_task(&self.gateway.address).await?;
        }
        Ok(())
    }

    async fn start(&self, service: &str, address: &str) -> Result<RunningTool> {
        let running = self.todo.spawn(&[service, address])?;
        running.wait_for_output("registered as").await?;
        Ok(running)
    }

    /// Returns what a command prints on both streams.
    async fn command(&self, line: &str) -> Result<String> {
        let (_code, printed) = self
            .catena
            .spawn(&Vec::from_iter(line.split(' ')))?
            .wait()
            .await?;
        Ok(printed)
    }

    async fn wait_for_text(&self, line: &str, text: &str) -> Result<()> {
        poll(&format!("`{line}` prints {text}"), async || {
            self.command(line).await.ok()?.contains(text).then_some(())
        })
        .await
    }
}
