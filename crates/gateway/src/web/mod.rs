//! Features for browsers: cross-origin requests (CORS), compressed responses, and pages for errors.
//!
//! The settings are the table `gateway.web` of configuration documents. Changes apply from the next
//! request on:
//!
//! ```yaml
//! gateway:
//!   web:
//!     cors:
//!       origins: ["https://shop.example.com", "https://*.example.org"]
//!     compression: false
//! ```

mod cors;
mod settings;
mod site;

use catena_middleware::{compression::Compression, cors::Cors, path::HostPatterns};
pub use settings::WebSettings;
pub(crate) use site::{MAINTENANCE_PAGE, SiteSettings};

/// The features for browsers, which the middleware applies to all responses. Clones share the
/// settings.
#[derive(Clone)]
pub struct Web {
    pub(crate) cors: Cors,
    pub(crate) compression: Compression,
}

impl Web {
    pub(crate) fn new() -> Self {
        Self {
            cors: Cors::default(),
            compression: Compression::new(WebSettings::default().compression),
        }
    }

    pub(crate) fn apply(&self, settings: &WebSettings) {
        let of_sites = settings
            .sites
            .iter()
            .map(|site| (site.hosts.clone(), &site.cors));
        let all = of_sites.chain([(HostPatterns::default(), &settings.cors)]);
        self.cors.set_for_hosts(
            all.filter_map(|(hosts, cors)| Some((hosts, cors.as_ref()?.rules.clone()))),
        );
        self.compression.set(settings.compression);
    }
}
