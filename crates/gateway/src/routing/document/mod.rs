//! The routes together with the other tables of the gateway's documents.

pub(crate) mod cross_checks;
mod settings;

pub use settings::LiveFeatureSettings;
