//! A cluster under load renews its certificates, heals and reclaims space by itself. It then comes back
//! from the bucket and `admin/`.

use anyhow::{Result, ensure};
use framework::{ToolOutput, programs, root};

use super::{
    guards::{WITH_TOKEN, is_refused_by_tls, program_is_called_only_through_gateways},
    site::{CURL, Site, blocks},
};
use crate::network::CLIENT;

const SETTINGS: &str = "interval = '20s'\nbucket-keep = 2\nreserve = 0\n[settings.member]\nquota-backend-bytes = 16777216";

/// Writes keys until the file `stop` exists, and lists those that were acknowledged.
const LOAD: &str = "(n=0; until [ -e stop ]; do n=$((n + 1)); catena etcdctl put /load/$n x && echo /load/$n >>acknowledged; sleep 0.3; done; \
    touch stopped) >/dev/null 2>&1 &";

const AS_THIEF: &str =
    "ETCDCTL_CERT=stolen/client.pem ETCDCTL_KEY=stolen/client.key catena etcdctl endpoint status";

/// M8, M9.
pub(super) async fn check(site: &Site) -> Result<()> {
    create(site).await?;
    site.succeeds(LOAD)?;
    program_is_called_only_through_gateways(site).await?;
    site.succeeds(
        "catena cluster client reports --days 1 && cp -r catena-cluster/clients/reports stolen",
    )?;
    site.succeeds("catena etcdctl user add reports --no-password")?;
    site.succeeds(&format!(
        "catena etcdctl user grant-role reports root; {AS_THIEF}"
    ))?;
    site.notified("firing", &["client reports"]).await?;

    for host in ["10.0.0.1", "10.0.0.2", "10.0.0.3"] {
        site.succeeds(&format!("ssh root@{host} 'systemctl kill catena-member; rm -r /var/lib/catena-member; systemctl enable catena-member'"))?;
        site.notified("firing", &[&format!("{host} data"), "has replaced itself"])
            .await?;
        site.wait_for_success("catena etcdctl endpoint health")
            .await?;
    }

    // Half as much again as the quota.
    for _ in 0..60 {
        site.succeeds(
            "head -c 400000 /dev/zero | tr '\\0' x | catena etcdctl put churn; sleep 0.2",
        )?;
    }

    failed_upload_alerts_and_deletes_nothing(site).await?;
    site.wait_for_success("for log in *.catena-member.log; do test $(grep -c 'renewed a certificate' $log) -ge 3; done").await?;
    site.wait_for_success("test $(grep -c 'will restart' 10.0.0.2.catena-shop.log) -ge 3")
        .await?;
    site.wait_for_text(
        &format!("{CURL} {WITH_TOKEN} https://10.0.0.1:8080/shop"),
        "open",
    )
    .await?;

    site.wait_for_success("touch stop; test -e stopped").await?;
    no_write_is_lost(site)?;
    parts_are_recovered(site).await?;
    comes_back_from_the_bucket(site).await
}

async fn create(site: &Site) -> Result<()> {
    let (weed, script) = (
        programs::seaweedfs()?,
        root().join("tests/operations/system/cluster/start-s3"),
    );
    site.run(&format!(
        "PATH={}:$PATH {} {CLIENT} s3",
        weed.display(),
        script.display()
    ))?
    .ok()?;

    let flags = format!(
        "--certificate-lifetime 2m --backup-bucket 's3://key:se/cret@backups/shop?endpoint=http://{CLIENT}:8333'"
    );
    let commands = blocks("Creating the cluster")?[0].replace("--orders-on 10.0.0.3", &flags);
    let (init, start) = commands.split_once('\n').unwrap_or_default();
    site.succeeds(init)?;

    let path = site.path("catena-cluster/cluster.toml");
    let text = std::fs::read_to_string(&path)?;
    std::fs::write(
        path,
        text.replace(
            "[settings.collector]",
            &format!("{SETTINGS}\n[settings.collector]"),
        ),
    )?;
    site.run("catena cluster update")?.ok()?;

    site.run_block(start).await?;
    site.wait_for_text("catena etcdctl auth status", "Status: true")
        .await
        .map(drop)
}

async fn failed_upload_alerts_and_deletes_nothing(site: &Site) -> Result<()> {
    let has_two = |out: &ToolOutput| out.stdout.matches(".tar.gz.age").count() == 2;
    site.repeat("catena backup ls", has_two).await?;

    let rule = "INPUT -i eth0 -p tcp --dport 8333 -j REJECT --reject-with tcp-reset";
    site.succeeds(&format!("iptables -w -I {rule}"))?;
    site.notified("firing", &["\"backup\"", "s3://backups/shop/"])
        .await?;
    ensure!(site.succeeds("catena backup ls")?.matches(".age").count() >= 2);

    site.wait_for_text("catena backup verify bucket:latest", "is verified")
        .await?;
    site.prints(
        "catena backup verify bucket:latest --identity=",
        "is encrypted",
    )?;

    site.wait_for_text(
        &format!(
            "{}/tests/operations/system/cluster/curl-s3 {CLIENT}:8333/backups/shop/README",
            root().display()
        ),
        "not a backup",
    )
    .await?;
    ensure!(
        site.run("grep se/cret *.log")?.code == 1,
        "a log has the secret"
    );
    site.succeeds(&format!("iptables -w -D {rule}")).map(drop)
}

fn no_write_is_lost(site: &Site) -> Result<()> {
    let stored = site.succeeds("catena etcdctl get /load/ --prefix --keys-only")?;
    let acknowledged = site.succeeds("cat acknowledged")?;
    let lost = Vec::from_iter(
        acknowledged
            .lines()
            .filter(|key| stored.lines().all(|other| other != *key)),
    );
    ensure!(lost.is_empty(), "{lost:?}");
    Ok(())
}

async fn parts_are_recovered(site: &Site) -> Result<()> {
    site.succeeds("catena etcdctl put /load/end x")?;
    site.wait_for_success("catena backup recover bucket:latest --prefix /load/end --show")
        .await?;
    site.succeeds("catena backup fetch bucket:latest part.tar.gz")?;
    site.succeeds("catena etcdctl del /load/ --prefix; catena etcdctl put /load/new y; catena etcdctl put churn y")?;

    let recover = "catena backup recover part.tar.gz";
    for flags in ["", "--apply"] {
        site.prints(
            &format!("{recover} --prefix /load/ {flags}"),
            "create  /load/end",
        )?;
    }

    no_write_is_lost(site)?;
    site.prints(
        "catena etcdctl get /load/new; catena etcdctl get churn",
        "y\nchurn\ny\n",
    )?;
    site.succeeds("catena ctl config rm gateway routes.yaml")?;

    site.prints(
        &format!("{recover} --document gateway/routes.yaml --apply"),
        "+gateway:",
    )?;
    site.prints(
        "catena ctl config history gateway routes.yaml",
        "from the backup of",
    )
    .map(drop)
}

async fn comes_back_from_the_bucket(site: &Site) -> Result<()> {
    site.succeeds("catena cluster client lost; mv catena-cluster/clients/lost .")?;
    site.succeeds(&call_as("lost"))?;
    // Only the backup has this lock-out.
    site.succeeds("cp catena-cluster/admin/renewals .; catena cluster lock-out client lost; mv renewals catena-cluster/admin")?;
    site.succeeds("catena etcdctl put last x")?;
    site.wait_for_success("catena backup recover bucket:latest --prefix last --show")
        .await?;

    // The backup is older than this lock-out.
    site.succeeds("iptables -w -I INPUT -i eth0 -p tcp --dport 8333 -j REJECT; catena cluster lock-out client reports")?;
    site.succeeds("ssh root@10.0.0.2 systemctl disable catena-shop")?;
    site.succeeds(
        "for n in 1 2 3; do ssh root@10.0.0.$n systemctl kill catena-member; rm -r 10.0.0.$n; done",
    )?;
    site.succeeds("cd catena-cluster; rm -r cluster.toml machines programs clients")?;
    site.run_block(blocks("Restoring a backup")?[1]).await?;
    site.follow("Restoring a backup").await?;

    site.wait_for_success("catena etcdctl endpoint health")
        .await?;
    no_write_is_lost(site)?;
    site.succeeds("catena etcdctl endpoint status")?;
    site.succeeds(&call_as("catena-cluster/admin"))?;
    site.repeat(&call_as("lost"), is_refused_by_tls).await?;
    site.run(AS_THIEF)?.err().map(drop)
}

/// Calls the first member with the certificate in a folder.
fn call_as(folder: &str) -> String {
    format!(
        "{CURL} --cert {folder}/client.pem --key {folder}/client.key ${{CATENA_ENDPOINTS%%,*}}/version"
    )
}
