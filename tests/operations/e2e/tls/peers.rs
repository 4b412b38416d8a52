//! TLS between members.

use anyhow::{Context, Result, ensure};
use framework::{Pair, Tool, case, wait_until};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use serde_json::Value;

use super::{
    Case,
    store::{HOSTS, LATEST, STEP_TIMEOUT, Store, eventually, https, use_https},
};
use crate::fixture::Etcdctl;

pub(super) const CASES: &[Case] = &[
    case!(running_cluster_moves_to_tls_one_member_at_a_time).members(3),
    case!(cluster_outlives_its_leader).members(3),
    case!(member_joins_and_catches_up),
    case!(certificate_must_name_the_address_of_a_member).members(2),
    case!(generated_certificates_encrypt_all_ports).members(3),
];

/// The steps of docs/store/tls.md.
async fn running_cluster_moves_to_tls_one_member_at_a_time(store: &mut Store) -> Result<()> {
    store.cluster.start_all().await?;
    let plain = LATEST.tool(&store.cluster.endpoints())?;
    eventually(&plain, &["put", "step/0", "plain"]).await?;
    store.use_certificates();

    for index in 0..3 {
        let member = &mut store.cluster.members[index];
        for (flag, url) in [("client", member.endpoint()), ("peer", member.peer_url())] {
            member.add_flag(&format!("--listen-{flag}-urls={url},{}", https(&url)));
        }
        restart(store, index, &format!("step/1{index}")).await?;
    }

    for index in 0..3 {
        let etcdctl = store.etcdctl(LATEST, index)?;
        let (id, _) = id_and_leader(&etcdctl).await?;
        let url = format!(
            "--peer-urls={}",
            https(&store.cluster.members[index].peer_url())
        );
        eventually(&plain, &["member", "update", &format!("{id:x}"), &url]).await?;
    }

    // `--initial-cluster` keeps its old URLs.
    for index in 0..3 {
        use_https(&mut store.cluster.members[index]);
        restart(store, index, &format!("step/3{index}")).await?;
    }

    for index in 0..3 {
        let etcdctl = store.etcdctl(LATEST, index)?;
        let keys = eventually(&etcdctl, &["get", "--prefix", "--keys-only", "step/"]).await?;
        ensure!(keys.split_whitespace().count() == 7, "{keys}");
    }

    let etcdctl = store.etcdctl(LATEST, 0)?;
    wait_until("all URLs use TLS", STEP_TIMEOUT, async || {
        let members = etcdctl.run(&["member", "list"]).ok()?.ok().ok()?;
        (members.matches("https://").count() == 6).then_some(())
    })
    .await
}

/// Restarts a member, and writes a key through it.
async fn restart(store: &mut Store, index: usize, key: &str) -> Result<()> {
    store.cluster.members[index].stop()?;
    store.spawn()?;
    eventually(&store.etcdctl(LATEST, index)?, &["put", key, "v"])
        .await
        .map(drop)
}

/// The id of a member, and that of its leader.
async fn id_and_leader(etcdctl: &Tool) -> Result<(u64, u64)> {
    let status = eventually(etcdctl, &["endpoint", "status", "-w", "json"]).await?;
    let status = &serde_json::from_str::<Value>(&status)?[0]["Status"];
    let id = status["header"]["member_id"].as_u64().context("an id")?;
    Ok((id, status["leader"].as_u64().unwrap_or_default()))
}

fn client_certificate_flags(pair: &Pair) -> [String; 2] {
    [
        format!("--peer-client-cert-file={}", pair.certificate),
        format!("--peer-client-key-file={}", pair.key),
    ]
}

/// Members have one certificate to accept connections, and another one to open them.
async fn cluster_outlives_its_leader(store: &mut Store) -> Result<()> {
    store.member = store
        .authority
        .issue_for("accepting", HOSTS, &[ServerAuth])?;

    // This name must be resolved.
    let opening = store
        .authority
        .issue_for("opening", &["localhost"], &[ClientAuth])?;
    let [certificate, key] = client_certificate_flags(&opening);

    store.secure();
    store.add_flags(&[
        &certificate,
        &key,
        "--peer-cert-allowed-cn=accepting,opening",
    ]);
    store.start().await?;

    let value = "v".repeat(100_000);
    eventually(&store.etcdctl(LATEST, 0)?, &["put", "k", &value]).await?;

    let leader = wait_until("a leader", STEP_TIMEOUT, async || {
        for index in 0..3 {
            let (id, leader) = id_and_leader(&store.etcdctl(LATEST, index).ok()?)
                .await
                .ok()?;
            if id == leader {
                return Some(index);
            }
        }
        None
    })
    .await?;

    store.cluster.members[leader].kill()?;
    let other = store.etcdctl(LATEST, (leader + 1) % 3)?;
    eventually(&other, &["put", "later", "v"]).await?;
    store.spawn()?;

    let get = ["get", "--print-value-only", "k", "m"];
    let values = eventually(&store.etcdctl(LATEST, leader)?, &get).await?;
    ensure!(values == format!("{value}\nv\n"));
    Ok(())
}

async fn member_joins_and_catches_up(store: &mut Store) -> Result<()> {
    store.secure();
    store.add_flags(&["--snapshot-count=5", "--snapshot-catchup-entries=1"]);
    store.start().await?;

    let first = store.etcdctl(Etcdctl::Catena, 0)?;
    for number in 0..20 {
        eventually(&first, &["put", "k", &number.to_string()]).await?;
    }

    let url = https(&store.cluster.prepare_joining("second")?.peer_url());
    let add = [
        "member",
        "add",
        "second",
        "--learner",
        &format!("--peer-urls={url}"),
    ];

    wait_until("the member is added", STEP_TIMEOUT, async || {
        // An attempt that timed out may have added it.
        first.run(&add).ok()?;
        first
            .run(&["member", "list"])
            .ok()?
            .stdout
            .contains(&url)
            .then_some(())
    })
    .await?;
    store.secure();
    store.spawn()?;

    let second = store.etcdctl(LATEST, 1)?;
    wait_until("the member has the data", STEP_TIMEOUT, async || {
        let output = second.run(&["get", "--consistency=s", "k"]).ok()?;
        (output.stdout == "k\n19\n").then_some(())
    })
    .await
}

async fn certificate_must_name_the_address_of_a_member(store: &mut Store) -> Result<()> {
    let elsewhere = store.authority.issue("elsewhere", &["127.0.0.9"])?;
    let [certificate, key] = client_certificate_flags(&elsewhere);
    store.secure();
    store.add_flags(&[&certificate, &key]);
    store.spawn()?;

    let cause = "is not for its address 127.0.0.1";
    wait_until("a member refuses the other", STEP_TIMEOUT, async || {
        let mut members = store.cluster.members.iter();
        members
            .any(|member| member.log().contains(cause))
            .then_some(())
    })
    .await?;

    for member in &mut store.cluster.members {
        member.kill()?;
    }
    store.add_flags(&["--peer-skip-client-san-verification"]);
    store.start().await
}

async fn generated_certificates_encrypt_all_ports(store: &mut Store) -> Result<()> {
    store.use_https();
    store.add_flags(&["--auto-tls", "--peer-auto-tls"]);
    store.spawn()?;

    for (index, program) in [LATEST, Etcdctl::Catena].into_iter().enumerate() {
        let etcdctl = program.tool(&store.url(index))?;
        eventually(&etcdctl, &["--insecure-skip-tls-verify", "put", "k", "v"]).await?;
    }

    store
        .anonymous(Etcdctl::Catena, 1)?
        .run(&["--command-timeout=1s", "get", "k"])?
        .err()?;

    let own = store.cluster.members[0]
        .data_dir()
        .join("fixtures/client/cert.pem");
    let own = format!("--cacert={}", own.display());
    eventually(&Etcdctl::Catena.tool(&store.url(0))?, &[&own, "get", "k"])
        .await
        .map(drop)
}
