//! The Prometheus rules and the Grafana dashboard in `cluster/`.

use std::fs;

use anyhow::{Result, ensure};
use framework::{case, programs};
use serde_json::Value;

use crate::{Case, fixture::Chain, gateway::items};

pub(crate) const CASES: &[Case] = &[case!(rules_and_dashboard_are_valid)];

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Metrics that exist only with some settings, so that the generated reference can lack them.
const OPTIONAL: [&str; 8] = [
    "catena_certificate_expiry_timestamp_seconds",
    "catena_disk_free_bytes",
    "catena_disk_size_bytes",
    "catena_outbox_messages_max",
    "catena_queue_budget_bytes",
    "catena_queue_size_bytes",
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
    let text = queries + &fs::read_to_string(path("rules.yml"))?;
    let words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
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
