//! Every change has an author in the audit log, whichever machine and port it came through.

use anyhow::{Result, ensure};
use framework::ToolOutput;

use super::{
    faults::AS_REPORTS,
    site::{CURL, Site},
};

/// A value, a password and a comment. No file of the log may have it.
const SECRET: &str = "tOpSeCrEt";

pub(super) async fn check(site: &Site) -> Result<()> {
    store_records_its_clients(site).await?;
    services_name_their_accounts(site).await?;
    let files = site.succeeds("cat */var/lib/catena-member/audit/*.jsonl")?;
    ensure!(!files.contains(SECRET), "{files}");
    ensure!(
        !files.contains("/v1/silences") && !files.contains("/v1/reports"),
        "{files}"
    );
    ensure!(!files.contains("/registry/v1/"), "{files}");
    Ok(())
}

/// Waits for a record with all these words.
async fn finds(site: &Site, arguments: &str, words: &[&str]) -> Result<()> {
    let has_record = |out: &ToolOutput| {
        let mut lines = out.stdout.lines();
        out.code == 0 && lines.any(|line| words.iter().all(|word| line.contains(word)))
    };
    let command = format!("catena ctl audit {arguments}");
    site.repeat(&command, has_record).await.map(drop)
}

async fn store_records_its_clients(site: &Site) -> Result<()> {
    for machine in 1..=3 {
        let etcdctl =
            format!("export ETCDCTL_ENDPOINTS=https://10.0.0.{machine}:2379; {AS_REPORTS}");
        let key = format!("/reports/old/{machine}");
        site.succeeds(&format!("{etcdctl} put {key} {SECRET}"))?;
        finds(site, &key, &[" reports ", "put", "ok"]).await?;
    }

    site.succeeds("catena etcdctl del /reports/old/ --prefix")?;
    finds(site, "/reports/old/2", &["root", "delete", "ok"]).await?;
    site.succeeds(&format!("catena etcdctl user add eve:{SECRET}"))?;
    finds(site, "eve", &["root", "user-add", "ok"]).await?;

    for (command, target, action) in [
        ("del /other", "/other", "delete"),
        ("get /other", "/other", "get"),
        ("user delete eve", "eve", "user-delete"),
        ("member remove abc", "abc", "member-remove"),
    ] {
        site.prints(&format!("{AS_REPORTS} {command}"), "permission denied")?;
        finds(site, target, &["reports", action, "refused"]).await?;
    }

    let search =
        "cd catena-cluster/clients/reports; catena ctl audit --cert client.pem --key client.key";
    site.prints(search, "permission denied").map(drop)
}

async fn services_name_their_accounts(site: &Site) -> Result<()> {
    let curl = |name: &str, scope: &str| {
        format!(
            r#"{CURL} -H "authorization: Bearer $(catena ctl auth token {name} --scope {scope})""#
        )
    };
    let (admin, reader) = (curl("bob", "admin"), curl("ann", "console-read"));
    let (path, key) = ("/v1/config/default/a/b.yaml", "/config/v1/default/a/b.yaml");
    site.succeeds(&format!(
        "echo 'a: {SECRET}' | catena ctl config put a b.yaml -"
    ))?;
    let delete = format!("-X DELETE -H 'if-match: *' https://10.0.0.2:9580{path}");
    site.prints(&format!("{reader} {delete}"), "error: 403")?;
    site.succeeds(&format!("{admin} {delete}"))?;
    finds(site, path, &["ann", "DELETE", "refused"]).await?;
    finds(site, key, &["bob", "delete", "ok"]).await?;
    finds(site, "bob", &["root", "ctl-auth-token", "admin"]).await?;
    let page = format!("https://10.0.0.1:9000/console/audit?target={key}");
    site.wait_for_text(&format!("{admin} {page}"), "<td>bob</td>")
        .await?;
    site.prints(&format!("{reader} {page}"), "error: 403")?;

    site.succeeds(&format!("echo {SECRET} | catena ctl auth put carl"))?;
    for name in [SECRET, "carl"] {
        let fields = format!(r#"{{"username":"{name}","password":"not {SECRET}"}}"#);
        let login = format!("{CURL} https://10.0.0.3:8080/auth/login --json '{fields}'");
        site.wait_for_text(&login, "error: 401").await?;
    }
    finds(site, "carl", &["login", "refused"]).await?;

    let silence = format!("catena ctl alerts silence --service user --for 1m --comment {SECRET}");
    site.succeeds(&silence)?;
    finds(site, "--action silence", &["root", "user", "ok"]).await?;
    site.run("catena ctl order retry 7")?.err()?;
    finds(site, "7", &["root", "ctl-order-retry", "failed"]).await?;
    finds(site, "7", &["order-repair", "failed"]).await
}
