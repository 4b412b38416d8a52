//! Configuration: typed, merged from layers, changed without a restart, and published to all
//! instances or to some.
//!
//! The [`guide`] has examples of reading, watching and publishing configuration.
//!
//! | start here | for |
//! |---|---|
//! | [`Config`] | the configuration of a process, merged from files, the store, the environment and flags |
//! | [`WatchedValue`] | a typed part of the configuration that follows changes |
//! | [`ConfigCenter`] | publishing documents to the store, with history, rollback and gray releases |
//!
//! ```text
//! files ──────┐  SourceUpdate               ┌──► WatchedValue<T>, observers
//!             ├──► parse, merge, resolve, ──┼──► last good configuration on disk
//! store ──────┘    check, swap              └──► report of applied versions in the store
//! ```
//!
//! **Layers**, weakest first: the program's defaults, files in their order, the store's documents
//! for the namespace, the application and its profile, gray documents, the environment, the command
//! line. For example, a file sets a port to 80, a document in the store to 81, and an environment
//! variable to 82. Then the port is 82; without the variable it would be 81.
//!
//! **All or nothing.** A change takes effect only if every watched value accepts it; otherwise it
//! changes nothing and is reported as rejected (`apply/mod.rs`). All versions of a document are
//! applied in order. After a compaction, a long disconnection or a loss of data in the store, only
//! the latest version is applied.
//!
//! **Invalid documents** change nothing for a process that starts later either: it uses the last
//! valid version from the history. If that version is not known, [`Config::problem`] says so.
//!
//! **Without the store** the last known documents stay in effect, also after a restart
//! ([`StoreOptions::last_good`]).
//!
//! **Secrecy.** No log, error or `Debug` output contains a configuration value. Values are only
//! returned by [`Config::get`], [`WatchedValue`], [`Config::explain`], [`ConfigCenter::get`],
//! [`ConfigCenter::version`], [`ConfigCenter::diff`], [`ConfigCenter::gray_rules`] and
//! [`ConfigCenter::gray_rule`]. Secrets that must not be readable in the store are sealed with a
//! key that the store does not have ([`Keyring`]): only [`Config::get`] and [`WatchedValue`] return
//! them unsealed.

mod apply;
pub mod center;
mod config;
mod documents;
mod error;
mod listener;
mod options;
mod seal;
mod sources;
mod status;
mod tree;

#[cfg(all(doc, not(doctest)))]
#[doc = include_str!("guide.md")]
pub mod guide {}

pub use apply::{
    DocumentState, InvalidValue, Outcome, Parser, Reader, Report, Subscription, WatchedValue,
};
pub use center::{Change, ConfigCenter, CurrentDocument, ExpectedVersion};
pub use config::Config;
#[doc(hidden)]
pub use documents::outline;
pub use documents::{
    AppName, DOCUMENT_BYTES_MAX, DocumentName, DocumentVersion, Format, GrayMatch, GrayRule,
    Identity, Layer, LayerValue, Meta, NAME_BYTES_MAX, SHARED, is_valid_name,
};
pub use error::{Error, Result, Violation};
#[doc(hidden)]
pub use listener::NACOS_LISTENER;
pub use listener::{ListenerOutcome, ListenerState};
#[doc(hidden)]
pub use options::Companion;
pub use options::{ConfigOptions, StoreOptions, environment};
pub use seal::{Keyring, SealError};
pub use status::{Status, StoreState};
pub use tree::Difference;
