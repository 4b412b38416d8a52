//! [`WebSettings`]: the table `gateway.web`.

use serde::{Deserialize, Deserializer};

use super::cors::CorsSettings;
use crate::invalid::table;

/// The settings of the features for browsers.
#[derive(Clone, Debug)]
pub struct WebSettings {
    /// The web pages of other sites that may use the gateway.
    pub(super) cors: Option<CorsSettings>,
    /// Whether responses are compressed.
    pub(super) compression: bool,
}

impl WebSettings {
    /// The settings that cannot work as they are written: their keys, such as `cors.methods`, and what
    /// to write instead.
    pub fn warnings(&self) -> Vec<(String, String)> {
        let warnings = self.cors.iter().flat_map(|cors| &cors.warnings);
        let warnings = warnings.map(|(key, text)| (format!("cors.{key}"), (*text).to_owned()));
        warnings.collect()
    }
}

impl Default for WebSettings {
    fn default() -> Self {
        Self {
            cors: None,
            compression: compresses(),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    #[serde(default)]
    cors: Option<CorsSettings>,
    #[serde(default = "compresses")]
    compression: bool,
}

fn compresses() -> bool {
    true
}

impl<'de> Deserialize<'de> for WebSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Fields { cors, compression } = table(from, "a table with `cors` or `compression`")?;
        Ok(Self { cors, compression })
    }
}
