//! [`Console`]: what all requests share, and the errors of its parts.

use std::{fmt::Display, sync::Arc, time::Duration};

use catena_app::{App, StartError, module::Context};
use catena_collector::{Client, health::DeclaredChecks};
use catena_middleware::{Error, Result};
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::{
    secrets::close_prefixes,
    session::Renewals,
    sources::{chain::Chain, gateway::Gateway, store::Store},
    view::t,
};

/// How long a page waits for one of its parts. It shows the other parts in any case.
pub(crate) const PART_TIMEOUT: Duration = Duration::from_secs(3);

const QUERY_KEY_PAUSE: Duration = Duration::from_secs(5);

pub(crate) struct Console {
    pub(crate) app: App,
    pub(crate) store: Store,
    pub(crate) collector: Client,
    pub(crate) declared_checks: DeclaredChecks,
    pub(crate) chain: Chain,
    pub(crate) gateway: Gateway,
    pub(crate) renewals: Renewals,
}

impl Console {
    pub(crate) fn new(context: &Context<'_>) -> Result<Arc<Self>, StartError> {
        let app = context.app();
        close_prefixes(context.modules());
        Ok(Arc::new(Self {
            app: app.clone(),
            store: Store::new(
                app,
                context.modules(),
                context.argument()?,
                context.argument()?,
            ),
            collector: Client::new(app),
            declared_checks: context.argument()?,
            chain: Chain::new(app),
            gateway: Gateway::new(&context.settings).map_err(StartError::Setting)?,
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

/// Limits the time for a part of a page.
pub(crate) fn part<'a, T: 'a>(
    read: impl Future<Output = Result<T>> + Send + 'a,
) -> BoxFuture<'a, Result<T>> {
    within(PART_TIMEOUT, Box::pin(read))
}

pub(crate) fn within<'a, T: 'a>(
    limit: Duration,
    read: BoxFuture<'a, Result<T>>,
) -> BoxFuture<'a, Result<T>> {
    Box::pin(async move {
        let late = |_| unavailable(t("no answer within the timeout", "未在时限内响应"));
        timeout(limit, read).await.map_err(late)?
    })
}

/// An error whose message the page shows.
pub(crate) fn failure(status: u16, message: impl Display) -> Error {
    Error::new(status, "CONSOLE", message.to_string())
}

pub(crate) fn invalid(message: impl Display) -> Error {
    failure(400, message)
}

pub(crate) fn unavailable(message: impl Display) -> Error {
    failure(503, message)
}

pub(crate) fn not_found(name: &str) -> Error {
    failure(404, format!("{}{name}", t("not found: ", "未找到：")))
}
