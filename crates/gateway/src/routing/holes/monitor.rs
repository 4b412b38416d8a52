//! [`Monitor`]: reports the holes of a running gateway, and tells publishers its access rules.
//!
//! Stored documents and files load with their holes. While one lasts, it counts as a failing setting, from
//! which the collector raises an alert.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use catena_app::{
    App,
    auth::AccessRules,
    module::{Context, Offer, record_setting},
};
use catena_client::request;
use catena_config::ConfigCenter;
use catena_middleware::path::holes::UnknownRoutes;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

use super::{
    find_holes,
    publication::{AUTH, file_rules_key, published_rules, unused_rules},
};
use crate::{LiveFeatureSettings, NAME};

/// The most holes in the metrics and in the log. Each has an alert.
const REPORTED_MAX: usize = 16;

const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Gets each version of the gateway's tables.
pub(crate) struct Monitor(watch::Sender<Arc<LiveFeatureSettings>>);

/// What the holes depend on.
#[derive(Clone)]
struct Inputs {
    tables: watch::Receiver<Arc<LiveFeatureSettings>>,
    /// Never changes without authentication.
    access: watch::Receiver<Option<Arc<AccessRules>>>,
    /// Never changes unless the gateway reads its own rules from a file.
    published: watch::Receiver<Arc<AccessRules>>,
}

impl Monitor {
    /// Runs until the process stops.
    pub(crate) fn start(context: &Context<'_>, center: ConfigCenter) -> Self {
        let app = context.app();
        let (tables, published) = (watch::Sender::default(), watch::Sender::default());
        let inputs = Inputs {
            tables: tables.subscribe(),
            access: app.access_rules().unwrap_or_else(|| watch::channel(None).1),
            published: published.subscribe(),
        };

        let reported = Arc::new(Mutex::new(Vec::new()));
        let measured = reported.clone();
        app.report_failing_settings(NAME, Box::new(move || measured.lock().clone()));

        context.spawn(record_file_rules(app.clone(), inputs.clone()));
        context.spawn(record_routed_services(app.clone(), tables.subscribe()));
        if app.has_auth_file() {
            context.spawn(follow_published_rules(app.clone(), center, published));
        }
        context.spawn(report(inputs, reported));
        Self(tables)
    }

    pub(crate) fn apply(&self, tables: &LiveFeatureSettings) {
        self.0.send_replace(Arc::new(tables.clone()));
    }
}

impl Inputs {
    /// Waits for a change. Returns `false` when the gateway has stopped.
    async fn changed(&mut self) -> bool {
        tokio::select! {
            changed = self.tables.changed() => changed.is_ok(),
            Ok(()) = self.access.changed() => true,
            Ok(()) = self.published.changed() => true,
        }
    }
}

async fn report(mut inputs: Inputs, reported: Arc<Mutex<Vec<(String, String)>>>) {
    while inputs.changed().await {
        let tables = inputs.tables.borrow_and_update().clone();
        let access = inputs
            .access
            .borrow_and_update()
            .clone()
            .unwrap_or_default();
        let published = inputs.published.borrow_and_update().clone();

        // With thousands of rules, the search would keep other tasks waiting.
        let search = spawn_blocking(move || {
            // Every process with `--auth` reports the holes that need no routes.
            let of_process = access.list().holes(&UnknownRoutes);
            let mut holes = find_holes(&tables, &access).without(&of_process);
            holes.append(unused_rules(&published, &access));
            holes.describe()
        });
        let Ok(mut holes) = search.await else {
            return;
        };
        holes.truncate(REPORTED_MAX);

        let mut reported = reported.lock();
        for (key, warning) in holes.iter().filter(|hole| !reported.contains(hole)) {
            tracing::warn!(key, warning, "a request escapes a rule");
        }
        *reported = holes;
    }
}

/// Keeps the copy of the file's access rules up to date. New documents also bring back a lost copy.
async fn record_file_rules(app: App, mut inputs: Inputs) {
    let none = Value::Null.to_string();
    while inputs.changed().await {
        let text = match &*inputs.access.borrow_and_update() {
            _ if !app.has_auth_file() => none.clone(),
            Some(rules) => rules.to_settings().to_string(),
            None => continue,
        };
        record_setting(&*app.kv(), file_rules_key(app.namespace()), &text, &none).await;
    }
}

/// Tells the health checks which services must be there, whatever their layout.
async fn record_routed_services(app: App, mut tables: watch::Receiver<Arc<LiveFeatureSettings>>) {
    while tables.changed().await.is_ok() {
        let routes = tables.borrow_and_update().clone();
        let routes = routes.routes.listed().into_iter();
        let services = routes.flat_map(|route| route.target.called_services());
        let names: BTreeSet<String> = services.map(|name| name.to_string()).collect();
        let text = Vec::from_iter(names).join(",");
        record_setting(&*app.kv(), Offer::routed_key(app.namespace()), &text, "").await;
    }
}

async fn follow_published_rules(
    app: App,
    center: ConfigCenter,
    published: watch::Sender<Arc<AccessRules>>,
) {
    loop {
        if let Err(error) = watch_published_rules(&app, &center, &published).await {
            tracing::debug!(%error, "cannot follow the published access rules");
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn watch_published_rules(
    app: &App,
    center: &ConfigCenter,
    published: &watch::Sender<Arc<AccessRules>>,
) -> catena_config::Result<()> {
    let documents = format!("/config/v1/{}/{AUTH}/", app.namespace());
    let mut watcher = app.kv().watch(request::watch_prefix(documents)).await?;
    loop {
        let stored = center.tables_of_invariant(app.namespace()).await?;
        published.send_replace(Arc::new(published_rules(&stored)));
        watcher.next().await?;
    }
}
