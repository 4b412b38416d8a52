//! `etcdctl lease`.

use anyhow::{Context, Result, ensure};

use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(lease_is_granted_renewed_and_revoked),
    case!(keep_alive_renews_until_interrupted),
    case!(expired_lease_is_reported),
];

fn grant(f: &Fixture<'_>, ttl: &str) -> Result<String> {
    let printed = f.ok(&["lease", "grant", ttl])?;
    let id = printed
        .split_whitespace()
        .nth(1)
        .context("an id")?
        .to_owned();
    ensure!(
        printed == format!("lease {id} granted with TTL({ttl}s)\n"),
        "{printed}"
    );
    Ok(id)
}

async fn lease_is_granted_renewed_and_revoked(f: &Fixture<'_>) -> Result<()> {
    let id = grant(f, "100")?;
    f.ok(&["put", "k", "v", "--lease", &id])?;

    let printed = f.ok(&["lease", "timetolive", &id, "--keys"])?;
    ensure!(
        printed.starts_with(&format!("lease {id} granted with TTL(100s), remaining(")),
        "{printed}"
    );
    ensure!(printed.contains("attached keys([k])"), "{printed}");

    let printed = f.ok(&["lease", "keep-alive", "--once", &id])?;
    ensure!(
        printed == format!("lease {id} keepalived with TTL(100)\n"),
        "{printed}"
    );

    let printed = f.ok(&["lease", "list"])?;
    ensure!(printed == format!("found 1 leases\n{id}\n"), "{printed}");
    ensure!(f.ok(&["lease", "revoke", &id])? == format!("lease {id} revoked\n"));
    ensure!(f.ok(&["get", "k"])?.is_empty());
    ensure!(f.ok(&["lease", "timetolive", &id])? == format!("lease {id} already expired\n"));
    Ok(())
}

async fn keep_alive_renews_until_interrupted(f: &Fixture<'_>) -> Result<()> {
    let id = grant(f, "3")?;
    let running = f.ctl.spawn(&["lease", "keep-alive", &id])?;
    let line = format!("lease {id} keepalived with TTL(3)\n");
    running.wait_for_output(&line.repeat(4)).await?;
    ensure!(f.ok(&["lease", "timetolive", &id])?.contains("remaining("));
    running.interrupt().await?;
    Ok(())
}

async fn expired_lease_is_reported(f: &Fixture<'_>) -> Result<()> {
    // On a busy machine, the put may begin only after a second or two.
    let id = grant(f, "4")?;
    let start = (f.revision().await? + 1).to_string();
    f.ok(&["put", "k", "v", "--lease", &id])?;
    let watch = f.ctl.spawn(&["watch", "k", "--rev", &start])?;
    watch.wait_for_output("DELETE\nk\n").await?;
    ensure!(f.ok(&["lease", "timetolive", &id])? == format!("lease {id} already expired\n"));
    let printed = f.fails(&["lease", "keep-alive", "--once", &id])?;
    ensure!(printed.contains("requested lease not found"), "{printed}");
    Ok(())
}
