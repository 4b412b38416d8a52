//! [`SiteSettings`]: an item of `gateway.web.sites`.

use std::{
    collections::{BTreeMap, HashMap},
    path::PathBuf,
};

use catena_middleware::{client_address::Network, path::HostPatterns};
use catena_util::de::invalid;
use serde::{Deserialize, Deserializer};

use super::cors::CorsSettings;
use crate::routing::networks;

/// The key in `error-pages` for the page during maintenance.
pub(crate) const MAINTENANCE_PAGE: &str = "maintenance";

/// The settings for some hosts. A request gets those of the site that names its host most closely.
#[derive(Clone, Debug, Deserialize)]
#[serde(
    rename_all = "kebab-case",
    deny_unknown_fields,
    expecting = "a table with `hosts`, and settings such as `error-pages`"
)]
pub(crate) struct SiteSettings {
    #[serde(default, alias = "host")]
    pub(crate) hosts: HostPatterns,
    /// Replaces `web.cors`.
    pub(super) cors: Option<CorsSettings>,
    /// The keys are like `404`, `5xx` or [`MAINTENANCE_PAGE`].
    #[serde(default, deserialize_with = "error_pages")]
    pub(crate) error_pages: BTreeMap<String, PathBuf>,
    #[serde(default)]
    pub(crate) maintenance: bool,
    /// The clients that are served during maintenance.
    #[serde(default, deserialize_with = "networks")]
    pub(crate) maintenance_exempt: Vec<Network>,
}

fn error_pages<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, PathBuf>, D::Error> {
    let mut pages = BTreeMap::new();
    for (key, path) in BTreeMap::<String, String>::deserialize(from)? {
        let key = key.to_ascii_lowercase();
        let is_status = key.len() == 3 && matches!(key.parse(), Ok(400..600_u16));
        if !is_status && !["4xx", "5xx", MAINTENANCE_PAGE].contains(&key.as_str()) {
            return Err(invalid(&format!(
                "keys such as 404, 4xx, 5xx and maintenance, not {key:?}"
            )));
        }
        pages.insert(key, path.trim().into());
    }
    Ok(pages)
}

/// Reads the setting `sites`.
pub(super) fn sites<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<SiteSettings>, D::Error> {
    let sites = Vec::<SiteSettings>::deserialize(from)?;
    let mut owners = HashMap::new();
    for (index, site) in sites.iter().enumerate() {
        let all_hosts = site.hosts.is_empty().then_some("");
        for host in site.hosts.iter().chain(all_hosts) {
            let first = *owners.entry(host).or_insert(index);
            if first != index {
                return Err(invalid(&format!(
                    "one site for each host (sites.{index} repeats sites.{first})"
                )));
            }
        }
    }
    Ok(sites)
}
