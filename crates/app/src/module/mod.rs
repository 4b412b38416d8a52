//! Built-in services of the `catena` program. Internal: this interface can change in any release.
//!
//! A built-in service is one folder with a type that implements [`Module`], its `.proto` file, and
//! one line in the list in `catena/src/modules.rs`. The commands iterate over that list:
//!
//! | the module declares | who uses it |
//! |---|---|
//! | [`name`](Module::name), [`settings`](Module::settings) | the flags, variables and file keys of `run`; `config explain`; the reference |
//! | [`start`](Module::start) | `run`, `up`, `dev` |
//! | [`grpc_services`](Module::grpc_services) with `google.api.http` options | the routes and `/openapi.json` of every gateway |
//! | [`routes`](Module::routes), with their default access | the handlers and `/openapi.json` of every gateway |
//! | settings that are [`live`](Key::live), [`tables`](Module::tables) | the service while it runs; `ctl config put`, which refuses what the service would reject |
//! | [`names`](Module::names), [`known_names`](Module::known_names) | each publication of a document, to find typos |
//! | [`check`](Module::check), [`examine`](Module::examine) | `doctor` |
//! | [`key_roots`](Module::key_roots) | `ctl grant`, backups, the audit log, the console |
//! | [`add_parts`](Module::add_parts): health checks, sections of the console | `status`, alerts, the console |
//! | [`queue`](Module::queue) | `ctl grant`, and backups |
//! | [`database`](Module::database), [`port_flag`](Module::port_flag) | `up`, `dev`; the manifests for Kubernetes |
//! | [`commands`](Module::commands), [`read_only_commands`](Module::read_only_commands) | `ctl`, and its audit records |
//!
//! `tests/services/module/notes` is a small example.

mod author;
pub mod built_in;
mod documents;
pub mod election;
mod finding;
pub mod global_store;
mod host;
mod log_levels;
#[expect(clippy::module_inception, reason = "a file is named after its type")]
mod module;
mod offer;
mod parts;
pub mod program;
pub mod rest;
mod review;
mod settings;
mod shared_key;
mod table;
mod visitors;

pub use author::{AuthStatusError, command_author};
pub use catena_config::{Reader, Result as DocumentResult};
pub use catena_key_roots as key_roots;
pub use clap;
pub use documents::{Documents, config_center, verified_author};
pub use finding::{Finding, Severity};
pub use host::{Context, Host, Urls};
pub use module::{CompleteRecovery, DatabaseFile, Examples, Module, Placement, PortFlag, RootKeys};
pub use offer::{Offer, record_setting};
pub use parts::Parts;
pub use review::{KnownNames, Lookup, Names, main_name};
pub use settings::{ModuleSettings, check, check_address, declare};
pub use shared_key::SharedKey;
pub use table::table;
pub use visitors::VISITOR_SCHEME;
pub(crate) use visitors::Visitors;

pub use crate::address::default_admin_port;
pub use crate::mesh::report_certificate;
#[cfg(feature = "queue")]
pub use crate::messaging::{QUEUE_URL, database_key, shards_key};
pub use crate::settings::{
    Key, Setting, SettingValue, Source, TypedKey, Values, keys::CONFIG_KEY_VARIABLE, nearest,
    normalize_arguments, parse, read_toml, toml_text, variables,
};
pub use catena_registry::channel::retry_after;
pub use catena_upstream::{BreakerPlan, CallPlan, HashKey, MethodPlan};
