//! `--secrets-id`: replaces the secrets in the store before any service can accept an old one.

use std::time::Duration;

use catena_app::App;
use tokio::time::sleep;

use super::store::Store;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns when the store has the secrets for this id, or when its member has stopped.
pub(super) async fn wait_for_replacement(store: &Store, app: &App, id: &str) {
    tokio::select! {
        () = replace(app, id) => {}
        _reported_after_the_start = store.member_stopped() => {}
    }
}

async fn replace(app: &App, id: &str) {
    let mut last_cause = String::new();
    loop {
        match catena_ctl::replace_secrets_once(&*app.kv(), app.namespace(), id).await {
            Ok(true) => {
                tracing::info!(
                    "replaced the shared secrets and ended all sessions, because --secrets-id is new"
                );
                return;
            }
            Ok(false) => return,
            Err(error) if error.to_string() == last_cause => {}
            Err(error) => {
                tracing::warn!(%error, "the services start when the store has replaced its secrets for --secrets-id; trying again");
                last_cause = error.to_string();
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}
