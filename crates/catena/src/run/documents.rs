//! Reads the configuration documents of a service once, for commands that print them.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use catena_app::module::{DocumentResult, Documents, Module, Reader};
use catena_config::{Config, ConfigOptions, Outcome, StoreOptions, StoreState};

use super::{settings::RunSettings, store::Store};

/// Time for the store to answer.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The documents that a service would use. Gray releases are not included, because they depend on
/// the instance.
pub(super) struct StoredDocuments<T> {
    pub(super) config: Config,
    pub(super) documents: Arc<Documents<T>>,
    /// One line for each rejected document.
    pub(super) rejected: Vec<String>,
}

/// Reads the documents; `None` if the service follows none. `command` names the user of the store
/// in error messages.
pub(super) async fn read<T: Send + Sync + 'static>(
    module: &'static dyn Module,
    settings: &RunSettings,
    command: &str,
    read_tables: impl Fn(&Reader<'_>) -> DocumentResult<T> + Send + Sync + 'static,
) -> Result<Option<StoredDocuments<T>>> {
    let Some((layers, parser)) = Documents::source(module, &settings.values, read_tables) else {
        return Ok(None);
    };

    let (store, kv) = Store::open_running(&settings.store, command).await?;
    let (name, namespace) = (module.name(), settings.values.text("namespace"));
    let stored = StoreOptions::new(kv, namespace, name, "nobody")
        .with_cold_start_timeout(STORE_TIMEOUT)
        .with_optional_store()
        .without_listener_report();
    let config = Config::open(ConfigOptions {
        store: Some(stored),
        keys: settings.app.keyring().clone(),
        ..layers
    });

    let config = config.await?;
    let documents = config.watch_with(parser)?.load();
    let status = config.status().borrow().clone();
    if let StoreState::Stale(error) = status.store {
        let address = store.address();
        bail!(
            "the store at {address} does not answer ({error}): start it, or set its address with --endpoints"
        );
    }

    let mut rejected = Vec::new();
    for ((layer, document), state) in status.report {
        if let Outcome::Rejected(error) = state.outcome
            && layer.is_stored()
        {
            let line = format!(
                "{document} version {} is rejected by {name}: {error}",
                state.version
            );
            rejected.push(catena_text::printable(&line).into_owned());
        }
    }

    Ok(Some(StoredDocuments {
        config,
        documents,
        rejected,
    }))
}
