//! [`Console`]: what all requests share.

use std::{sync::Arc, time::Duration};

use catena_app::{App, StartError, module::Context};
use catena_collector::{Client, health::DeclaredChecks};
use catena_middleware::Result;
use tokio::time::sleep;

use crate::{
    renewals::Renewals,
    sources::{
        chain::{Chain, OrderService},
        gateway::Gateway,
        store::Store,
        survey::Surveyor,
    },
    timeouts::part,
};

const QUERY_KEY_PAUSE: Duration = Duration::from_secs(5);

pub(crate) struct Console {
    pub(crate) app: App,
    pub(crate) store: Arc<Store>,
    pub(crate) collector: Client,
    pub(crate) declared_checks: DeclaredChecks,
    pub(crate) chain: Chain,
    pub(crate) gateway: Gateway,
    pub(crate) surveyor: Surveyor,
    pub(crate) renewals: Renewals,
}

impl Console {
    pub(crate) fn new(
        context: &Context<'_>,
        orders: OrderService,
    ) -> Result<Arc<Self>, StartError> {
        let app = context.app();
        let store = Arc::new(Store::new(
            app,
            context.modules(),
            context.argument()?,
            context.argument()?,
        ));

        Ok(Arc::new(Self {
            app: app.clone(),
            store: store.clone(),
            collector: Client::new(app),
            declared_checks: context.argument()?,
            chain: Chain::new(app, store, orders),
            gateway: Gateway::new(&context.settings).map_err(StartError::Setting)?,
            surveyor: Surveyor::new(context),
            renewals: Renewals::default(),
        }))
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
        self.chain.close().await;
        self.store.close().await;
    }
}
