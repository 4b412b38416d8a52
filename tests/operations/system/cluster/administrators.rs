//! A restore drill leaves production alone, and an administrator who leaves keeps no access.

use anyhow::{Result, ensure};
use tokio::net::TcpListener;

use super::{
    fault_runs::Bucket,
    faults::AS_REPORTS,
    guards::{WITH_TOKEN, is_refused_by_tls, program_is_called_only_through_gateways},
    site::{CURL, Site, blocks, blocks_of},
};
use crate::network::CLIENT;

const SECURITY_PAGE: &str = include_str!("../../../../docs/operations/security.md");

const BUCKET_PORT: u16 = 8333;

const LOGIN: &str =
    r#"https://10.0.0.1:8080/auth/login --json '{"username":"alice","password":"secret"}'"#;

/// The key of each shared secret, and a request that needs it in a header.
const SHARED_SECRETS: [(&str, &str, &str); 3] = [
    (
        "/backup/v1/default/key",
        "catena-backup-key",
        "https://10.0.0.1:2390/v1/files/none/1",
    ),
    (
        "/observe/v1/default/query-key",
        "authentication",
        "https://10.0.0.1:4318/v1/incidents",
    ),
    (
        "/observe/v1/default/ingest-key",
        "authentication",
        "https://10.0.0.1:4318/v1/traces --json {}",
    ),
];

/// Y9.
pub(super) async fn check(site: &Site) -> Result<()> {
    create(site).await?;
    drill_changes_nothing(site).await?;
    copies_of_an_administrator_open_only_old_backups(site).await
}

async fn create(site: &Site) -> Result<()> {
    let bucket = Bucket::new(0, site.path("bucket-fails"));
    site.network.spawn_task("c", async move {
        let listener = TcpListener::bind((CLIENT, BUCKET_PORT)).await?;
        bucket.serve(listener).await
    })?;

    let flags = format!(
        "init --backup-bucket 's3://key:secret@backups/shop?endpoint=http://{CLIENT}:{BUCKET_PORT}'"
    );
    site.run_block(&blocks("Creating the cluster")?[0].replacen("init", &flags, 1))
        .await?;
    site.wait_until_healthy().await?;
    site.follow("Using the cluster").await?;
    site.follow("Clients of the store").await?;
    program_is_called_only_through_gateways(site).await
}

async fn drill_changes_nothing(site: &Site) -> Result<()> {
    let folders = "find catena-cluster -type f | sort | xargs sha256sum";
    let orders = "catena ctl order ls --state confirmed | cut -d ' ' -f 1";
    let before = (site.succeeds(folders)?, site.succeeds(orders)?);
    site.prints(
        "catena cluster move --hosts 10.0.0.11,10.0.0.12,10.0.0.13",
        "--force",
    )?;

    site.follow("A restore drill").await?;
    let in_drill = ". drill/admin/env";
    site.repeat(&format!("{in_drill}; {orders}"), |output| {
        output.stdout == before.1
    })
    .await?;
    site.succeeds(&format!("{in_drill}; catena etcdctl put greeting drill"))?;

    let to_production =
        "--cert drill/admin/client.pem --key drill/admin/client.key https://10.0.0.1:2379/version";
    site.repeat(&format!("{CURL} {to_production}"), is_refused_by_tls)
        .await?;
    let settings = site.succeeds("cat drill/machines/*/catena.toml")?;
    ensure!(
        !settings.contains(CLIENT),
        "the drill knows the bucket or the webhook: {settings}"
    );
    site.run_block(blocks("A restore drill")?[1]).await?;

    site.prints("catena etcdctl get greeting", "hello")?;
    ensure!((site.succeeds(folders)?, site.succeeds(orders)?) == before);
    Ok(())
}

async fn copies_of_an_administrator_open_only_old_backups(site: &Site) -> Result<()> {
    site.succeeds("catena cluster client gone && catena cluster lock-out client gone")?;
    site.succeeds(
        "cp -a catena-cluster stolen; catena ctl auth token thief --scope admin >stolen/token",
    )?;
    copy_refresh_token(site)?;
    let old_backup = newest_in_bucket(site).await?;
    let secrets = read_shared_secrets(site)?;
    let calls = calls_with_copies(site)?;
    for call in &calls {
        site.repeat(call, |output| !is_refusal(&output.stdout))
            .await?;
    }
    // The first one is used up.
    copy_refresh_token(site)?;

    site.prints(
        "catena cluster replace-keys",
        "10.0.0.1, 10.0.0.2, 10.0.0.3",
    )?;
    site.run_block(blocks_of(SECURITY_PAGE, "When an administrator leaves")?[0])
        .await?;
    site.succeeds(
        "scp -p catena-cluster/programs/shop/10.0.0.2/* root@10.0.0.2:/etc/catena-shop/
         ssh root@10.0.0.2 systemctl restart catena-shop",
    )?;

    for call in &calls {
        site.repeat(call, |output| {
            assert!(!output.stdout.starts_with('2'), "{call} was accepted");
            ["401", "403"].contains(&output.stdout.as_str())
        })
        .await?;
    }
    let new_secrets = read_shared_secrets(site)?;
    ensure!(secrets.iter().all(|secret| !new_secrets.contains(secret)));
    old_certificates_are_refused(site).await?;
    everything_works(site).await?;

    site.succeeds(
        "catena backup upload --encrypt-to $(grep -oP 'age1\\w+' catena-cluster/cluster.toml)",
    )?;
    let with_old_key = "--identity stolen/admin/backup.key";
    site.prints(
        &format!("catena backup verify bucket:latest {with_old_key}"),
        "is not encrypted to",
    )?;
    site.succeeds("catena backup verify bucket:latest")?;
    site.succeeds(&format!("catena backup verify bucket:{old_backup}"))?;

    site.succeeds("ssh root@10.0.0.1 systemctl restart catena-member")?;
    site.wait_for_text(&format!("{CURL} {LOGIN}"), "access_token")
        .await?;
    ensure!(
        read_shared_secrets(site)? == new_secrets,
        "a restart has replaced the secrets again"
    );

    let with_old_description = "cp stolen/cluster.toml catena-cluster/ && catena cluster update";
    site.prints(with_old_description, "lacks the secrets-id")
        .map(drop)
}

fn copy_refresh_token(site: &Site) -> Result<()> {
    let extract = r#"grep -oP '"refresh_token":"\K[^"]+' >stolen/refresh-token"#;
    site.succeeds(&format!("{CURL} {LOGIN} | {extract}"))
        .map(drop)
}

async fn newest_in_bucket(site: &Site) -> Result<String> {
    let name = "catena backup ls | grep .tar.gz.age | tail -n 1 | cut -d ' ' -f 1 | grep .";
    let name = site.wait_for_success(name).await?;
    Ok(name.trim().trim_start_matches("bucket:").to_owned())
}

/// The values of all shared secrets that exist.
fn read_shared_secrets(site: &Site) -> Result<Vec<String>> {
    let _declared = catena::key_roots();
    let keys = catena_key_roots::shared_secrets("default").join(" ");
    let command = format!("for key in {keys}; do catena etcdctl get $key --print-value-only; done");
    let values = site.succeeds(&command)?;
    Ok(values.split_whitespace().map(str::to_owned).collect())
}

/// Requests with the present tokens and secrets. Each prints its status.
fn calls_with_copies(site: &Site) -> Result<Vec<String>> {
    let curl = format!("{CURL} -o /dev/null -w '%{{http_code}}'");
    let document = "https://10.0.0.2:9580/v1/config/default/gateway/routes.yaml";
    let mut calls = vec![
        format!("{curl} --oauth2-bearer $(cat stolen/token) {document}"),
        format!(
            "{curl} --oauth2-bearer $(catena ctl auth token forged --scope admin --auth stolen/admin/auth.yaml) {document}"
        ),
        format!(
            r#"{curl} https://10.0.0.2:8080/auth/refresh --json "{{\"refresh_token\":\"$(cat stolen/refresh-token)\"}}""#
        ),
    ];
    for (key, header, request) in SHARED_SECRETS {
        let secret = site.succeeds(&format!("catena etcdctl get {key} --print-value-only"))?;
        calls.push(format!("{curl} -H '{header}: {}' {request}", secret.trim()));
    }
    Ok(calls)
}

/// curl has the status 000 if it gets no response.
fn is_refusal(status: &str) -> bool {
    ["000", "401", "403"].contains(&status)
}

async fn old_certificates_are_refused(site: &Site) -> Result<()> {
    site.succeeds("catena cluster client forged --dir stolen")?;
    for (files, port) in [
        ("stolen/admin/client", 2379),
        ("stolen/clients/reports/client", 2379),
        ("stolen/clients/forged/client", 2379),
        ("stolen/programs/shop/10.0.0.2/client", 2379),
        ("stolen/machines/10.0.0.2/member", 2380),
        ("catena-cluster/clients/gone/client", 2379),
    ] {
        let call =
            format!("{CURL} --cert {files}.pem --key {files}.key https://10.0.0.3:{port}/version");
        site.repeat(&call, is_refused_by_tls).await?;
    }
    Ok(())
}

async fn everything_works(site: &Site) -> Result<()> {
    site.wait_for_text(
        &format!("{CURL} {WITH_TOKEN} https://10.0.0.1:8080/shop"),
        "open",
    )
    .await?;
    site.wait_for_text(&format!("{CURL} {LOGIN}"), "access_token")
        .await?;
    site.succeeds(&format!("{AS_REPORTS} put /reports/1 new"))?;
    let demo = "catena demo --gateway https://10.0.0.1:8080 --orders 1 --token $(catena ctl auth token demo --scope admin)";
    site.wait_for_text(demo, "CONFIRMED").await.map(drop)
}
