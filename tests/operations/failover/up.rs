//! The cluster of `catena up`, and its members.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use framework::{
    Client, RunningTool, Tool, catena_binary, eventually, free_port_range, http_get,
    http_request_with,
};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde_json::{Value, json};

/// Time limit for each step, on a busy machine.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// One of the three processes.
pub(crate) struct Member {
    pub(crate) index: u16,
    pub(crate) address: String,
    pub(crate) store: Client,
    gateway: String,
}

/// Runs a test with `up`, its data directory and its members.
pub(crate) async fn with_cluster(
    test: impl AsyncFnOnce(&RunningTool, &Path, &[Member]) -> Result<()>,
) -> Result<()> {
    let data = tempfile::tempdir()?;
    let [store, http, grpc] = [6, 3, 3].map(free_port_range);
    let up = Tool::new(catena_binary()).spawn(&[
        "up".to_owned(),
        format!("--first-port={store}"),
        format!("--http-port={http}"),
        format!("--grpc-port={grpc}"),
        format!("--data-dir={}", data.path().display()),
    ])?;
    up.wait_for_output("All members are ready").await?;

    let members = (0..3).map(|index| {
        Ok(Member {
            index,
            address: format!("127.0.0.1:{}", store + 2 * index),
            store: Client::new(&format!("http://127.0.0.1:{}", store + 2 * index))?,
            gateway: format!("127.0.0.1:{}", http + index),
        })
    });
    let members: Vec<Member> = members.collect::<Result<_>>()?;
    test(&up, data.path(), &members)
        .await
        .with_context(|| up.output())?;

    let (code, printed) = up.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

/// Reads the process id from a line such as `infra1 is ready (pid 1234, after 0.1 s)`.
fn pid_of(index: u16, printed: &str) -> Option<Pid> {
    let (_, rest) = printed.rsplit_once(&format!("infra{} is ready (pid ", index + 1))?;
    Pid::from_raw(rest.split(',').next()?.parse().ok()?)
}

impl Member {
    /// Waits until `up` has reported the running process.
    pub(crate) async fn pid(&self, up: &RunningTool) -> Result<Pid> {
        eventually("the process id", STEP_TIMEOUT, async || {
            let pid = pid_of(self.index, &up.output()).context("`up` prints each process id")?;
            test_kill_process(pid)?;
            anyhow::Ok(pid)
        })
        .await
    }

    /// Kills the member, changes its files, and waits until `up` has restarted it.
    pub(crate) async fn while_down(
        &self,
        up: &RunningTool,
        change: impl FnOnce() -> std::io::Result<()>,
    ) -> Result<()> {
        let pid = self.pid(up).await?;
        up.signal(Signal::STOP)?;
        kill_process(pid, Signal::KILL)?;
        eventually("the end of the process", STEP_TIMEOUT, async || {
            ensure!(http_get(&self.address, "/livez").await.is_err());
            Ok(())
        })
        .await?;
        change()?;

        up.signal(Signal::CONT)?;
        eventually("the restart", STEP_TIMEOUT, async || {
            ensure!(self.pid(up).await? != pid);
            Ok(())
        })
        .await
    }

    /// Writes a key, a user and an order for `name`, and returns the path of the order. Each write is
    /// safe to repeat.
    pub(crate) async fn write(&self, name: &'static str) -> Result<String> {
        eventually("the put", STEP_TIMEOUT, async || {
            self.store.put(name, "here").await
        })
        .await?;

        let user = json!({"name": name, "email": format!("{name}@example.com"), "age": 30});
        // An attempt that has timed out may have created the user.
        let (status, body) = self.call("POST", "/users", &[], &user.to_string()).await?;
        ensure!(matches!(status, 201 | 409), "{body}");

        let order = r#"{"items": [{"sku": "tea", "quantity": 1}]}"#;
        let (status, body) = self
            .call("POST", "/orders", &[("idempotency-key", name)], order)
            .await?;
        ensure!(status == 202, "{body}");
        Ok(format!(
            "/orders/{}",
            body["data"]["id"].as_str().context("an order has an id")?
        ))
    }

    /// Checks that the key and the user exist, and waits until the order is confirmed.
    pub(crate) async fn check(&self, name: &'static str, order: &str) -> Result<()> {
        let key = eventually("the get", STEP_TIMEOUT, async || self.store.get(name).await).await?;
        ensure!(key.count == 1, "{key:?}");
        let (_, users) = self.call("GET", "/users", &[], "").await?;
        let email = format!("{name}@example.com");
        ensure!(users.to_string().matches(&email).count() == 1, "{users}");
        eventually("the confirmation", STEP_TIMEOUT, async || {
            let (_, order) = self.call("GET", order, &[], "").await?;
            ensure!(order["data"]["state"] == "CONFIRMED", "{order}");
            Ok(())
        })
        .await
    }

    /// Repeats a request while the gateway or its service is unavailable.
    async fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<(u16, Value)> {
        eventually(path, STEP_TIMEOUT, async || {
            let response = http_request_with(&self.gateway, method, path, headers, body).await?;
            ensure!(!(502..=504).contains(&response.status), "{response:?}");
            Ok((response.status, serde_json::from_str(&response.body)?))
        })
        .await
    }
}
