//! The state of a configuration, as [`Config::status`](crate::Config::status) reports it.

use tracing::{info, warn};

use crate::{Error, Outcome, Report};

/// The state of a configuration's sources and documents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Whether the store can be read.
    pub store: StoreState,
    /// What happened to each document.
    pub report: Report,
}

/// Whether the configuration in the store can be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StoreState {
    /// No store is among the sources.
    #[default]
    None,
    /// The store is reachable, and changes are followed.
    Followed,
    /// The store cannot be read. Its last known documents stay in effect.
    Stale(Error),
}

/// Logs one line for each document whose state has changed: its name and version, never its
/// content.
pub(crate) fn log_changes(before: &Report, now: &Report) {
    for ((layer, name), state) in now {
        if before.get(&(*layer, name.clone())) == Some(state) {
            continue;
        }

        let version = state.version;
        match &state.outcome {
            Outcome::Applied => info!(%layer, document = %name, version, "configuration applied"),
            Outcome::RestartRequired => {
                warn!(%layer, document = %name, version, "configuration applied; some of its changes take effect after a restart");
            }
            Outcome::Rejected(error) => {
                warn!(%layer, document = %name, version, %error, "configuration rejected; the previous version stays in effect");
            }
        }
    }
}
