//! The cluster of `catena up` serves keys, users and orders before and after the loss of its leader,
//! and while the data of each member is put back to an older copy.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use framework::{
    Client, RunningTool, Tool, catena_binary, copy_dir, eventually, free_port_range, http_get,
    http_request_with, put_back,
};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde_json::{Value, json};

/// Time limit for each step, on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// One of the three processes.
struct Member {
    index: u16,
    address: String,
    store: Client,
    gateway: String,
}

#[tokio::test]
async fn put_user_and_order_outlive_the_leader_and_rollbacks() -> Result<()> {
    let data = tempfile::tempdir()?;
    let [store, http, grpc] = [6, 3, 3].map(free_port_range);
    let up = Tool::new(catena_binary()).spawn(&[
        "up".to_owned(),
        format!("--first-port={store}"),
        format!("--http-port={http}"),
        format!("--grpc-port={grpc}"),
        format!("--data-dir={}", data.path().display()),
    ])?;
    let result = inject_faults(&up, data.path(), store, http).await;
    result.with_context(|| up.output())?;
    let (code, printed) = up.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

async fn inject_faults(up: &RunningTool, data: &Path, store: u16, http: u16) -> Result<()> {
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
    lose_the_leader(up, &members).await?;
    roll_back_each(up, data, &members).await
}

/// M10.
async fn roll_back_each(up: &RunningTool, data: &Path, members: &[Member]) -> Result<()> {
    for (member, name) in members.iter().zip(["cat", "dan", "eve"]) {
        let dir = data.join(format!("infra{}.etcd/member", member.index + 1));
        let copy = tempfile::tempdir()?;
        member
            .while_down(up, || copy_dir(&dir, copy.path()))
            .await?;
        let order = member.write(name).await?;
        member.check(name, &order).await?;

        member
            .while_down(up, || put_back(copy.path(), &dir))
            .await?;
        for member in members {
            member.check(name, &order).await?;
        }
        let metrics = http_get(&member.address, "/metrics").await?.body;
        ensure!(metrics.contains("catena_server_rollback_pending 0"));
    }
    Ok(())
}

async fn lose_the_leader(up: &RunningTool, members: &[Member]) -> Result<()> {
    let before = members[0].write("ann").await?;

    // While `up` is paused, it cannot restart the leader, so two members must do all the work.
    up.signal(Signal::STOP)?;
    let leader = eventually("a leader", STEP_TIMEOUT, async || leader(members).await).await?;
    kill_process(members[leader].pid(up).await?, Signal::KILL)?;
    let survivor = &members[(leader + 1) % 3];
    let after = survivor.write("bob").await?;
    survivor.check("ann", &before).await?;
    survivor.check("bob", &after).await?;

    up.signal(Signal::CONT)?;
    members[leader].check("ann", &before).await?;
    members[leader].check("bob", &after).await
}

/// Reads the process id from a line such as `infra1 is ready (pid 1234, after 0.1 s)`.
fn pid_of(index: u16, printed: &str) -> Option<Pid> {
    let (_, rest) = printed.rsplit_once(&format!("infra{} is ready (pid ", index + 1))?;
    Pid::from_raw(rest.split(',').next()?.parse().ok()?)
}

async fn leader(members: &[Member]) -> Result<usize> {
    for (index, member) in members.iter().enumerate() {
        let status = member.store.status().await?;
        if status.header.unwrap_or_default().member_id == status.leader {
            return Ok(index);
        }
    }
    anyhow::bail!("no member leads")
}

impl Member {
    /// Waits until `up` has reported the running process.
    async fn pid(&self, up: &RunningTool) -> Result<Pid> {
        eventually("the process id", STEP_TIMEOUT, async || {
            let pid = pid_of(self.index, &up.output()).context("`up` prints each process id")?;
            test_kill_process(pid)?;
            anyhow::Ok(pid)
        })
        .await
    }

    /// Kills the member, changes its files, and waits until `up` has restarted it.
    async fn while_down(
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
    async fn write(&self, name: &'static str) -> Result<String> {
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
    async fn check(&self, name: &'static str, order: &str) -> Result<()> {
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
