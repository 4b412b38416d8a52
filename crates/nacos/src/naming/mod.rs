//! Services and instances in the terms of Nacos, and version 1 of their HTTP API.
//!
//! | request below `/nacos/v1/ns` | effect |
//! |---|---|
//! | `POST`, `PUT`, `DELETE /instance` | registers, changes or deregisters an instance |
//! | `PUT /instance/beat` | keeps an instance registered |
//! | `GET /instance`, `/instance/list`, `/service/list` | reads the registry, with all its layouts |
//! | `GET /operator/metrics` | whether the store is reachable |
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
//! | `store` | the keys and their leases |
//!
//! Nacos also pushes changes over UDP. Here, clients of the HTTP API only poll.

mod discovery;
mod hosts;
mod names;
mod properties;
mod registration;
mod router;
mod services;
mod store;

pub(crate) use hosts::{Filter, Hosts};
pub(crate) use names::{Api, Service, registry_namespace};
pub(crate) use properties::described_instances;
pub use router::naming_router;
pub(crate) use router::{NAMESPACES_MAX, Naming};
pub(crate) use services::{Page, check_selector};
