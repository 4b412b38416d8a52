//! [`Records`]: the keys in which backup services report their work.
//!
//! The keys are below the collector's root, so that collectors have the right to read and delete them.
//!
//! | key below `/observe/v1/NAMESPACE/backups/` | value | lasts until |
//! |---|---|---|
//! | `schedule` | [`Schedule`] | an operator closes its incident |
//! | `lock` | the id of the instance that saves a backup | the attempt ends |
//! | `instances/ID` | [`Instance`] | the instance's lease ends |
//! | `problems/ID` | [`Problem`] | the instance has all copies, or an operator closes its incident |
//! | `deletions/REVISION/ROOT` | [`Deletion`] | the revision is undone, or an operator closes its incident |

use std::{collections::BTreeMap, sync::Arc};

use catena_app::{App, module::election::LeaderLock};
use catena_client::{
    Kv, Result,
    pb::{PutRequest, TxnRequest},
    request::{self, Operation},
};
use catena_collector::KEY_ROOT;
use serde::{Deserialize, Serialize};

/// The name of the backup service in the registry.
pub(crate) const SERVICE: &str = "catena-backup";

const SCHEDULE: &str = "schedule";
const LOCK: &str = "lock";
const INSTANCES: &str = "instances/";
const PROBLEMS: &str = "problems/";
const DELETIONS: &str = "deletions/";

/// The last scheduled backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Schedule {
    /// The file of the last complete backup; empty before the first one.
    pub(crate) file: String,
    /// When that backup was saved, or when the schedule has begun.
    pub(crate) since_ms: i64,
    /// The machine that has saved it, or that has begun the schedule.
    pub(crate) machine: String,
    /// The interval of that machine.
    pub(crate) interval_ms: i64,
    /// The services whose SQLite databases it has.
    pub(crate) databases: Vec<String>,
    /// Why a later backup has failed.
    pub(crate) failure: Option<Problem>,
}

/// A running instance of the backup service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Instance {
    /// The host in its address.
    pub(crate) machine: String,
    /// Its base URL.
    pub(crate) url: String,
    /// The directory with its backups.
    pub(crate) dir: String,
    /// `None` without a schedule.
    pub(crate) interval_ms: Option<i64>,
    /// The services whose SQLite databases it can save.
    pub(crate) databases: Vec<String>,
    /// The services of whose SQLite databases it has only an earlier state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) old_databases: Vec<String>,
    /// The size of each backup that it has.
    pub(crate) files: BTreeMap<String, u64>,
    /// The revision of the store in each of them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) revisions: BTreeMap<String, i64>,
    /// The last backup that it has found in the bucket.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) uploaded: String,
}

impl Instance {
    /// The id in the keys. Unlike a port, it stays the same after a restart.
    pub(crate) fn id(&self) -> String {
        format!("{}:{}", self.machine, self.dir)
    }
}

/// A failure on a machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Problem {
    /// The machine that needs attention.
    pub(crate) machine: String,
    /// What has failed, and why.
    pub(crate) text: String,
}

/// A revision that has deleted keys that Catena needs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Deletion {
    pub(crate) revision: i64,
    /// The root of these keys, with the namespace.
    pub(crate) prefix: String,
}

impl Deletion {
    fn name(&self) -> String {
        let root = self.prefix.split('/').nth(1).unwrap_or_default();
        format!("{DELETIONS}{}/{root}", self.revision)
    }
}

/// All keys, at one revision. Instances and problems are listed by the instance's id.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    /// `None` if no instance has had a schedule.
    pub(crate) schedule: Option<Schedule>,
    /// The instances that run.
    pub(crate) instances: BTreeMap<String, Instance>,
    /// The copies that have failed.
    pub(crate) problems: BTreeMap<String, Problem>,
    /// Those of one revision are next to each other.
    pub(crate) deletions: Vec<Deletion>,
}

/// The keys of the backup services of one namespace, and the source of their health checks.
#[derive(Clone)]
pub struct Records {
    kv: Arc<dyn Kv>,
    prefix: String,
}

impl Records {
    /// The keys in the namespace of `app`.
    pub fn new(app: &App) -> Self {
        Self {
            kv: app.kv(),
            prefix: format!("/{KEY_ROOT}/v1/{}/backups/", app.namespace()),
        }
    }

    /// The full name of a key.
    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Reads all keys. Invalid values count as absent.
    pub(crate) async fn read(&self) -> Result<Reports> {
        let all = request::get_prefix(self.prefix.clone());
        let found = self.kv.range(all).await?;

        let mut reports = Reports::default();
        for pair in &found.kvs {
            let key = pair.key();
            let value = pair.value();
            let name = String::from_utf8_lossy(key.get(self.prefix.len()..).unwrap_or_default());
            if name == SCHEDULE {
                reports.schedule = serde_json::from_slice(&value).ok();
            } else if let Some(id) = name.strip_prefix(INSTANCES)
                && let Ok(instance) = serde_json::from_slice(&value)
            {
                reports.instances.insert(id.to_owned(), instance);
            } else if let Some(id) = name.strip_prefix(PROBLEMS)
                && let Ok(problem) = serde_json::from_slice(&value)
            {
                reports.problems.insert(id.to_owned(), problem);
            } else if name.starts_with(DELETIONS)
                && let Ok(deletion) = serde_json::from_slice(&value)
            {
                reports.deletions.push(deletion);
            }
        }
        Ok(reports)
    }

    /// The lock that an instance holds while it saves a scheduled backup.
    pub(crate) fn lock(&self) -> LeaderLock {
        LeaderLock::new(self.kv.clone(), self.key(LOCK))
    }

    pub(crate) async fn put_schedule(&self, schedule: &Schedule) -> Result<()> {
        self.put(SCHEDULE, encode(schedule), 0).await
    }

    /// Does nothing if another instance has changed the schedule meanwhile.
    pub(crate) async fn replace_schedule(&self, old: &Schedule, new: &Schedule) -> Result<()> {
        let key = self.key(SCHEDULE);
        let found = self.kv.range(request::get(key.clone())).await?;
        let Some(stored) = found.kvs.iter().find(|pair| pair.value() == encode(old)) else {
            return Ok(());
        };

        let txn = TxnRequest {
            compare: vec![request::modified_at(
                key.clone(),
                stored.view().mod_revision,
            )],
            success: vec![request::put(key, encode(new)).op()],
            failure: Vec::new(),
        };
        self.kv.txn(txn).await.map(drop)
    }

    pub(crate) async fn put_instance(&self, instance: &Instance, lease: i64) -> Result<()> {
        let name = format!("{INSTANCES}{}", instance.id());
        self.put(&name, encode(instance), lease).await
    }

    pub(crate) async fn put_problem(&self, id: &str, problem: &Problem) -> Result<()> {
        let name = format!("{PROBLEMS}{id}");
        self.put(&name, encode(problem), 0).await
    }

    pub(crate) async fn put_deletion(&self, deletion: &Deletion) -> Result<()> {
        self.put(&deletion.name(), encode(deletion), 0).await
    }

    pub(crate) async fn delete_deletion(&self, deletion: &Deletion) -> Result<()> {
        self.delete(&deletion.name()).await
    }

    /// The first revision whose deletion is reported.
    pub(crate) async fn keys_deleted_at(&self) -> Result<Option<i64>> {
        let deletions = self.read().await?.deletions;
        Ok(deletions.iter().map(|deletion| deletion.revision).min())
    }

    /// The start of the keys of all deletions in one revision.
    pub(crate) fn deletions_prefix(&self, revision: i64) -> String {
        self.key(&format!("{DELETIONS}{revision}/"))
    }

    async fn put(&self, name: &str, value: Vec<u8>, lease: i64) -> Result<()> {
        let put = request::put(self.key(name), value);
        self.kv.put(PutRequest { lease, ..put }).await.map(drop)
    }

    pub(crate) async fn delete_schedule(&self) -> Result<()> {
        self.delete(SCHEDULE).await
    }

    pub(crate) async fn delete_problem(&self, id: &str) -> Result<()> {
        self.delete(&format!("{PROBLEMS}{id}")).await
    }

    async fn delete(&self, name: &str) -> Result<()> {
        let delete = request::delete(self.key(name));
        self.kv.delete_range(delete).await.map(drop)
    }
}

pub(crate) fn encode(record: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(record).expect("the keys of a record are strings")
}

impl Reports {
    /// The name of the last complete backup; empty before the first one.
    pub(crate) fn last_file(&self) -> &str {
        self.schedule.as_ref().map_or("", |schedule| &schedule.file)
    }

    /// The names of the backups, once for each running instance that has them.
    pub(crate) fn files(&self) -> impl Iterator<Item = &String> {
        let all = self.instances.values();
        all.flat_map(|instance| instance.files.keys())
    }

    /// The running instances that have a backup.
    pub(crate) fn holders<'a>(&'a self, file: &'a str) -> impl Iterator<Item = &'a Instance> {
        let all = self.instances.values();
        all.filter(move |instance| instance.files.contains_key(file))
    }

    /// The shortest interval of a running instance.
    pub(crate) fn interval_ms(&self) -> Option<i64> {
        let all = self.instances.values();
        all.filter_map(|instance| instance.interval_ms).min()
    }
}
