//! Strangers are refused; programs, renewed certificates and further machines work.

use std::fs;

use anyhow::{Result, ensure};
use framework::ToolOutput;

use super::{
    faults::AS_REPORTS,
    site::{CURL, Site, blocks, blocks_of},
};

/// The ports of the machine 10.0.0.3, which has the orders.
const PORTS: [u16; 13] = [
    2379, 2380, 2390, 2391, 2392, 2393, 2394, 4318, 8080, 9000, 9580, 50051, 50061,
];

const CERTIFICATES_PAGE: &str = include_str!("../../../../docs/operations/certificates.md");

pub(super) const WITH_TOKEN: &str =
    r#"-H "authorization: Bearer $(catena ctl auth token test --scope admin)""#;

pub(super) async fn check(site: &Site) -> Result<()> {
    site.wait_for_text("catena etcdctl auth status", "Status: true")
        .await?;
    strangers_are_refused(site).await?;
    site.follow("Clients of the store").await?;
    rights_are_limited(site).await?;
    super::audit::check(site).await?;
    program_is_called_only_through_gateways(site).await?;
    renewed_certificate_is_served(site).await?;
    keys_are_replaced(site).await?;
    machine_joins_and_leaves(site).await
}

/// M9.
async fn keys_are_replaced(site: &Site) -> Result<()> {
    let as_thief = AS_REPORTS.replace("catena-cluster", "stolen");
    site.succeeds("cp -r catena-cluster stolen")?;
    site.succeeds(&format!(
        "({as_thief} watch /reports/open --rev 1) >watched 2>&1 &"
    ))?;
    site.wait_for_text("cat watched", "yes").await?;

    for owner in ["client reports", "root", "machine 10.0.0.2", "program shop"] {
        let is_everywhere = |out: &ToolOutput| out.code == 0 && !out.stdout.contains("NOT YET");
        let steps = site
            .repeat(&format!("catena cluster rekey {owner}"), is_everywhere)
            .await?;

        if owner.starts_with("machine") {
            site.wait_for_text(
                "catena cluster lock-out machine 10.0.0.1",
                "no answer from 10.0.0.2",
            )
            .await?;
            // M3: the machine notices its lock-out, although no member accepts its connections.
            site.wait_for_success(
                "ssh root@10.0.0.2 ls /var/lib/catena-member/data/member/locked-out",
            )
            .await?;
        }

        if let Some((_, commands)) = steps.split_once("other:\n") {
            site.succeeds(commands)?;
        }
    }
    site.succeeds(&format!("{AS_REPORTS} put /reports/open hidden"))?;

    for (files, port) in [
        ("admin/client", 2379),
        ("clients/reports/client", 2379),
        ("programs/shop/10.0.0.2/client", 2379),
        ("machines/10.0.0.2/member", 2380),
    ] {
        let call = format!(
            "{CURL} --cert stolen/{files}.pem --key stolen/{files}.key https://10.0.0.3:{port}/version"
        );
        site.repeat(&call, is_refused_by_tls).await?;
    }

    site.wait_for_text(
        &format!("{CURL} {WITH_TOKEN} https://10.0.0.2:8080/shop"),
        "open",
    )
    .await?;
    ensure!(
        !site.succeeds("cat watched")?.contains("hidden"),
        "an open connection has outlived its lock-out"
    );
    Ok(())
}

/// Whether curl has connected, and has failed in or right after the handshake.
pub(super) fn is_refused_by_tls(output: &ToolOutput) -> bool {
    [16, 35, 52, 55, 56].contains(&output.code)
}

async fn strangers_are_refused(site: &Site) -> Result<()> {
    let listening = site.run("ssh root@10.0.0.3 ss -Hltn")?.ok()?;
    let port = |line: &str| {
        line.split_whitespace()
            .nth(3)?
            .rsplit(':')
            .next()?
            .parse()
            .ok()
    };

    let mut ports: Vec<u16> = listening.lines().filter_map(port).collect();
    ports.sort_unstable();
    ports.dedup();
    ensure!(ports == PORTS, "{listening}");

    for port in [2379, 2380] {
        site.repeat(
            &format!("{CURL} https://10.0.0.3:{port}/version"),
            is_refused_by_tls,
        )
        .await?;
    }

    for port in PORTS {
        site.run(&format!("{CURL} http://10.0.0.3:{port}/readyz"))?
            .err()?;
    }
    site.wait_for_text(&format!("{CURL} https://10.0.0.3:8080/users"), "error: 401")
        .await?;

    for (path, status) in [
        ("50051/example.UserService/GetUser", 16),
        ("50061/example.ChatService/BidirectionalChat", 16),
        ("2391/catena.order.v1.Orders/Place", 16),
        ("2391/catena.order.v1.QueueOperations/Run", 7),
    ] {
        let call = format!(
            r"printf '\0\0\0\0\0' | {CURL} -i -H 'content-type: application/grpc' --data-binary @- https://10.0.0.3:{path}"
        );
        site.wait_for_text(&call, &format!("grpc-status: {status}"))
            .await?;
    }
    Ok(())
}

async fn rights_are_limited(site: &Site) -> Result<()> {
    site.succeeds(&format!("{AS_REPORTS} put /reports/open yes"))?;
    site.prints(&format!("{AS_REPORTS} get greeting"), "permission denied")?;
    let to_peer_port = |files: &str| {
        let files = format!("catena-cluster/{files}");
        format!("{CURL} --cert {files}.pem --key {files}.key https://10.0.0.1:2380/version")
    };
    let is_answered = |out: &ToolOutput| [0, 22].contains(&out.code);
    site.repeat(&to_peer_port("machines/10.0.0.2/member"), is_answered)
        .await?;
    for client in ["clients/reports/client", "admin/client"] {
        site.repeat(&to_peer_port(client), is_refused_by_tls)
            .await?;
    }
    Ok(())
}

/// Runs the program of the manual.
pub(super) async fn install_program(site: &Site) -> Result<()> {
    fs::create_dir(site.path("10.0.0.2/opt"))?;
    fs::write(
        site.path("10.0.0.2/opt/shop.py"),
        blocks("Your own programs")?[1],
    )?;
    site.succeeds("catena ctl grant shop --no-password --discover stock")?;
    site.follow("Your own programs").await
}

pub(super) async fn program_is_called_only_through_gateways(site: &Site) -> Result<()> {
    install_program(site).await?;
    site.wait_for_text("catena etcdctl role get shop~default", "stock/")
        .await?;
    site.wait_for_text(
        &format!("{CURL} {WITH_TOKEN} https://10.0.0.1:8080/shop"),
        "open",
    )
    .await?;
    site.wait_for_text(&format!("{CURL} https://10.0.0.1:8080/shop"), "error: 401")
        .await?;

    site.repeat(
        &format!("{CURL} https://10.0.0.2:5000/shop"),
        is_refused_by_tls,
    )
    .await?;

    let as_shop = "cd catena-cluster/programs/shop/*; ETCDCTL_CERT=client.pem ETCDCTL_KEY=client.key catena etcdctl";
    site.prints(
        &format!("{as_shop} get /auth/ --prefix"),
        "permission denied",
    )
    .map(drop)
}

async fn renewed_certificate_is_served(site: &Site) -> Result<()> {
    let file = site.path("10.0.0.3/etc/catena-member/member.pem");
    let old = fs::read_to_string(&file)?;
    site.run_block(blocks_of(CERTIFICATES_PAGE, "Renewing by hand")?[0])
        .await?;
    let new = fs::read_to_string(&file)?;
    ensure!(new != old, "the certificate is the same");
    let own = "10.0.0.1/etc/catena-member/member";
    for port in PORTS {
        let line = format!(
            "{CURL} --cert {own}.pem --key {own}.key -w '%{{certs}}' https://10.0.0.3:{port}/version"
        );
        site.wait_for_text(&line, new.trim()).await?;
    }
    Ok(())
}

async fn machine_joins_and_leaves(site: &Site) -> Result<()> {
    // The running machines need a new folder only for the change that was waiting.
    let change = r#"printf '[machines."10.0.0.2"]\nzone = "b"\n' >> catena-cluster/cluster.toml"#;
    site.run(change)?.ok()?;
    let steps = site.succeeds("catena cluster add 10.0.0.5")?;
    ensure!(
        steps.matches("systemctl restart catena-member").count() == 1,
        "{steps}"
    );
    // Two of three votes are a quorum; two of four would not be.
    site.run("ssh root@10.0.0.1 systemctl kill catena-member")?
        .ok()?;
    site.succeeds("catena etcdctl put beside learner")?;
    site.wait_for_text(
        "catena cluster replace 10.0.0.1",
        "10.0.0.5:2380 has never started",
    )
    .await?;
    site.run("ssh root@10.0.0.1 systemctl enable catena-member")?
        .ok()?;

    // After a failure, `add` finds the member that it has added.
    site.run("rm -r catena-cluster/machines/10.0.0.5")?.ok()?;
    site.follow("Adding a machine").await?;
    site.wait_for_text(
        &format!("{CURL} {WITH_TOKEN} https://10.0.0.5:8080/shop"),
        "open",
    )
    .await?;
    site.wait_for_text(
        "ETCDCTL_ENDPOINTS=https://10.0.0.5:2379 catena etcdctl get beside",
        "learner",
    )
    .await?;
    site.wait_for_text("echo $CATENA_ENDPOINTS", "10.0.0.5")
        .await?;
    site.run("mv catena-cluster/machines/10.0.0.2 away")?.ok()?;
    site.prints("catena cluster add 10.0.0.2", "is a member already")?;
    site.run("mv away catena-cluster/machines/10.0.0.2")?.ok()?;

    site.prints("catena cluster remove 10.0.0.3", "has the orders")?;
    site.follow("Removing a machine").await?;
    ensure!(site.succeeds("catena etcdctl member list")?.lines().count() == 3);
    site.wait_until_healthy().await
}
