//! The cluster of `catena up` keeps the registrations of 200 clients of etcd's Go library, while each
//! member is killed after a long history. It needs Go, and a machine without other load:
//!
//! ```text
//! tests/run registrations
//! ```

mod up;

use anyhow::{Result, ensure};
use framework::{
    Tool, eventually,
    message::range,
    programs::{Release, go_instances},
};

use crate::up::{Member, STEP_TIMEOUT, with_cluster};

const CLIENTS: usize = 200;
const UNRELATED_PUTS: usize = 300_000;

/// The puts of one step, which must end within the time limit for a line of output.
const STEP_PUTS: usize = 20_000;

/// F1, F3
#[tokio::test]
async fn no_registration_is_lost_while_watches_resume() -> Result<()> {
    let program = go_instances()?;
    let etcdctl = Tool::new(Release::V37.programs()?.etcdctl);

    with_cluster(async |up, _, members| {
        let endpoints = Vec::from_iter(members.iter().map(|member| &*member.address)).join(",");
        let clients = program.spawn_with_input(&[&endpoints, &CLIENTS.to_string()], "")?;
        clients.wait_for_output("registered").await?;
        for puts in (STEP_PUTS..=UNRELATED_PUTS).step_by(STEP_PUTS) {
            clients.write_stdin(&format!("put {STEP_PUTS}\n"))?;
            clients
                .wait_for_output(&format!("written {puts}\n"))
                .await?;
        }
        let before = registrations(&members[0]).await?;
        ensure!(before.len() == CLIENTS, "{}", clients.output());

        for (member, name) in members.iter().zip(["ann", "bob", "cat"]) {
            member.while_down(up, || Ok(())).await?;
            let order = member.write(name).await?;
            member.check(name, &order).await?;
            etcdctl
                .run(&["--endpoints", &endpoints, "put", "killed", name])?
                .ok()?;
        }

        clients.write_stdin("check\n")?;
        clients
            .wait_for_output("all watches and leases work")
            .await?;
        ensure!(registrations(&members[0]).await? == before);
        Ok(())
    })
    .await
}

/// The revisions at which the clients have registered.
async fn registrations(member: &Member) -> Result<Vec<i64>> {
    let list = async || {
        member
            .store
            .range(range("/instances/", "/instances0"))
            .await
    };
    let list = eventually("the list", STEP_TIMEOUT, list).await?;
    Ok(list
        .kvs
        .iter()
        .map(|kv| kv.view().create_revision)
        .collect())
}
