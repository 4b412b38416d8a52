//! [`Snapshot`]: what the regions share, at one revision of the global store.
//!
//! | store | key below `/regions/v1/{namespace}/` | value |
//! |---|---|---|
//! | global | `shared/state` | [`State`] |
//! | global | `shared/writer` | [`Writer`], with a lease |
//! | global | `shared/reports/{region}` | [`Report`], with a lease |
//! | global | `shared/head` | [`Head`] |
//! | global | `mirror/{key}` | the copy of a mirrored key |
//! | global | `logins/revoked/{id}`, `logins/sessions/{id}` | the copy of a revocation or a session, with a lease |
//! | local | `status` | [`Status`](super::Status) |
//! | local | `mirrored` | nothing: it shows that this store has not lost its data |
//! | local | `joined` | [`Joined`](crate::joined::Joined) |
//! | local | `problems/{text}` | nothing, with a lease: a gateway has this problem |
//! | local | `leader/…` | the election among the processes of the region |
//!
//! Keys are written only when they change, so steady regions add nothing to the history of a store.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use catena_app::module::global_store::Writer;
use catena_client::{
    Kv,
    pb::{KeyValueView, TxnRequest},
    request::{self, Operation},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;

use crate::plan::{DNS_TTL, Plan};

/// The first part of the keys of regions, in the global store and in the local ones.
pub const KEY_ROOT: &str = "regions";

pub(crate) fn key(namespace: &str, rest: &str) -> String {
    format!("/{KEY_ROOT}/v1/{namespace}/{rest}")
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// The plan in effect, and what was decided about its regions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    pub(crate) plan: Plan,
    pub(crate) down: BTreeSet<String>,
    pub(crate) drained: BTreeSet<String>,
    /// The regions without a report, and the time of their last sign of life.
    pub(crate) silent_since_ms: BTreeMap<String, i64>,
}

/// What the observer of one region sees.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// An observer that has just started does not vote.
    pub(crate) votes: BTreeMap<String, Vote>,
    /// Whether the region has the configuration, or can get it from the mirror.
    pub(crate) can_write: bool,
    /// The last successful round of the mirror, if that is long ago.
    pub(crate) behind_since_ms: Option<i64>,
    pub(crate) problem: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Vote {
    Up,
    Down,
}

/// Describes the copy in the global store. Each change of the copy writes it again.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Head {
    /// The region that has written the copy.
    pub(crate) source: String,
    /// The prefixes that are complete.
    pub(crate) prefixes: Vec<String>,
    /// Grows with each change of the copy, also in a new global store. It is 0 if 0.3.0 has written the copy.
    pub(crate) version: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Snapshot {
    /// Its plan has no regions until the first one is published.
    pub(crate) state: State,
    pub(crate) writer: Option<Writer>,
    pub(crate) reports: BTreeMap<String, Report>,
    pub(crate) head: Head,
    #[serde(skip)]
    pub(crate) revisions: Revisions,
}

/// What conditional writes compare. The revision of a missing key is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Revisions {
    pub(crate) store: i64,
    pub(crate) state: i64,
    pub(crate) head: i64,
    pub(crate) writer: i64,
    pub(crate) writer_lease: i64,
}

impl Snapshot {
    pub(crate) async fn read(global: &dyn Kv, namespace: &str) -> Result<Self> {
        let prefix = key(namespace, "shared/");
        let found = global.range(request::get_prefix(prefix.clone())).await?;
        let (mut snapshot, mut revisions) = (Self::default(), Revisions::default());
        revisions.store = found.header.map_or(0, |it| it.revision);

        for found in found.kvs.iter().map(|it| it.view()) {
            match &*String::from_utf8_lossy(found.key.get(prefix.len()..).unwrap_or_default()) {
                "state" => {
                    (snapshot.state, revisions.state) = (decode(&found)?, found.mod_revision);
                    let plan = snapshot.state.plan.check();
                    snapshot.state.plan =
                        plan.with_context(|| format!("{prefix}state is invalid"))?;
                }
                "head" => (snapshot.head, revisions.head) = (decode(&found)?, found.mod_revision),
                "writer" => {
                    snapshot.writer = decode(&found)?;
                    (revisions.writer, revisions.writer_lease) = (found.mod_revision, found.lease);
                }
                name => {
                    // An observer with an invalid report counts as silent.
                    if let (Some(region), Ok(report)) =
                        (name.strip_prefix("reports/"), decode(&found))
                    {
                        snapshot.reports.insert(region.to_owned(), report);
                    }
                }
            }
        }

        Ok(Self {
            revisions,
            ..snapshot
        })
    }

    pub(crate) fn is_writer(&self, region: &str) -> bool {
        self.writer.as_ref().is_some_and(|it| it.region == region)
    }

    /// Replaces the state, and the keys for CoreDNS with it. Returns `false` if it has changed meanwhile.
    pub(crate) async fn replace_state(
        &self,
        global: &dyn Kv,
        namespace: &str,
        new: &State,
    ) -> Result<bool> {
        let (key, records) = (key(namespace, "shared/state"), new.coredns_records());
        let old = self.state.coredns_records().into_keys();
        let removed = old.filter(|key| !records.contains_key(key));
        let mut success = Vec::from_iter(removed.map(|key| request::delete(key).op()));
        success.extend(
            records
                .into_iter()
                .map(|(key, value)| request::put(key, value).op()),
        );
        success.push(request::put(key.clone(), encode(new)).op());

        let txn = TxnRequest {
            compare: vec![request::modified_at(key, self.revisions.state)],
            success,
            failure: Vec::new(),
        };
        Ok(global.txn(txn).await?.succeeded)
    }
}

impl State {
    /// The addresses of the serving regions, in the layout of CoreDNS' etcd plugin.
    fn coredns_records(&self) -> BTreeMap<String, String> {
        let mut records = BTreeMap::new();
        let Some((dns, path)) = self
            .plan
            .dns
            .as_ref()
            .and_then(|it| Some((it, it.coredns.as_ref()?)))
        else {
            return records;
        };

        let name = Vec::from_iter(dns.name.rsplit('.')).join("/");
        for region in self.serving() {
            for (index, address) in region.addresses().enumerate() {
                let value = json!({"host": address, "ttl": DNS_TTL}).to_string();
                records.insert(format!("{path}/{name}/{}-{index}", region.name), value);
            }
        }
        records
    }
}

pub(crate) fn decode<T: DeserializeOwned>(found: &KeyValueView) -> Result<T> {
    let value = serde_json::from_slice(&found.value);
    value.with_context(|| format!("{} is invalid", found.key.escape_ascii()))
}
