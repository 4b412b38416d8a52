//! Finds the instances of the service while the store is full.
//!
//! A full store grants no leases, so an instance that restarts can neither register nor report. Each
//! instance therefore also leaves its address in a key without a lease, which only backup services can write.

use catena_api::errors::NO_SPACE;
use catena_app::App;
use catena_client::{
    Result,
    pb::TxnRequest,
    request::{self, Operation},
};

use super::module::KEY_ROOT;
use crate::records::{Instance, Records, encode};

fn prefix(app: &App) -> String {
    format!("/{KEY_ROOT}/v1/{}/addresses/", app.namespace())
}

/// Whether the store has the alarm NOSPACE. The write that finds this out never takes effect.
pub(super) async fn is_full(app: &App) -> bool {
    let never = TxnRequest {
        compare: vec![request::modified_at(prefix(app), i64::MAX)],
        success: vec![request::put(prefix(app), "").op()],
        failure: Vec::new(),
    };
    app.kv()
        .txn(never)
        .await
        .is_err_and(|error| error.is(NO_SPACE))
}

pub(super) async fn remember(app: &App, own: &Instance) -> Result<()> {
    let address = Instance {
        files: Default::default(),
        revisions: Default::default(),
        ..own.clone()
    };
    let put = request::put(prefix(app) + &own.id(), encode(&address));
    app.kv().put(put).await.map(drop)
}

/// All instances that have had databases, if the store is full; otherwise none.
pub(super) async fn remembered(app: &App) -> Result<Vec<Instance>> {
    let pairs = app.kv().range(request::get_prefix(prefix(app))).await?.kvs;
    if pairs.is_empty() || !is_full(app).await {
        return Ok(Vec::new());
    }
    Ok(pairs
        .iter()
        .filter_map(|pair| serde_json::from_slice(&pair.value()).ok())
        .collect())
}

/// The instances that run, and then those that may run.
pub(crate) async fn instances(app: &App) -> Result<Vec<Instance>> {
    let running = Vec::from_iter(Records::new(app).read().await?.instances.into_values());
    let mut others = remembered(app).await.unwrap_or_default();
    others.retain(|other| running.iter().all(|known| known.url != other.url));
    Ok([running, others].concat())
}
