//! What `catena register` runs beside a program in the mesh: Envoy, and the relay to the control plane.

mod bootstrap;
mod relay;
mod start;

pub use bootstrap::EnvoyOptions;
#[cfg(feature = "xds")]
pub(super) use bootstrap::{CERTIFICATE_PROVIDER, LOCAL_CLUSTER};
pub use start::Sidecar;
