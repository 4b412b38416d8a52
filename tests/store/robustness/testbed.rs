//! A cluster under load with its disks and its network, and the record of the injected faults.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use catena_api::etcd::etcdserverpb::MoveLeaderRequest;
use checker::{
    history::{MemberInfo, Meta, ProcessEvent, Recorder},
    workload::{Settings, Workload},
};
use framework::{
    Cluster, Placement, Security, Setup, Target,
    programs::{Release, previous_store},
    wait_until,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::{
    fault_record::ProvenFault,
    load::{AnyWorkload, Endpoint, Endpoints, Load},
    machine::{self, Disk, Network},
    run::Plan,
    users,
};

/// Time limit until operations succeed after a fault that leaves a majority, on a busy machine.
const OPERATIONS_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest pause in a fault.
const SLEEP_MS_MAX: u64 = 15_000;
/// Size of the long values, which fill an almost full disk within seconds.
const LONG_VALUE_BYTES: u64 = 100_000;
/// Flags of all members. The log is short, so that snapshots and purges happen in every run.
const FLAGS: [&str; 4] = [
    "--snapshot-count=400",
    "--heartbeat-interval=100",
    "--election-timeout=1000",
    "--log-level=info",
];
/// Maximum time for which keys may outlive their lease after the last fault: many times what an
/// idle machine needs.
const LEASE_LATE_MS: u64 = 20_000;
/// Maximum delay of watch events at a healthy member: some hundred times what an idle machine
/// needs.
const WATCH_LATE_MS: u64 = 10_000;
const HEARTBEAT_MS: u64 = 100;
const ELECTION_MS: u64 = 1000;

/// What the members of a run do not share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolation {
    /// The members share the machine's disk and its loopback interface.
    None,
    /// Each member has its own disk.
    Disks,
    /// Each member has its own network namespace.
    Hosts,
}

/// A cluster under load. The fields are dropped in this order: members before the disks and the
/// network that they use.
pub(crate) struct Testbed {
    /// Clients and watchers.
    pub(crate) load: Load,
    /// The members.
    pub(crate) cluster: Cluster,
    /// The disks of the members, if each has its own.
    pub(crate) disks: Vec<Disk>,
    /// The network, if each member has its own namespace.
    pub(crate) net: Option<Network>,
    /// The source of random choices.
    pub(crate) random: StdRng,
    /// The addresses of the members for clients, and the clock of the run.
    pub(crate) endpoints: Endpoints,
    /// The history.
    pub(crate) recorder: Recorder,
    /// Faults that took effect.
    pub(crate) proven_faults: Vec<ProvenFault>,
    /// Time of the last record, if the history ends before the run.
    pub(crate) ended_ns: Option<u64>,
    /// Times at which leaders were killed, to measure failovers.
    pub(crate) leader_killed_ns: Vec<u64>,
    /// Number of the last process of each member.
    pub(crate) incarnations: BTreeMap<String, u64>,
    /// Ids of the members that joined during the run.
    pub(crate) ids: BTreeMap<String, u64>,
    /// The directory of the run, which contains disks and data.
    pub(crate) work: TempDir,
}

impl Testbed {
    /// Starts the cluster and its load.
    pub(crate) async fn start(plan: &Plan) -> Result<Self> {
        let needs_previous = plan.is_previous_release(0);
        let previous = needs_previous.then(previous_store).transpose()?;
        let (target, members, isolation, seed) =
            (plan.target, plan.members, plan.isolation(), plan.seed);
        let work = machine::work_dir()?;
        let mut disks = Vec::new();
        if isolation == Isolation::Disks {
            for index in 0..members {
                disks.push(Disk::make(&work.path().join(format!("disk{index}"))).await?);
            }
        }

        let net = match isolation {
            Isolation::Hosts => Some(Network::up().await?),
            Isolation::None | Isolation::Disks => None,
        };
        if let Some(net) = &net {
            net.enter()?;
        }

        let placements = (0..members).map(|index| Placement {
            host: net
                .as_ref()
                .map(|_| Network::address(&Network::host_of(index))),
            data_dir: Some(match disks.get(index) {
                Some(disk) => disk.mounted().join("data"),
                None => work.path().join(format!("data{index}")),
            }),
            launcher: net
                .as_ref()
                .map_or(Vec::new(), |net| net.launcher(&Network::host_of(index))),
            program: previous.clone().filter(|_| plan.is_previous_release(index)),
        });

        let mut setup = Setup::new(target, members)
            .flags(&FLAGS)
            .flags(catchup(target))
            .placements(placements.collect());
        if plan.secure {
            let hosts = setup.placements.iter().filter_map(|at| at.host.as_deref());
            setup.security = Some(Security::new(&hosts.collect::<Vec<_>>())?.into());
            setup = setup.flags(users::FLAGS);
        }

        let cluster = Cluster::prepare(setup)?;
        let mut random = StdRng::seed_from_u64(seed);
        let endpoints = Endpoints::new();
        let recorder = Recorder::new(Meta::default());
        let load = Load::new(&endpoints, &recorder, workload(random.random(), isolation));
        let mut testbed = Self {
            load,
            cluster,
            disks,
            net,
            random,
            endpoints,
            recorder,
            proven_faults: Vec::new(),
            ended_ns: None,
            leader_killed_ns: Vec::new(),
            incarnations: BTreeMap::new(),
            ids: BTreeMap::new(),
            work,
        };

        testbed.bootstrap(seed, isolation).await?;
        Ok(testbed)
    }

    async fn bootstrap(&mut self, seed: u64, isolation: Isolation) -> Result<()> {
        self.start_stopped().await?;
        let security = self.cluster.setup.security.clone();
        if let Some(security) = &security {
            users::enable_authentication(&self.cluster, security).await?;
        }

        let mut members = Vec::new();
        for member in &self.cluster.members {
            let status = wait_until("the member answers", OPERATIONS_TIMEOUT, async || {
                member.client().ok()?.status().await.ok()
            })
            .await?;
            members.push(MemberInfo {
                name: member.name.clone(),
                id: status.header.unwrap_or_default().member_id,
                endpoint: member.endpoint(),
            });
        }

        let target = self.cluster.setup.target.to_string();
        self.recorder = Recorder::new(Meta {
            run: target.clone(),
            seed: seed.to_string(),
            versions: BTreeMap::from([("target".to_owned(), target)]),
            members,
            heartbeat_ms: HEARTBEAT_MS,
            election_ms: ELECTION_MS,
            settings: BTreeMap::from([
                ("lease_late_ms".to_owned(), LEASE_LATE_MS.into()),
                ("watch_late_ms".to_owned(), WATCH_LATE_MS.into()),
            ]),
            ..Meta::default()
        });

        self.load = Load::new(
            &self.endpoints,
            &self.recorder,
            workload(self.random.random(), isolation),
        );

        for index in 0..self.cluster.members.len() {
            let endpoint = self.endpoints.add(&self.cluster.members[index])?;
            self.load.add_witness(&endpoint);
            self.record_process(index, ProcessEvent::Start, None);
            self.record_process(index, ProcessEvent::Ready, None);
        }

        self.load.start(&mut self.random, security.is_some());
        Ok(())
    }

    /// How many members there are.
    pub(crate) fn size(&self) -> usize {
        self.cluster.members.len()
    }

    /// Returns the index of the leader.
    pub(crate) async fn leader(&self) -> Result<usize> {
        self.cluster.leader().await
    }

    /// Makes this member the leader.
    pub(crate) async fn move_leader(&self, to: usize) -> Result<()> {
        wait_until("the leader moves", OPERATIONS_TIMEOUT, async || {
            let status = self.endpoint(to).ok()?.client.status().await.ok()?;
            let request = MoveLeaderRequest {
                target_id: status.header?.member_id,
            };
            let leader = self.endpoint(self.leader().await.ok()?).ok()?;
            let mut service = leader.client.maintenance();
            service.move_leader(request).await.ok().map(drop)
        })
        .await
    }

    /// Returns the index of a random follower, or 0 if there is only one member.
    pub(crate) async fn follower(&mut self) -> Result<usize> {
        let leader = self.leader().await?;
        let step = self.random.random_range(1..self.size().max(2));
        Ok((leader + step) % self.size())
    }

    /// The process id of a running member.
    pub(crate) fn pid(&self, index: usize) -> Result<u32> {
        let member = &self.cluster.members[index];
        member
            .pid()
            .with_context(|| format!("{} does not run", member.name))
    }

    /// The name of a member.
    pub(crate) fn name(&self, index: usize) -> String {
        self.cluster.members[index].name.clone()
    }

    /// The address of a member for clients.
    pub(crate) fn endpoint(&self, index: usize) -> Result<Arc<Endpoint>> {
        let name = self.name(index);
        self.endpoints
            .by_name(&name)
            .with_context(|| format!("{name} has left"))
    }

    /// A random number.
    pub(crate) fn random_below(&mut self, range: std::ops::Range<u64>) -> u64 {
        self.random.random_range(range)
    }

    /// Waits while the load continues.
    pub(crate) async fn sleep_ms(&self, millis: u64) {
        sleep(Duration::from_millis(millis.min(SLEEP_MS_MAX))).await;
    }

    /// Waits until clients have completed this many further operations.
    pub(crate) async fn wait_for_operations(&self, answers: u64) -> Result<()> {
        let wanted = self.load.done() + answers;
        wait_until("clients are answered", OPERATIONS_TIMEOUT, async || {
            (self.load.done() >= wanted).then_some(())
        })
        .await
    }
}

/// A flag that keeps few log entries for members that are away. etcd has it since 3.6.
fn catchup(target: Target) -> &'static [&'static str] {
    match target {
        Target::Etcd(Release::V35 | Release::V34) => &[],
        Target::Etcd(Release::V37) | Target::Catena | Target::InProcess => {
            &["--snapshot-catchup-entries=200"]
        }
    }
}

fn workload(seed: u64, isolation: Isolation) -> AnyWorkload {
    let mut random = StdRng::seed_from_u64(seed);
    let chance = move |bound: u64| random.random_range(0..bound);
    let mut settings = Settings::default();
    if isolation == Isolation::Disks {
        settings.long_value_bytes = LONG_VALUE_BYTES;
    }
    Workload::new(Box::new(chance), settings)
}
