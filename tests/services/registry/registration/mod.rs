//! Registering instances of services.

pub(crate) mod conflicts;
pub(crate) mod layouts;
pub(crate) mod lifecycle;
pub(crate) mod nacos;
pub(crate) mod overrides;
