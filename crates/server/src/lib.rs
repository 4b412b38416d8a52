//! An etcd-compatible member: etcd's gRPC services and HTTP endpoints over a replicated store.
//!
//! - [`ServerConfig`] and [`MemberOptions`] hold the settings of a member. The binary fills them from
//!   etcd's flags.
//! - [`Member`] is a running member: [`Member::start`], [`Member::ready`], [`Member::stop`].
//!   [`Member::kv`] gives in-process access through the same trait [`Kv`](catena_client::Kv) that
//!   remote clients use.
//! - [`TemporaryMember`] is an etcd for tests, with free ports and a temporary directory.
//! - [`MemberCore`] is a member without sockets, over a Raft node that already runs. Simulations
//!   use it.
//!
//! The page `docs/store/embedding.md` of the manual has examples for a program and for a test.
//!
//! ```text
//! connection ─┬─ HTTP/2 ─► v3rpc (etcd's gRPC services) ───────────┐
//!             │                                                    ▼
//!             └─ HTTP/1 ─► http (JSON, health, metrics) ───────► Server ─┬─ writes ─► raft::Node
//!                                                                  ▲     └─ reads ──► store::Reader
//!             lease, compactor, member::publish (background) ──────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `member` | start and stop, bootstrap, publishing of the member's name, leadership transfer, in-process access |
//! | `server` | the state that all handlers share |
//! | `write` | the path of a write: quota, validation, Raft proposal |
//! | `read` | the path of a read: turns, and the memory of large responses |
//! | `clients` | what each client uses |
//! | `auth` | credentials, tokens and passwords of clients |
//! | `audit` | the records of the audit log, and their search |
//! | `lease` | lease expiry, which only the leader decides |
//! | `corruption` | compares the data of the members |
//! | `level` | refuses commands that older members cannot apply |
//! | `compactor`, `defragment` | automatic compaction, and defragmentation |
//! | `reclaim` | automatic defragmentation, and compaction near the quota |
//! | `connection` | listeners, limits, TLS, client threads, HTTP/2 |
//! | `v3rpc`, `http` | the handlers of etcd's gRPC services and HTTP endpoints |
//! | `metrics` | metrics under etcd's names |
//! | `error` | maps errors of store and raft to gRPC codes and etcd's texts |

mod audit;
mod auth;
mod clients;
mod compactor;
mod config;
mod connection;
mod corruption;
mod defragment;
mod error;
mod http;
mod lease;
mod level;
mod member;
mod member_options;
mod metrics;
mod migration;
mod read;
mod reclaim;
mod recovery_config;
mod reserve;
mod server;
mod v3rpc;
mod write;

pub use self::http::HttpConfig;
pub use audit::AuditConfig;
pub use auth::{AuthConfig, AuthConfigError};
pub use catena_raft::Remedy;
pub use catena_runtime::Runtime;
pub use catena_store::backend::Engine;
pub use catena_text::{Url, UrlError};
pub use config::{
    AutoCompaction, DEFAULT_QUOTA_BYTES, GRPC_OVERHEAD_BYTES, InitialState, MetricsDetail,
    ServerConfig,
};
pub use connection::{MemberTls, TlsUrls, raise_descriptor_limit};
pub use member::{Member, MemberCore, StartError, StopReason, TemporaryMember};
#[doc(hidden)]
pub use member::{founder_ids, listen_for_probes, listen_while_waiting};
pub use member_options::MemberOptions;
#[doc(hidden)]
pub use migration::MIGRATION_TAG;
pub use recovery_config::RecoveryConfig;
pub use server::{CLUSTER_VERSION, ETCD_VERSION};
