//! [`WebSettings`]: the table `gateway.web`.

use serde::{Deserialize, Deserializer};

use super::{SiteSettings, cors::CorsSettings, site::sites};
use crate::invalid::table;

/// The settings of the features for browsers.
#[derive(Clone, Debug)]
pub struct WebSettings {
    /// The web pages of other sites that may use the gateway.
    pub(super) cors: Option<CorsSettings>,
    /// Whether responses are compressed.
    pub(super) compression: bool,
    pub(crate) sites: Vec<SiteSettings>,
}

impl WebSettings {
    /// The settings that cannot work as they are written: their keys, such as `cors.methods`, and what
    /// to write instead.
    pub fn warnings(&self) -> Vec<(String, String)> {
        let of_sites = self.sites.iter().enumerate();
        let of_sites = of_sites.map(|(index, site)| (format!("sites.{index}.cors"), &site.cors));

        let mut warnings = Vec::new();
        for (table, cors) in of_sites.chain([("cors".to_owned(), &self.cors)]) {
            for (key, text) in cors.iter().flat_map(|cors| &cors.warnings) {
                warnings.push((format!("{table}.{key}"), (*text).to_owned()));
            }
        }
        warnings
    }
}

impl Default for WebSettings {
    fn default() -> Self {
        Self {
            cors: None,
            compression: compresses(),
            sites: Vec::new(),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    /// The web pages of other sites that may call the gateway, as a table with the keys below.
    ///
    /// Default: none
    ///
    /// Example: `{ cors: { origins: ["https://shop.example.com"] } }`
    #[serde(default)]
    cors: Option<CorsSettings>,
    /// Whether responses are compressed with gzip.
    ///
    /// Default: `true`
    ///
    /// Example: `{ compression: false }`
    #[serde(default = "compresses")]
    compression: bool,
    /// The settings for some hosts, as a list of tables with the keys below.
    ///
    /// Default: none
    ///
    /// Example: `{ sites: [{ hosts: [shop.example.com], maintenance: true }] }`
    #[serde(default, deserialize_with = "sites")]
    sites: Vec<SiteSettings>,
}

fn compresses() -> bool {
    true
}

impl<'de> Deserialize<'de> for WebSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Fields {
            cors,
            compression,
            sites,
        } = table(from, "a table with `cors` or `compression`")?;
        Ok(Self {
            cors,
            compression,
            sites,
        })
    }
}
