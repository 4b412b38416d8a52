//! [`Publisher`]: the configuration centre as a command uses it.

use std::sync::Arc;

use anyhow::Result;
use catena_app::{
    App, Settings,
    module::{Module, command_author, config_center},
};
use catena_client::{Kv, Remote};
use catena_config::ConfigCenter;

use crate::StoreOptions;

/// A centre with all checks, which names the store's user as the author.
pub(crate) struct Publisher {
    pub(crate) center: ConfigCenter,
    pub(crate) store: Remote,
    /// Looks up the names in documents.
    app: Option<App>,
}

impl Publisher {
    pub(crate) async fn connect(
        options: &StoreOptions,
        modules: &[&'static dyn Module],
    ) -> Result<Self> {
        let store = options.connect().await?;
        let author = command_author(&store, options.tls.cert.as_ref()).await?;
        let kv: Arc<dyn Kv> = Arc::new(store.clone());

        // A namespace of Nacos can have a name that services cannot use.
        let settings = Settings::new("catena").namespace(options.namespace());
        let app = App::with_store(kv.clone(), settings).ok();
        let center = config_center(kv, modules, app.as_ref()).acting_as(author);
        Ok(Self { center, store, app })
    }

    pub(crate) async fn close(self) {
        if let Some(app) = self.app {
            app.shut_down().await;
        }
    }
}
