//! [`Status`]: the regions as one of them sees them.

use anyhow::Result;
use catena_app::App;
use catena_client::{Kv, pb::RangeRequest, request};
use catena_util::now_ms;
use serde::{Deserialize, Serialize};

use crate::{
    plan::Region,
    snapshot::{Snapshot, Vote, decode, key},
};

/// The last snapshot of the global store. Each region keeps it in its own store, for the console and for
/// a start without the global store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The region whose view this is.
    pub region: String,
    /// The client URLs of the global store, without passwords.
    pub global_endpoints: String,
    /// Why the rows may be out of date; otherwise empty.
    pub problem: String,
    /// The time of the snapshot, if the global store has not answered for a while.
    pub(crate) stale_since_ms: Option<i64>,
    pub(crate) snapshot: Snapshot,
}

/// What the observers have agreed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// It takes requests.
    Up,
    /// It is up, but was drained by hand.
    Drained,
    /// Its gateways do not answer.
    Down,
    /// It has no gateways, and only observes.
    Witness,
}

impl Health {
    /// The name in tables.
    pub fn text(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Drained => "drained",
            Self::Down => "down",
            Self::Witness => "witness",
        }
    }
}

/// One region.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Row {
    /// Its name.
    pub name: String,
    /// What the observers have agreed on.
    pub health: Health,
    /// Whether it was drained, even if it is down now.
    pub is_drained: bool,
    /// Whether it holds the writer's lease.
    pub is_writer: bool,
    /// Whether its store is the source of the mirror. A new writer gets the last changes first.
    pub is_source: bool,
    /// The region to which DNS sends its clients.
    pub clients_go_to: String,
    /// The observers that report it as down.
    pub reported_down_by: Vec<String>,
    /// The age of the oldest change that its store may lack, in seconds; 0 while the mirror keeps up.
    pub lag_seconds: i64,
    /// What fails in its region service; otherwise empty.
    pub problem: String,
}

impl Status {
    /// Reads the status from the store of a region, also without a quorum.
    pub async fn read(app: &App) -> Result<Option<Self>> {
        let (kv, namespace) = (app.kv(), app.namespace());
        let Some(mut status) = Self::stored(&*kv, namespace).await? else {
            return Ok(None);
        };
        let leaders = serializable(request::get_prefix(key(namespace, "leader/")));
        if kv.range(leaders).await?.kvs.is_empty() {
            "the region service is not running here".clone_into(&mut status.problem);
        }
        Ok(Some(status))
    }

    pub(crate) async fn stored(local: &dyn Kv, namespace: &str) -> Result<Option<Self>> {
        let found = local
            .range(serializable(request::get(key(namespace, "status"))))
            .await?;
        found.kvs.first().map(|it| decode(&it.view())).transpose()
    }

    /// The regions, in the order of the plan.
    pub fn rows(&self) -> Vec<Row> {
        self.rows_at(now_ms())
    }

    pub(crate) fn rows_at(&self, now_ms: i64) -> Vec<Row> {
        let (snapshot, state) = (&self.snapshot, &self.snapshot.state);
        let row = |region: &Region| {
            let name = &region.name;
            // A change passes two steps: from its source to the global store, and from there to this region.
            let steps = [
                self.behind_since_ms(&snapshot.head.source),
                self.behind_since_ms(name),
            ];
            let since = steps.into_iter().flatten().chain(self.stale_since_ms).min();
            let destination = state
                .destination(region)
                .filter(|_| region.gateway.is_some());

            let voters = snapshot.voters(&state.plan, name, Vote::Down);
            let report = snapshot.reports.get(name);
            Row {
                name: name.clone(),
                health: match region.gateway {
                    None => Health::Witness,
                    Some(_) if state.down.contains(name) => Health::Down,
                    Some(_) if state.drained.contains(name) => Health::Drained,
                    Some(_) => Health::Up,
                },
                is_drained: state.drained.contains(name),
                is_writer: snapshot.is_writer(name),
                is_source: snapshot.head.source == *name,
                clients_go_to: destination.map(|it| it.name.clone()).unwrap_or_default(),
                reported_down_by: voters.into_iter().map(str::to_owned).collect(),
                lag_seconds: since.map_or(0, |since| (now_ms.saturating_sub(since) / 1000).max(1)),
                problem: report
                    .map_or("its region service does not report", |it| &it.problem)
                    .to_owned(),
            }
        };
        state.plan.regions.iter().map(row).collect()
    }

    fn behind_since_ms(&self, region: &str) -> Option<i64> {
        match self.snapshot.reports.get(region) {
            Some(report) => report.behind_since_ms,
            None => self.snapshot.state.silent_since_ms.get(region).copied(),
        }
    }
}

fn serializable(range: RangeRequest) -> RangeRequest {
    RangeRequest {
        serializable: true,
        ..range
    }
}
