//! The members that clients use. Members come and go during a run.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::Instant,
};

use anyhow::Result;
use framework::{Client, Member};
use parking_lot::Mutex;

/// The address of a member, with a shared connection.
#[derive(Debug)]
pub(crate) struct Endpoint {
    /// The member's name.
    pub(crate) name: String,
    /// Its client URL.
    pub(crate) endpoint: String,
    /// A connection that all clients of the run share.
    pub(crate) client: Client,
    gone: AtomicBool,
}

impl Endpoint {
    /// Whether the member has left the cluster.
    pub(crate) fn is_gone(&self) -> bool {
        self.gone.load(Ordering::Acquire)
    }
}

/// The members of a run, and its clock. Clones share one list.
#[derive(Clone, Debug)]
pub(crate) struct Endpoints {
    begin: Instant,
    endpoints: Arc<Mutex<Vec<Arc<Endpoint>>>>,
    /// The highest revision that a witness has received.
    last_witnessed: Arc<AtomicI64>,
}

impl Endpoints {
    /// Starts the clock, without members.
    pub(crate) fn new() -> Self {
        Self {
            begin: Instant::now(),
            endpoints: Arc::default(),
            last_witnessed: Arc::default(),
        }
    }

    /// Nanoseconds since the run began.
    pub(crate) fn now_ns(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_nanos()).expect("a run ends within centuries")
    }

    /// Adds a member.
    pub(crate) fn add(&self, member: &Member) -> Result<Arc<Endpoint>> {
        let endpoint = Arc::new(Endpoint {
            name: member.name.clone(),
            endpoint: member.endpoint(),
            client: member.client()?,
            gone: AtomicBool::new(false),
        });
        self.endpoints.lock().push(endpoint.clone());
        Ok(endpoint)
    }

    /// Removes a member that leaves the cluster.
    pub(crate) fn remove(&self, name: &str) {
        self.endpoints.lock().retain(|endpoint| {
            let leaves = endpoint.name == name;
            endpoint.gone.fetch_or(leaves, Ordering::AcqRel);
            !leaves
        });
    }

    /// Returns a member by name.
    pub(crate) fn by_name(&self, name: &str) -> Option<Arc<Endpoint>> {
        let endpoints = self.endpoints.lock();
        endpoints
            .iter()
            .find(|endpoint| endpoint.name == name)
            .cloned()
    }

    /// Returns the member at `index` modulo the number of members.
    pub(crate) fn by_index(&self, index: usize) -> Arc<Endpoint> {
        let endpoints = self.endpoints.lock();
        endpoints[index % endpoints.len()].clone()
    }

    /// Records that a witness has received a revision.
    pub(crate) fn witness(&self, revision: i64) {
        self.last_witnessed.fetch_max(revision, Ordering::AcqRel);
    }

    /// The highest revision that a witness has received. Compactions stay below it, so that one
    /// witness receives every revision.
    pub(crate) fn last_witnessed(&self) -> i64 {
        self.last_witnessed.load(Ordering::Acquire)
    }
}
