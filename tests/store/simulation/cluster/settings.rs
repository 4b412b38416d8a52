//! Random settings of a run. Many sizes are tiny, so that rare events happen often.

use std::time::Duration;

use catena_server::ServerConfig;
use checker::workload;

use crate::sim::SimRng;

/// Configuration of the members and of the clients of a run.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The initial number of members.
    pub(crate) members: usize,
    pub(crate) heartbeat: Duration,
    pub(crate) election: Duration,
    pub(crate) pre_vote: bool,
    /// Whether the run has a loss that Raft cannot survive, so that the invariants do not hold.
    pub(crate) may_lose_writes: bool,
    /// Number of proposals after which the log is purged, and the number that is kept.
    pub(crate) log_proposals: (u64, u64),
    pub(crate) segment_bytes: u64,
    pub(crate) cache_bytes: usize,
    pub(crate) store: catena_store::Options,
    pub(crate) watch_progress_interval: Duration,
    pub(crate) clients: usize,
    /// Time limit of a client's operation.
    pub(crate) timeout: Duration,
    /// Longest pause of a client between two operations.
    pub(crate) pause_max: Duration,
    pub(crate) workload: workload::Settings,
}

impl Settings {
    /// Chooses all settings at random.
    pub(crate) fn draw(rng: &SimRng) -> Self {
        let members = *rng.pick(&[1, 3, 3, 3, 3, 5]);
        Self::of(members, rng)
    }

    /// Chooses all settings at random except the number of members.
    pub(crate) fn of(members: usize, rng: &SimRng) -> Self {
        let proposals = *rng.pick(&[5, 20, 100, 1000]);
        let keep = *rng.pick(&[1, proposals / 4, proposals / 2]);
        let millis = |of: &[u64]| Duration::from_millis(*rng.pick(of));
        Self {
            members,
            heartbeat: millis(&[50, 100, 150]),
            election: millis(&[500, 1000, 1500]),
            pre_vote: !rng.once_in(5),
            may_lose_writes: false,
            log_proposals: (proposals, keep.max(1)),
            segment_bytes: *rng.pick(&[2 << 10, 8 << 10, 32 << 10, 1 << 20]),
            cache_bytes: *rng.pick(&[0, 2 << 10, 64 << 10]),
            store: catena_store::Options {
                compaction_batch_limit: *rng.pick(&[1, 5, 1000]),
                history_bytes: *rng.pick(&[0, 1 << 10, 1 << 20]),
                watch_queue_bytes: *rng.pick(&[256, 4 << 10, 1 << 20]),
                ..catena_store::Options::default()
            },
            watch_progress_interval: millis(&[100, 500, 5000]),
            clients: 3 + rng.below(4) as usize,
            timeout: millis(&[1000, 3000, 8000]),
            pause_max: millis(&[40, 100, 200]),
            workload: workload(rng),
        }
    }

    /// The configuration of the serving part of a member.
    pub(crate) fn server(&self, name: &str) -> ServerConfig {
        let mut config = ServerConfig::new(name, "/data");
        config.advertise_client = vec![format!("http://{name}:2379")];
        config.heartbeat = self.heartbeat;
        config.election = self.election;
        config.watch_progress_interval = self.watch_progress_interval;
        config
    }
}

fn workload(rng: &SimRng) -> workload::Settings {
    workload::Settings {
        keys: *rng.pick(&[2, 8, 24]),
        compact: *rng.pick(&[1, 10, 60]),
        compact_behind: *rng.pick(&[0, 3, 50]),
        grant: *rng.pick(&[8, 20]),
        keepalive: *rng.pick(&[10, 60]),
        long_value_bytes: *rng.pick(&[0, 600, 3000]),
        ttl_max: *rng.pick(&[3, 6, 10]),
        ..workload::Settings::default()
    }
}
