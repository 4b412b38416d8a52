//! The sites that the gateways have closed for maintenance.

use std::time::Duration;

use catena_config::ConfigCenter;
use serde_json::Value;
use tokio::time::timeout;

use super::{Check, State};

/// A warning for each closed site. It raises no alert, because somebody has closed the site on purpose.
pub async fn closed_sites(
    documents: &ConfigCenter,
    namespace: &str,
    limit: Duration,
) -> Vec<Check> {
    // The user may lack the right to read the documents.
    let merged = timeout(limit, documents.merged(namespace, "gateway")).await;
    let merged = merged.ok().flatten().unwrap_or_default();

    let sites = items(&merged["gateway"]["web"]["sites"]).iter();
    let closed =
        sites.filter(|site| catena_text::boolean(&text(&site["maintenance"])).unwrap_or(false));
    let check = |site: &Value| {
        let hosts = ["hosts", "host"].iter().flat_map(|key| items(&site[key]));
        let hosts = Vec::from_iter(hosts.map(text)).join(", ");
        let subject = if hosts.is_empty() {
            "all hosts"
        } else {
            &hosts
        };
        let advice = "to open it, remove `maintenance` from gateway.web.sites";
        Check::new("site", subject, "is in maintenance, and answers 503")
            .with(State::Warning, advice)
    };
    closed.map(check).collect()
}

/// A document can have a single value in place of a list.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(list) => list,
        single => std::slice::from_ref(single),
    }
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}
