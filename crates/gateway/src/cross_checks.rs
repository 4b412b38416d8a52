//! Finds the settings that are valid by themselves, but do not fit the rest of the gateway's tables.

use std::collections::HashSet;

use catena_app::module::{DocumentResult, Reader};
use catena_middleware::path::HostPatterns;
use serde_json::Value;

use crate::{LiveFeatureSettings, module::NAME, policies::LimitBy, routing::EXTERNAL};

/// The keys in `upstreams` that choose an instance.
const BALANCING_KEYS: [&str; 6] = ["balance", "hash-key", "zones", "subset", "labels", "split"];

/// Warns of settings that can have no effect. Their publication is refused.
pub(crate) fn warn(documents: &Reader<'_>) -> DocumentResult<()> {
    let upstreams: Option<Value> = documents.get(&format!("{NAME}.upstreams"))?;
    let external = &upstreams.unwrap_or_default()[EXTERNAL];
    for key in BALANCING_KEYS
        .iter()
        .filter(|key| external.get(key).is_some())
    {
        let advice = "has no effect here: give the route a `name`, and set it for that name";
        documents.warn(&format!("{NAME}.upstreams.{EXTERNAL}.{key}"), advice);
    }
    Ok(())
}

/// Warns of settings that can be intended.
pub(crate) fn advise(documents: &Reader<'_>, tables: &LiveFeatureSettings) {
    for (index, advice) in tables.routes.overlaps() {
        documents.advise(&format!("{NAME}.routes.{index}.path"), advice);
    }
    for (index, path) in tables.routes.exact_fallbacks() {
        let advice =
            format!("{path} serves only one page, and not {path}app.js: write {path}{{*rest}}");
        documents.advise(&format!("{NAME}.routes.{index}.path"), advice);
    }

    let routed = HostPatterns::from_iter(tables.routes.hosts());
    let exact: HashSet<&str> = routed.iter().collect();
    let is_routed = |host: &str| {
        let pattern = HostPatterns::from_iter([host.to_owned()]);
        exact.contains(host)
            || routed.rank(host).is_some()
            || routed.iter().any(|named| pattern.rank(named).is_some())
    };
    let check_hosts = |key: &str, hosts: &HostPatterns| {
        for host in hosts.iter() {
            if !is_routed(host) {
                documents.advise(
                    key,
                    format!("no route names the host {host}: check its spelling"),
                );
            }
        }
    };
    for (index, site) in tables.web.sites.iter().enumerate() {
        let key = format!("{NAME}.web.sites.{index}");
        check_hosts(&key, &site.hosts);

        let has_page = |status: &str| site.error_pages.contains_key(status);
        if has_page("502") && !has_page("503") && !has_page("5xx") {
            documents.advise(
                &key,
                "a stopped upstream gives 503, not 502: write 5xx for its page",
            );
        }
    }

    for (index, policy) in tables.policies.paths.iter().enumerate() {
        let key = format!("{NAME}.policies.paths.{index}");
        check_hosts(&key, &policy.hosts);

        for limit in &policy.limits {
            if let LimitBy::Header(name) = &limit.by
                && tables.routes.takes_from_answers(name)
            {
                let advice = format!(
                    "limits come before `auth-request`, so this one counts the {name} that the client sends"
                );
                documents.advise(&key, advice);
            }
        }
    }
}
