//! [`Record`]: the last decisions for a service, in the store.
//!
//! A record is written only when it changes, so a steady service adds nothing to the store's history.

use std::{collections::BTreeMap, time::Duration};

use catena_app::App;
use catena_client::{
    Result,
    pb::{Compare, KeyValue, RangeRequest, TxnRequest},
    request::{self, Operation},
};
use catena_collector::Client;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{Decision, Reason};

/// The first part of the scaler's keys in the store.
pub const KEY_ROOT: &str = "scaling";

/// The gauge with the present load, which changes too often for the store.
pub(crate) const UTILIZATION: &str = "catena_scaling_utilization_percent";

const DECISIONS_MAX: usize = 30;

const COLLECTOR_TIMEOUT: Duration = Duration::from_secs(1);

/// What the scaler has done for one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The name in the registry.
    pub service: String,
    /// The id of the scaler that runs the instances.
    pub scaler: String,
    /// The minimum of the policy.
    pub min: u32,
    /// The maximum of the policy.
    pub max: u32,
    /// The instances that should run.
    pub desired: u32,
    /// The instances that are up.
    pub ready: u32,
    /// Why fewer instances are ready, or which metric is missing; otherwise empty.
    pub problem: String,
    /// The present value of each metric, in percent of its target. It is not stored.
    pub utilization: BTreeMap<String, f64>,
    /// The newest first.
    pub decisions: Vec<Decision>,
}

impl Record {
    /// The records of all services, by name. They stay readable without a quorum or a collector.
    pub async fn all(app: &App, collector: &Client) -> Result<Vec<Self>> {
        let local = |prefix| RangeRequest {
            serializable: true,
            ..request::get_prefix(prefix)
        };
        let mut records = Self::read(app, local(key(app, ""))).await?;
        if app
            .kv()
            .range(local(election_name(app)))
            .await?
            .kvs
            .is_empty()
        {
            for record in &mut records {
                (record.ready, record.problem) = (0, "no scaler is running".to_owned());
            }
        } else if let Ok(Ok(processes)) = timeout(COLLECTOR_TIMEOUT, collector.processes()).await {
            for gauge in processes
                .iter()
                .flat_map(|it| &it.metrics)
                .filter(|it| it.name == UTILIZATION)
            {
                let record = records
                    .iter_mut()
                    .find(|it| gauge.labels.get("service") == Some(&it.service));
                if let (Some(record), Some(metric)) = (record, gauge.labels.get("metric")) {
                    record.utilization.insert(metric.clone(), gauge.value);
                }
            }
        }
        Ok(records)
    }

    /// The utilization as text, such as `cpu 80 %`.
    pub fn load(&self) -> String {
        let parts = self
            .utilization
            .iter()
            .map(|(metric, percent)| format!("{metric} {percent} %"));
        Vec::from_iter(parts).join(", ")
    }

    /// The records as the last leader has written them.
    pub(crate) async fn latest(app: &App) -> Result<Vec<Self>> {
        Self::read(app, request::get_prefix(key(app, ""))).await
    }

    async fn read(app: &App, range: RangeRequest) -> Result<Vec<Self>> {
        let found = app.kv().range(range).await?.kvs;
        let parse = |found: &KeyValue| {
            let record = serde_json::from_slice(&found.value());
            let warn = |error: &_| {
                let key = found.key().escape_ascii().to_string();
                tracing::warn!(%error, key, "unreadable record: its service starts at its minimum");
            };
            record.inspect_err(warn).ok()
        };
        Ok(found.iter().filter_map(parse).collect())
    }

    /// Stores the record, or deletes it if no instance should run. Does nothing unless `leads` holds.
    pub(crate) async fn write(&self, app: &App, leads: Compare) -> Result<()> {
        let key = key(app, &self.service);
        let write = match self.desired {
            0 => request::delete(key).op(),
            _ => request::put(key, serde_json::to_vec(self).unwrap_or_default()).op(),
        };
        let txn = TxnRequest {
            compare: vec![leads],
            success: vec![write],
            failure: Vec::new(),
        };
        app.kv().txn(txn).await.map(drop)
    }

    /// Keeps each change, and the first time after it that a rule prevents another one.
    pub(crate) fn add(&mut self, decision: Decision) {
        self.desired = decision.to;
        let is_change = |it: &Decision| it.from != it.to;
        let mut since_change = self
            .decisions
            .split_inclusive(is_change)
            .next()
            .into_iter()
            .flatten();

        let is_prevented = !matches!(decision.reason, Reason::Load | Reason::Minimum);
        if is_change(&decision)
            || (is_prevented && !since_change.any(|it| it.reason == decision.reason))
        {
            self.decisions.insert(0, decision);
            self.decisions.truncate(DECISIONS_MAX);
        }
    }
}

pub(crate) fn election_name(app: &App) -> String {
    format!("/{KEY_ROOT}/v1/{}/leader", app.namespace())
}

fn key(app: &App, service: &str) -> String {
    format!("/{KEY_ROOT}/v1/{}/services/{service}", app.namespace())
}
