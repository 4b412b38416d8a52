//! Services and instances in the terms of Nacos, and their HTTP handlers.
//!
//! An instance is a key in the native layout with a lease of its own, and a beat renews that lease.
//! A gateway keeps nothing about an instance, so each request may go to another gateway. For
//! example, `POST /instance?serviceName=SHOP@@Orders&ip=10.0.0.3&port=80` writes the key
//! `/registry/v1/default/shop.orders/nacos-10.0.0.3-80`.
//!
//! | module | contents |
//! |---|---|
//! | `names` | namespaces, groups, service names and instance ids |
//! | `properties` | weights, clusters and metadata, in both directions |
//! | `hosts`, `services` | the instances of a service, and the services of a group |
//! | `registration`, `discovery` | the handlers that write, and those that read |
//! | `overrides` | what operators change, however an instance has registered |
//! | `definitions`, `checks` | the settings of services, and the health of persistent instances |
//! | `catalog` | the lists for operators and for Prometheus |
//! | `store` | the keys and their leases |
//!
//! Nacos also pushes changes over UDP. Here, clients of the HTTP API only poll.

mod catalog;
mod checks;
mod definitions;
mod discovery;
mod hosts;
mod names;
mod overrides;
mod properties;
mod registration;
mod router;
mod services;
mod store;

pub(crate) use hosts::{Filter, Hosts};
pub use names::registry_namespace;
pub(crate) use names::{Api, Service};
pub(crate) use properties::{described_instances, native_value};
pub use router::naming_router;
pub(crate) use router::{NAMESPACES_MAX, Naming};
pub(crate) use services::check_selector;
