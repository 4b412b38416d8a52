//! Internal: the control plane of the mesh. It is an authority for the certificates of services,
//! and an xDS server for Envoy and gRPC.
//!
//! ```text
//!   control plane (module)                        a member (`catena register`)
//!     api ─► authority ◄───── token ───────────── catena_mesh::Member
//!     xds ◄─────────────── mutual TLS ─────────── sidecar::relay ◄── Envoy, gRPC
//!      └──► status ─► `catena ctl mesh`, the console
//! ```
//!
//! Instances of the control plane share nothing but the store, so there is no election.

mod ads;
mod api;
mod authority;
mod ctl;
mod module;
mod sidecar;
mod status;
mod tokens;
#[cfg_attr(feature = "xds", path = "xds/mod.rs")]
#[cfg_attr(not(feature = "xds"), path = "no_xds.rs")]
mod xds;

pub use module::MeshModule;
pub use sidecar::{EnvoyOptions, Sidecar};
pub use status::{Overview, Proxy, ProxyState, ServiceSummary};
