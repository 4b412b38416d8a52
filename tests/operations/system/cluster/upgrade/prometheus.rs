//! A real Prometheus that scrapes the cluster, set up as in `docs/operations/monitoring.md`.

use std::{fs, path::Path};

use anyhow::Result;

use super::super::site::{Site, blocks_of, with_real_addresses};

const PAGE: &str = include_str!("../../../../../docs/operations/monitoring.md");

const SECTION: &str = "Prometheus and Grafana";

/// The previous release serves its metrics on this port of the gateway.
pub(super) const PUBLIC_PORT: u16 = 8080;

pub(super) const ADMIN_PORT: u16 = 9580;

pub(super) async fn start(site: &Site, program: &Path) -> Result<()> {
    site.run_block(blocks_of(PAGE, SECTION)?[0]).await?;
    site.succeeds("cp -a catena-cluster/clients/prometheus prometheus")?;
    write_settings(site, PUBLIC_PORT)?;
    site.succeeds(&format!(
        "cd prometheus; '{}' --config.file prometheus.yml --storage.tsdb.path data \\
            --web.listen-address 127.0.0.1:9090 >out 2>&1 & echo $! >pid",
        program.display()
    ))?;
    wait_for_scrapes(site, PUBLIC_PORT).await
}

/// Lets Prometheus use this port of the gateways.
pub(super) async fn point_at(site: &Site, port: u16) -> Result<()> {
    write_settings(site, port)?;
    site.succeeds("kill -HUP $(cat prometheus/pid)")?;
    wait_for_scrapes(site, port).await
}

fn write_settings(site: &Site, port: u16) -> Result<()> {
    let jobs = blocks_of(PAGE, SECTION)?[1].replace(&ADMIN_PORT.to_string(), &port.to_string());
    let settings = format!("global: {{ scrape_interval: 3s }}\n{jobs}");
    let file = site.path("prometheus/prometheus.yml");
    Ok(fs::write(file, with_real_addresses(&settings))?)
}

/// Waits until Prometheus scrapes three members, three gateways, and three discovered user services.
async fn wait_for_scrapes(site: &Site, port: u16) -> Result<()> {
    let selectors = [
        r#"job="members""#.to_owned(),
        format!(r#"job="gateway", instance=~".*:{port}""#),
        r#"job="user""#.to_owned(),
    ];
    for selector in selectors {
        let query = format!("count(up{{{selector}}} == 1 and timestamp(up) > time() - 5)");
        let command =
            format!("curl -sS http://127.0.0.1:9090/api/v1/query --data-urlencode 'query={query}'");
        site.wait_for_text(&command, r#","3"]"#).await?;
    }
    Ok(())
}
