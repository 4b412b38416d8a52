//! [`SiteSettings`]: an item of `gateway.web.sites`.

use std::{
    collections::{BTreeMap, HashMap},
    path::PathBuf,
};

use catena_middleware::{client_address::Network, path::HostPatterns};
use catena_util::de::invalid;
use serde::{Deserialize, Deserializer};

use super::cors::CorsSettings;
use crate::parsed::networks;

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
    /// The hosts of the site; also written as `host`. A request gets the site that names its host most
    /// closely.
    ///
    /// Default: all hosts
    ///
    /// Example: `{ hosts: [shop.example.com] }`
    #[serde(default, alias = "host")]
    pub(crate) hosts: HostPatterns,
    /// The web pages of other sites that may call these hosts, as a table with the keys below.
    ///
    /// Default: `gateway.web.cors`
    ///
    /// Example: `{ cors: { origins: ["https://shop.example.com"] } }`
    pub(super) cors: Option<CorsSettings>,
    /// The files that browsers get in place of the gateway's errors. A key is a status, `4xx`, `5xx` or
    /// `maintenance`. The files must be within `--gateway-folders`.
    ///
    /// Default: none
    ///
    /// Example: `{ error-pages: { 404: /srv/www/404.html, 5xx: /srv/www/sorry.html } }`
    #[serde(default, deserialize_with = "error_pages")]
    pub(crate) error_pages: BTreeMap<String, PathBuf>,
    /// Whether the site answers 503 `MAINTENANCE`.
    ///
    /// Default: `false`
    ///
    /// Example: `{ hosts: [shop.example.com], maintenance: true }`
    #[serde(default)]
    pub(crate) maintenance: bool,
    /// The IP addresses and networks that are still served during maintenance.
    ///
    /// Default: none
    ///
    /// Example: `{ maintenance: true, maintenance-exempt: [10.0.0.0/8] }`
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
