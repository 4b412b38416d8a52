//! [`Console`]: what all requests share.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_app::{App, StartError, module::Context};
use catena_collector::{Client, health::DeclaredChecks};
use catena_middleware::Result;
use tokio::time::sleep;

use super::section::{Declared, Section};
use crate::{
    renewals::Renewals,
    sources::{gateway::Gateway, store::Store, survey::Surveyor},
    timeouts::part,
    view::action_title,
};

const QUERY_KEY_PAUSE: Duration = Duration::from_secs(5);

/// The state of a console, and its sources.
pub struct Console {
    pub(crate) app: App,
    pub(crate) store: Arc<Store>,
    pub(crate) collector: Client,
    pub(crate) declared_checks: DeclaredChecks,
    sections: Vec<Declared>,
    pub(crate) gateway: Gateway,
    pub(crate) surveyor: Surveyor,
    pub(crate) renewals: Renewals,
}

impl Console {
    pub(crate) fn new(context: &Context<'_>) -> Result<Arc<Self>, StartError> {
        let app = context.app();
        let store = Arc::new(Store::new(
            app,
            context.modules(),
            context.argument()?,
            context.argument()?,
        ));

        Ok(Arc::new(Self {
            app: app.clone(),
            store,
            collector: Client::new(app),
            declared_checks: DeclaredChecks::of(context.modules(), app),
            sections: Declared::all(context.modules(), app),
            gateway: Gateway::new(&context.settings).map_err(StartError::Setting)?,
            surveyor: Surveyor::new(context),
            renewals: Renewals::default(),
        }))
    }

    /// The sections of the services that are not turned off.
    pub(crate) async fn sections(&self) -> Vec<&dyn Section> {
        let mut in_use = Vec::new();
        for declared in &self.sections {
            if self.store.is_in_use(declared.module).await {
                in_use.push(&*declared.section);
            }
        }
        in_use
    }

    /// The title of a change, also of one that a section has made.
    pub(crate) fn action_title<'a>(&self, name: &'a str) -> &'a str {
        let mut actions = self
            .sections
            .iter()
            .flat_map(|declared| declared.section.actions());
        let declared = actions.find(|action| action.name == name);
        declared.map_or_else(|| action_title(name), |action| action.title())
    }

    /// Whether a service has an instance in the store.
    pub async fn has_instances(&self, service: &str) -> Result<bool> {
        Ok(!self.store.stored_instances(service).await?.is_empty())
    }

    /// The value of a key that a section needs for its calls. It needs no quorum. Do not show it, because the
    /// user may lack the right to see values.
    pub async fn read_for_call(&self, key: String) -> Result<Option<Bytes>> {
        self.store.read_for_call(key).await
    }

    /// Queries the collector once. Its client could not read the key for queries without a quorum.
    pub(crate) async fn learn_query_key(self: Arc<Self>) {
        loop {
            sleep(QUERY_KEY_PAUSE).await;
            if part(self.collector.processes()).await.is_ok() {
                return;
            }
        }
    }

    pub(crate) async fn close(&self) {
        for declared in &self.sections {
            declared.section.close().await;
        }
        self.store.close().await;
    }
}
