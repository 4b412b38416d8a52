//! The program's own configuration, from its settings file, the store and environment variables.

use std::time::Duration;

use catena_config::{Config, ConfigOptions, StoreOptions, WatchedValue};
use serde::de::DeserializeOwned;
use tokio::net::lookup_host;

use super::App;
use crate::StartError;

/// Time for the store to answer when configuration is first read. After that, the program starts
/// without the documents in the store.
pub(crate) const CONFIG_TIMEOUT: Duration = Duration::from_secs(5);

impl App {
    /// The service's own settings that it needs at the start, such as the path of a database: the
    /// table `[config]` of the settings file, overridden by variables such as
    /// `CATENA_CONFIG__DATABASE`.
    pub async fn own_settings<T: DeserializeOwned>(&self) -> Result<T, StartError> {
        let config = Config::open(self.local_config()).await?;
        Ok(config.get("")?)
    }

    /// The service's configuration, kept up to date. It has three layers, the strongest last: the
    /// table `[config]` of the settings file, the documents that `catena ctl config` or Nacos
    /// clients publish for the service, and variables such as `CATENA_CONFIG__DATABASE`. An invalid
    /// document changes nothing, and the store shows why it was rejected. A program that starts
    /// later uses the last valid version of that document. If that version is unknown, the program
    /// is not ready, and refuses requests until the document is corrected.
    ///
    /// `T` must be readable from an empty document, so give its fields `#[serde(default)]`. If the
    /// store does not answer within five seconds, the program continues without its documents, or
    /// with those of the last run if [`Settings::cache_file`] is set.
    ///
    /// Gray rules, which give some instances other documents, select the program by the id of the
    /// service at `--listen`, or by its labels.
    ///
    /// [`Settings::cache_file`]: crate::Settings::cache_file
    pub async fn config<T>(&self) -> Result<WatchedValue<T>, StartError>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        let config = self.inner.config.get_or_try_init(|| self.open_config());
        let config = config.await?;
        let value = config.watch("")?;
        // The program accepts this configuration, so it may be cached for the next start.
        config.confirm();
        self.inner.gate.follow(config, self.closing());
        Ok(value)
    }

    async fn open_config(&self) -> Result<Config, StartError> {
        let settings = &self.inner.settings;
        let addresses = lookup_host(&settings.listen).await;
        let instance = match addresses.ok().and_then(|mut addresses| addresses.next()) {
            Some(address) if address.port() != 0 => self.own_id(address),
            // The service gets its port, and so its id, only when it starts.
            _ => self.instance_id(0),
        };

        let config = Config::open(self.config_options(&instance)).await?;
        self.close_on_stop(&config);
        Ok(config)
    }

    /// The sources of the program's configuration, for the instance with this id.
    #[doc(hidden)]
    pub fn config_options(&self, instance: &str) -> ConfigOptions {
        let settings = &self.inner.settings;
        let mut store = self.documents_of(&settings.name, instance);
        store.profile.clone_from(&settings.profile);
        ConfigOptions {
            store: Some(store),
            keys: settings.keyring.clone(),
            ..self.local_config()
        }
    }

    /// How an instance of this process follows the documents of an application.
    pub(crate) fn documents_of(&self, application: &str, instance: &str) -> StoreOptions {
        let settings = &self.inner.settings;
        let mut store = StoreOptions::new(self.kv(), &settings.namespace, application, instance)
            .with_cold_start_timeout(CONFIG_TIMEOUT)
            .with_optional_store();
        store.last_good = settings.cache_file_for(application);
        store.identity.labels = settings.attributes.labels.clone();
        store
    }

    /// Closes a configuration at the end of shutdown. This also deletes the record in the store
    /// that says which versions of the documents this instance has applied.
    #[doc(hidden)]
    pub fn close_on_stop(&self, config: &Config) {
        let config = config.clone();
        self.on_stop(async move {
            if let Err(error) = config.close().await {
                tracing::warn!(%error, "cannot save the last good configuration");
            }
        });
    }

    /// The layers of the configuration that need no store.
    fn local_config(&self) -> ConfigOptions {
        ConfigOptions {
            defaults: self.inner.settings.config.clone(),
            environment: catena_config::environment("CATENA_CONFIG", std::env::vars_os()),
            ..ConfigOptions::default()
        }
    }
}
