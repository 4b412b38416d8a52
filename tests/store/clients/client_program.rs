//! The steps that every client program performs, and what the test does between them.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use catena_client::{Kv, request};
use framework::{Client, Cluster, RunningTool, Setup, Target, Tool, wait_until};
use tokio::time::Instant;

use crate::{
    languages::Program,
    security::{Authority, add_tls_port, enable_authentication},
};

/// TTL of the lease that the programs request.
const LEASE_TTL: Duration = Duration::from_secs(3);

/// The expected output of a program, one line per step. `renewed`, printed at each lease renewal,
/// is filtered out.
const STEPS: [&str; 10] = [
    "put",
    "get one",
    "txn then",
    "txn else two",
    "lease",
    "watching",
    "event put 1",
    "event put 2",
    "event delete",
    "done",
];

/// Runs a program against a member that is killed and restarted while the program watches a key and
/// renews a lease.
pub(crate) async fn run(target: Target, program: &Program) -> Result<()> {
    let mut cluster = Cluster::start(Setup::new(target, 1)).await?;
    let member = &mut cluster.members[0];
    let mut args = program.args.clone();
    args.push(member.endpoint().into());
    let mut running = program.tool.spawn(&args)?;

    running.wait_for_output("watching").await?;
    member.client()?.put("c/watched", "1").await?;
    running.wait_for_output("event put 1").await?;

    member.kill()?;
    member.start()?;
    member.ready().await?;
    let client = member.client()?;
    client.put("c/watched", "2").await?;
    running.wait_for_output("event put 2").await?;
    check_lease_renewal(&client, &running).await?;

    client.delete("c/watched").await?;
    check_steps(&mut running).await?;
    ensure!(
        client.get("c/leased").await?.kvs.is_empty(),
        "the lease is not revoked"
    );
    Ok(())
}

/// Runs a program over TLS, as a user with a password who may use only the keys below `c/`. The
/// further arguments of the program are the file of the authority, the user and the password.
pub(crate) async fn run_secured(target: Target, program: &Program) -> Result<()> {
    let (authority, dir) = (Authority::new()?, tempfile::tempdir()?);
    let mut cluster = Cluster::prepare(Setup::new(target, 1).flags(&["--bcrypt-cost=4"]))?;
    let port = add_tls_port(&mut cluster.members[0], &authority, "localhost", dir.path())?;
    cluster.start_all().await?;
    let etcdctl = Tool::new(Target::Catena.program()?)
        .leading_arg("etcdctl")
        .env("ETCDCTL_ENDPOINTS", &cluster.endpoints());
    for command in [
        "role add app",
        "role grant-permission app readwrite c/ --prefix",
        "user add ann:secret",
        "user grant-role ann app",
    ] {
        etcdctl.run(&Vec::from_iter(command.split(' ')))?.ok()?;
    }
    let root = enable_authentication(&cluster).await?;

    let mut args = program.args.clone();
    args.push(format!("https://localhost:{port}").into());
    args.extend([
        authority.write(dir.path())?.into(),
        "ann".into(),
        "secret".into(),
    ]);
    let mut running = program.tool.spawn(&args)?;
    running.wait_for_output("watching").await?;
    root.put(request::put("c/watched", "1")).await?;
    root.put(request::put("c/watched", "2")).await?;
    running.wait_for_output("renewed").await?;
    root.delete_range(request::delete("c/watched")).await?;
    check_steps(&mut running).await?;
    let leased = root.range(request::get("c/leased")).await?;
    ensure!(leased.kvs.is_empty(), "the lease is not revoked");
    Ok(())
}

/// Waits for the end of the program, and checks its output.
async fn check_steps(running: &mut RunningTool) -> Result<()> {
    running.wait_for_output("done").await?;
    let (code, printed) = running.wait().await?;
    ensure!(code == 0, "exit code {code}: {printed}");
    let steps: Vec<_> = printed.lines().filter(|line| is_step(line)).collect();
    ensure!(steps == STEPS, "{printed}");
    Ok(())
}

/// Checks that the lease stays alive for twice its TTL, which it would not without renewals.
async fn check_lease_renewal(client: &Client, running: &RunningTool) -> Result<()> {
    let (begin, before) = (Instant::now(), renewals(running));
    wait_until(
        "the lease is renewed",
        LEASE_TTL * 5,
        async || match client.get("c/leased").await {
            Ok(answer) if answer.kvs.is_empty() => {
                Some(Err(anyhow!("the lease ended: {}", running.output())))
            }
            Ok(_) => {
                (begin.elapsed() > LEASE_TTL * 2 && renewals(running) > before).then_some(Ok(()))
            }
            Err(status) => Some(Err(status.into())),
        },
    )
    .await?
}

fn renewals(running: &RunningTool) -> usize {
    let printed = running.output();
    printed.lines().filter(|line| *line == "renewed").count()
}

/// Whether a line belongs to [`STEPS`]. Some libraries print warnings during the outage.
fn is_step(line: &str) -> bool {
    let word = line.split(' ').next();
    line != "renewed" && STEPS.iter().any(|step| step.split(' ').next() == word)
}
