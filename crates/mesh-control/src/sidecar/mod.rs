//! What `catena register` runs beside a program in the mesh: Envoy, and the relay to the control plane.

mod bootstrap;
mod relay;
mod start;

pub use bootstrap::EnvoyOptions;
#[cfg(feature = "xds")]
pub(super) use bootstrap::{
    CERTIFICATE_PROVIDER, LOCAL_CLUSTER, RESPONSE_HEADERS_KIB_MAX, RESPONSE_HEADERS_MAX,
};
pub use start::Sidecar;
