//! The protocol of Nacos' clients from version 2 on: JSON in gRPC messages.
//!
//! ```text
//!   client                                                        gateway
//!     │ call    ServerCheckRequest ─────────────────────────────────► │
//!     │ stream  ConnectionSetupRequest ─────────────────────────────► │
//!     │ stream  ◄──────────────────────────────────── SetupAckRequest │
//!     │ call    InstanceRequest, SubscribeServiceRequest, … ────────► │
//!     │ stream  ◄─ NotifySubscriberRequest, ConfigChangeNotifyRequest │
//! ```
//!
//! Only the TCP connection ties the calls to their stream. Instances and subscriptions last as long
//! as the stream. A client that connects again, to any gateway, sends all of them again.
//!
//! The client for Go sends them only once, whatever the response. So the gateway accepts them while
//! the store is unreachable, and catches up later.
//!
//! | module | contents |
//! |---|---|
//! | `payload` | the messages |
//! | `service` | the two gRPC methods, and the handler of each type of request |
//! | `connection` | the stream of a client, and what the client owns |
//! | `naming`, `config` | the requests, and the pushes that follow them |
//! | `leased_keys`, `listeners` | the keys that the gateway keeps in the store for its clients |

mod config;
mod connection;
mod leased_keys;
mod listeners;
mod naming;
mod payload;
mod service;
mod state;

pub(crate) use service::service;

/// Clients connect to the port of the HTTP API plus this number.
pub const GRPC_PORT_OFFSET: u16 = 1000;
