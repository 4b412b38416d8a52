//! Warnings about lists that have no effect. Documents are merged key by key, but a list replaces
//! the list of a weaker document. So a second document with `gateway.routes` removes all routes of
//! the first one.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use catena_client::Kv;
use catena_registry::config::{Config, ConfigOptions, StoreOptions};
use serde_json::Value;

use crate::modules;

/// Time for the store to answer. Without an answer, there are no warnings.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// Warns about each list that several documents of a built-in service have.
pub(in crate::ctl) async fn warn(kv: Arc<dyn Kv>, namespace: &str, application: &str) {
    if modules::all()
        .iter()
        .all(|module| module.name() != application)
    {
        return;
    }
    let store = StoreOptions::new(kv, namespace, application, "nobody")
        .with_cold_start_timeout(STORE_TIMEOUT)
        .with_optional_store()
        .without_listener_report();
    let options = ConfigOptions {
        store: Some(store),
        ..ConfigOptions::default()
    };
    let Ok(config) = Config::open(options).await else {
        return;
    };
    // The last document so far that has a list at each path.
    let mut owners = BTreeMap::new();
    for table in config.explain(application) {
        for path in list_paths(application.to_owned(), &table.value) {
            if let Some(weaker) = owners.insert(path.clone(), table.document.clone()) {
                let stronger = &table.document;
                crate::print_to_stderr(catena_text::printable(&format!(
                    "warning: {path} of {weaker} has no effect, because the list of {stronger} replaces it: keep all entries in one document"
                )));
            }
        }
    }
}

fn list_paths(path: String, value: &Value) -> Vec<String> {
    match value {
        Value::Array(_) => vec![path],
        Value::Object(entries) => entries
            .iter()
            .flat_map(|(key, value)| list_paths(format!("{path}.{key}"), value))
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    }
}
