//! The descriptors of services: where they come from, and the methods and routes in them.

pub(super) mod any_types;
pub(super) mod descriptor_pool;
pub(super) mod descriptor_set;
mod editions;
pub mod fields;
mod files;
pub(super) mod http_rule;
pub(super) mod method_cache;
pub(super) mod methods;
mod path_template;
mod reflection;
