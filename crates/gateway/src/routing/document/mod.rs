//! The routes together with the other tables of the gateway's documents.

pub(crate) mod cross_checks;
mod groups;
mod settings;

pub(crate) use groups::Group;
pub use settings::LiveFeatureSettings;
