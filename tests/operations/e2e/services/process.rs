//! A service that runs as a process of its own, and requests to it.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use framework::{RunningTool, Target, Tool, http_get, http_request, wait_until};
use tokio::time::timeout;

/// Time limit for any step that takes a moment, on a busy machine and in a debug build.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The prefix of the user service's registrations.
pub(super) const REGISTRATION_PREFIX: &str = "/registry/v1/default/user/";

pub(super) const ALICE: &str = r#"{"name":"Alice","email":"alice@example.com","age":30}"#;

pub(crate) fn catena() -> Result<Tool> {
    Ok(Tool::new(Target::Catena.program()?))
}

/// A service started by `catena run`.
pub(crate) struct Service {
    pub(crate) running: RunningTool,
    pub(crate) address: String,
    /// The address with the metrics: the admin port of a gateway, or else `address`.
    pub(crate) admin: String,
}

impl Service {
    /// Starts the service `name` on free ports, with its database in `dir`.
    pub(super) async fn start(
        name: &str,
        endpoints: &str,
        dir: &Path,
        more: &[&str],
    ) -> Result<Self> {
        Self::start_as(&catena()?, name, endpoints, dir, more).await
    }

    /// Like `start`, with a [`Tool`] that may have environment variables of its own.
    pub(crate) async fn start_as(
        tool: &Tool,
        name: &str,
        endpoints: &str,
        dir: &Path,
        more: &[&str],
    ) -> Result<Self> {
        let database = format!("--user-database=sqlite:{}", dir.join("users.db").display());
        let endpoints = format!("--endpoints={endpoints}");
        let fixed = [
            "run",
            name,
            "--user-listen=127.0.0.1:0",
            "--user-numbering=counted",
            "--gateway-listen=127.0.0.1:0",
            "--log-format=console",
            &endpoints,
            &database,
        ];

        let running = tool.spawn(&[&fixed, more].concat())?;
        let scheme = if name == "gateway" {
            "http://"
        } else {
            "grpc://"
        };

        let address_in_row = async |row: &str| -> Result<String> {
            let table = running.wait_for_output(&format!("\n{row} ")).await?;
            let line = table
                .lines()
                .find(|line| line.starts_with(&format!("{row} ")));
            let address =
                line.and_then(|line| line.split_whitespace().nth(1)?.strip_prefix(scheme));
            let address = address.with_context(|| format!("no address in {table}"))?;
            Ok(address.to_owned())
        };
        let address = address_in_row(name).await?;
        let admin = address_in_row(if name == "gateway" { "admin" } else { name }).await?;
        Ok(Self {
            running,
            address,
            admin,
        })
    }

    pub(crate) async fn wait_ready(&self) -> Result<()> {
        wait_ready(&self.address).await
    }

    /// Waits until this gateway has learned that the user service is up.
    pub(super) async fn wait_for_users(&self) -> Result<()> {
        wait_until("the gateway lists the users", STEP_TIMEOUT, async || {
            let answer = timeout(STEP_TIMEOUT / 4, http_get(&self.address, "/users")).await;
            (answer.ok()?.ok()?.status == 200).then_some(())
        })
        .await
    }
}

/// Waits until all readiness checks of a process pass.
pub(crate) async fn wait_ready(address: &str) -> Result<()> {
    let mut last = String::new();
    let what = format!("{address} is ready");
    let green = wait_until(&what, STEP_TIMEOUT, async || {
        let answer = timeout(STEP_TIMEOUT / 4, http_get(address, "/readyz"))
            .await
            .ok()?
            .ok()?;
        last = answer.body;
        (answer.status == 200).then_some(())
    });
    green.await.with_context(|| last.clone())
}

/// Creates the user with id 1.
pub(crate) async fn create_user(address: &str) -> Result<()> {
    let created = timeout(STEP_TIMEOUT, http_request(address, "POST", "/users", ALICE));
    let created = created.await.context("POST /users")??;
    ensure!(created.status == 201, "{created:?}");
    Ok(())
}

/// Requests the user with id 1, which must exist.
pub(crate) async fn get_user(address: &str) -> Result<()> {
    let answer = timeout(STEP_TIMEOUT, http_get(address, "/user/1")).await??;
    ensure!(answer.status == 200, "{answer:?}");
    ensure!(
        answer
            .body
            .starts_with(r#"{"code":200,"message":"success","data":{"#)
            && answer.body.contains("Alice"),
        "{answer:?}"
    );
    Ok(())
}
