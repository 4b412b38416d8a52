//! Prometheus' service discovery, and the rules and the Grafana dashboard in `cluster/`.

use std::fs;

use anyhow::{Result, ensure};
use framework::{case, http_get, programs};
use serde_json::Value;

use crate::{
    Case,
    fixture::Chain,
    gateway::{items, text},
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(rules_and_dashboard_are_valid),
    case!(prometheus_discovers_all_instances),
];

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Metrics that exist only with some settings, so that the generated reference can lack them.
const OPTIONAL: [&str; 17] = [
    "catena_acme_overdue",
    "catena_certificate_expiry_timestamp_seconds",
    "catena_disk_free_bytes",
    "catena_disk_size_bytes",
    "catena_outbox_messages_max",
    "catena_queue_budget_bytes",
    "catena_queue_size_bytes",
    "catena_server_client_certificate_expiry_timestamp_seconds",
    "catena_server_defrag_failing",
    "catena_server_disk_slow",
    "catena_server_hashes_differ",
    "catena_server_healed_timestamp_seconds",
    "catena_server_rollback_age_seconds",
    "catena_server_stalled_seconds",
    "catena_server_sync_age_seconds",
    "catena_store_quota_bytes",
    "catena_store_size_bytes",
];

async fn rules_and_dashboard_are_valid(chain: &Chain) -> Result<()> {
    let path = |name| format!("{ROOT}/cluster/monitoring/{name}");
    let dashboard: Value = serde_json::from_slice(&fs::read(path("dashboard.json"))?)?;
    let panels = items(&dashboard["panels"]).iter();
    let queries = panels.flat_map(|panel| items(&panel["targets"]));
    let rules = queries.map(|it| format!("{{record: panel, expr: {}}}", it["expr"]));
    let rules = rules.collect::<Vec<_>>().join(",");
    let (queries, file) = (rules.replace("$__rate_interval", "1m"), chain.path("q.yml"));
    fs::write(&file, format!("groups: [{{name: q, rules: [{queries}]}}]"))?;

    let reference = fs::read_to_string(format!("{ROOT}/docs/reference/metrics.md"))?;
    let all = queries + &fs::read_to_string(path("rules.yml"))?;
    let words = all.split(|it: char| !it.is_alphanumeric() && it != '_');
    for name in words.filter(|it| it.starts_with("catena_") || it.starts_with("process_")) {
        let name = name.trim_end_matches("_bucket").trim_end_matches("_count");
        let is_known = reference.contains(&format!("`{name}`")) || OPTIONAL.contains(&name);
        ensure!(is_known, "{name} is not in the reference");
    }

    let promtool = programs::promtool()?;
    let check = ["check", "rules", "--lint=none", &file, &path("rules.yml")];
    promtool.run(&check)?.ok()?;
    promtool
        .run(&["test", "rules", &path("rules.test.yml")])?
        .ok()?;
    Ok(())
}

async fn prometheus_discovers_all_instances(chain: &mut Chain) -> Result<()> {
    let flags = ["--user-database=store:", "--labels=release.track=canary"];
    chain.add_with("all", &["gateway", "user"], &flags)?;
    let (endpoints, user) = (chain.store.endpoints(), chain.address("all", "user"));
    let member = chain.store.members[0].address();
    for key in ["/services/shop/1", "order.rpc/7587862094724130561"] {
        let put = format!("etcdctl --endpoints {endpoints} put {key} {member}");
        chain.catena(&put).await?.ok()?;
    }
    let (file, gateway) = (chain.path("prometheus.yml"), chain.gateway.admin_address());
    let discovery = format!("[{{url: 'http://{gateway}/v1/prometheus/targets'}}]");
    fs::write(
        &file,
        format!("scrape_configs: [{{job_name: all, http_sd_configs: {discovery}}}]"),
    )?;
    chain
        .ctl_until("svc ls user", |lines| lines.len() == 2)
        .await?;

    let promtool = programs::promtool()?;
    let targets = poll("Prometheus finds targets", async || {
        let check = ["check", "service-discovery", "--timeout=2s", &file, "all"];
        let found: Value = serde_json::from_str(&promtool.run(&check).ok()?.stdout).ok()?;
        found.as_array().filter(|it| !it.is_empty()).cloned()
    });
    let mut targets = targets.await?;
    targets.sort_by_key(|it| it["labels"]["job"].to_string());
    let found = targets
        .iter()
        .map(|it| ["job", "instance"].map(|name| text(&it["labels"][name])));
    let expected = [["order.rpc", &member], ["shop", &member], ["user", user]];
    assert_eq!(Vec::from_iter(found), expected);
    assert_eq!(
        targets[2]["discoveredLabels"]["__meta_catena_label_release_track"],
        "canary"
    );
    assert_eq!(http_get(user, "/metrics").await?.status, 200);
    Ok(())
}
