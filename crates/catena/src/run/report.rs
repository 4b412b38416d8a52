//! The table of addresses that `catena run` and `catena dev` print.

pub(crate) use catena_app::module::table;

use super::Process;

/// The table of addresses.
pub(crate) fn address_table(process: &Process) -> String {
    table(&address_rows(process))
}

/// The rows of that table, with its heading.
pub(crate) fn address_rows(process: &Process) -> Vec<[String; 3]> {
    let mut rows = vec![row("NAME", "ADDRESS", "SERVES")];
    let store = &process.store;
    let what = match store.is_embedded() {
        true => "etcd's API, in this process",
        false => "the registry",
    };
    rows.push(row("store", &store.address(), what));
    for (module, url) in &process.urls {
        rows.push(row(module.name(), url, module.serves()));
    }
    if let Some(url) = &process.admin_url {
        let serves = "/v1/config/, /v1/prometheus/targets, /metrics, /docs";
        rows.push(row("admin", url, serves));
    }
    rows
}

fn row(name: &str, address: &str, serves: &str) -> [String; 3] {
    [name, address, serves].map(str::to_owned)
}
