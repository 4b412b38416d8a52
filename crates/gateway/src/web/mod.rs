//! Features for browsers: cross-origin requests (CORS) and compressed responses.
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

use catena_middleware::{compression::Compression, cors::Cors};
pub use settings::WebSettings;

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
        let cors = settings.cors.as_ref();
        self.cors.set(cors.map(|cors| cors.rules.clone()));
        self.compression.set(settings.compression);
    }
}
