//! Follows the table `upstreams` in the configuration documents of a program.
//!
//! The table is read by a [`Config`] of its own. So an invalid table does not keep the program's
//! other settings from changing, and a program need not call `App::config`.

use std::time::Duration;

use catena_config::{Config, ConfigOptions, StoreOptions, WatchedValue};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::UpstreamSettings;

/// The table with the settings.
pub const TABLE: &str = "upstreams";

/// How long the first calls wait for the documents. It is half of the default time limit of a call,
/// so that calls to cached instances succeed while the store is unreachable.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The documents with the table `upstreams`.
pub struct Documents {
    /// The layers that need no store.
    pub local: ConfigOptions,
    /// The layers in the store.
    pub store: StoreOptions,
    /// Cancelled when the program stops following the documents.
    pub closing: CancellationToken,
}

impl Documents {
    /// Calls `apply` with each valid version of the table. Drops `loading` after the first attempt
    /// to read it.
    pub(super) async fn follow(
        self,
        loading: watch::Sender<()>,
        apply: impl Fn(&UpstreamSettings),
    ) {
        let closing = self.closing.clone();
        let (config, mut settings) = match self.open().await {
            Ok(opened) => opened,
            Err(error) => {
                tracing::warn!(%error, "cannot read the table {TABLE:?}; calls use the defaults");
                return;
            }
        };

        let apply = |settings: &UpstreamSettings| {
            for (path, message) in settings.warnings() {
                tracing::warn!(key = format!("{TABLE}.{path}"), "{message}");
            }
            apply(settings);
        };
        apply(&settings.load());
        drop(loading);

        while let Some(Ok(changed)) = closing.run_until_cancelled(settings.changed()).await {
            apply(&changed);
        }
        if let Err(error) = config.close().await {
            tracing::warn!(%error, "cannot save the last good configuration");
        }
    }

    async fn open(self) -> catena_config::Result<(Config, WatchedValue<UpstreamSettings>)> {
        let store = self
            .store
            .with_startup_timeout(FIRST_READ_TIMEOUT)
            .with_cold_start_timeout(FIRST_READ_TIMEOUT)
            .with_optional_store()
            .without_listener_report();
        let options = ConfigOptions {
            store: Some(store),
            ..self.local
        };
        let config = Config::open(options).await?;
        let settings = config.watch(TABLE)?;
        config.confirm();
        Ok((config, settings))
    }
}
