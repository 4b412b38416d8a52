//! [`Surveyor`]: reads what the gateways would decide, with their own code.

use catena_app::{
    App, Keyring,
    module::{self, Context, Documents, Module, Offer},
};
use catena_collector::{ProcessReport, health::failing_settings};
use catena_config::{Config, ConfigOptions, StoreOptions};
use catena_gateway::{
    GatewayModule,
    routing::survey::{Setup, Survey},
};
use catena_middleware::Result;

use super::{routes::GATEWAY, values::Values};
use crate::errors::unavailable;

/// The console takes its own flags for those of the gateways, as they are in a cluster.
pub(crate) struct Surveyor {
    app: App,
    values: module::Values,
    keyring: Keyring,
    modules: &'static [&'static dyn Module],
}

impl Surveyor {
    pub(crate) fn new(context: &Context<'_>) -> Self {
        Self {
            app: context.app().clone(),
            values: context.values().clone(),
            keyring: context.keyring().clone(),
            modules: context.modules(),
        }
    }

    /// `processes` are the reports in the collector.
    pub(crate) async fn survey(
        &self,
        values: Values<'_>,
        processes: &[ProcessReport],
    ) -> Result<Survey> {
        let store = values.store;
        let source = Documents::source(&GatewayModule, &self.values, GatewayModule::read_tables);
        let (layers, parser) =
            source.ok_or_else(|| unavailable("the gateway follows no documents"))?;
        let stored = StoreOptions::new(store.reader(), store.namespace(), GATEWAY, "console");
        let config = Config::open(ConfigOptions {
            store: Some(stored.without_listener_report()),
            keys: self.keyring.clone(),
            ..layers
        });
        let config = config.await.map_err(unavailable)?;
        let tables = config
            .watch_with(parser)
            .map_err(unavailable)?
            .load()
            .tables
            .clone();

        let offer = Offer::read(&*store.reader(), store.namespace())
            .await
            .map_err(unavailable)?;
        let authenticator = self.app.authenticator();
        let auth = authenticator
            .and_then(|authenticator| authenticator.with_settings(|auth| auth.cloned()));

        let setup = Setup::new(&self.values, self.modules, &offer, auth);
        let mut survey = Survey::new(tables, setup, store.registry()?.clone());
        match failing_settings(processes, GATEWAY) {
            Some(failing) => survey.set_failing_settings(failing),
            None => {
                survey
                    .read_failing_settings(store.reader(), store.namespace())
                    .await
            }
        }
        Ok(survey)
    }
}
