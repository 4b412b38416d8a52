//! Clusters of members.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use tempfile::TempDir;
use tonic::Code;

use super::{Member, Placement, Security, Target};
use crate::{Client, message, wait_until};

/// Time limit of an election on loopback, on a busy machine.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);

/// Configuration of a cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The implementation to run.
    pub target: Target,
    /// The number of members.
    pub members: usize,
    /// Flags of every member, besides name, URLs, data directory and bootstrap.
    pub flags: Vec<String>,
    /// Placement of the first members. The others run on loopback.
    pub placements: Vec<Placement>,
    /// The certificates, if the members use TLS.
    pub security: Option<Arc<Security>>,
}

impl Setup {
    /// A cluster on loopback without further flags.
    pub fn new(target: Target, members: usize) -> Self {
        Self {
            target,
            members,
            flags: Vec::new(),
            placements: Vec::new(),
            security: None,
        }
    }

    /// Adds flags.
    pub fn flags(mut self, flags: &[&str]) -> Self {
        self.flags
            .extend(flags.iter().map(|flag| (*flag).to_owned()));
        self
    }

    /// Sets the placement of the first members.
    pub fn placements(mut self, placements: Vec<Placement>) -> Self {
        self.placements = placements;
        self
    }
}

/// A cluster. Dropping it kills its members and removes their data.
#[derive(Debug)]
pub struct Cluster {
    /// The members, running or not. Declared before `dir`, so that they end before their data is
    /// removed.
    pub members: Vec<Member>,
    /// The configuration.
    pub setup: Setup,
    dir: TempDir,
}

impl Cluster {
    /// Prepares the members of a new cluster without starting them.
    pub fn prepare(setup: Setup) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("catena-test-").tempdir()?;
        let members = (1..=setup.members)
            .map(|n| Member::new(&setup, &format!("infra{n}"), dir.path()))
            .collect();
        let mut cluster = Self {
            members,
            setup,
            dir,
        };
        for (member, placement) in cluster.members.iter_mut().zip(&cluster.setup.placements) {
            member.set_placement(placement.clone());
        }

        let (map, flags) = (cluster.initial_cluster(), cluster.setup.flags.clone());
        for member in &mut cluster.members {
            let mut flags = flags.clone();
            flags.extend(
                ["--initial-cluster", &map, "--initial-cluster-state", "new"].map(str::to_owned),
            );
            member.set_flags(flags);
        }
        Ok(cluster)
    }

    /// Starts a new cluster and waits until every member is ready.
    pub async fn start(setup: Setup) -> Result<Self> {
        let mut cluster = Self::prepare(setup)?;
        cluster.start_all().await?;
        Ok(cluster)
    }

    /// Starts every member that does not run, and waits until all are ready.
    pub async fn start_all(&mut self) -> Result<()> {
        for member in self
            .members
            .iter_mut()
            .filter(|member| !member.is_running())
        {
            member.start()?;
        }
        for member in &mut self.members {
            member.ready().await?;
        }
        Ok(())
    }

    /// The value of `--initial-cluster`.
    pub fn initial_cluster(&self) -> String {
        let parts = self
            .members
            .iter()
            .map(|member| format!("{}={}", member.name, member.peer_url()));
        parts.collect::<Vec<_>>().join(",")
    }

    /// Prepares one more member that joins this cluster, without starting it. The caller adds it to
    /// the cluster first.
    pub fn prepare_joining(&mut self, name: &str) -> Result<&mut Member> {
        let member = Member::new(&self.setup, name, self.dir.path());
        self.members.push(member);

        let (map, mut flags) = (self.initial_cluster(), self.setup.flags.clone());
        flags.extend(
            [
                "--initial-cluster",
                &map,
                "--initial-cluster-state",
                "existing",
            ]
            .map(str::to_owned),
        );

        let member = self.members.last_mut().context("a member was just added")?;
        member.set_flags(flags);
        Ok(member)
    }

    /// All client URLs, separated by commas.
    pub fn endpoints(&self) -> String {
        let parts = self.members.iter().map(Member::endpoint);
        parts.collect::<Vec<_>>().join(",")
    }

    /// A client of the member at `index` modulo the number of members.
    pub fn client(&self, index: usize) -> Result<Client> {
        self.members[index % self.members.len()].client()
    }

    /// Waits until all running members agree on a leader that runs, and returns its index.
    pub async fn leader(&self) -> Result<usize> {
        wait_until("a leader", LEADER_TIMEOUT, async || {
            self.agreed_leader().await
        })
        .await
    }

    /// Removes all keys and leases.
    pub async fn clear(&self) -> Result<()> {
        let client = self.client(0)?;
        for id in client.leases().await? {
            match client.revoke(id).await {
                // The lease has expired meanwhile.
                Err(status) if status.code() == Code::NotFound => {}
                revoked => drop(revoked?),
            }
        }
        client.delete_with(message::delete("\0", "\0")).await?;
        Ok(())
    }

    /// Prints the end of each member's log.
    pub fn print_logs(&self) {
        self.members.iter().for_each(Member::print_log);
    }

    async fn agreed_leader(&self) -> Option<usize> {
        let (mut ids, mut leaders) = (Vec::new(), Vec::new());
        for (index, member) in self.members.iter().enumerate() {
            if !member.is_running() {
                continue;
            }
            let status = member.client().ok()?.status().await.ok()?;
            ids.push((status.header.unwrap_or_default().member_id, index));
            leaders.push(status.leader);
        }
        let leader = *leaders.first()?;
        let agreed = leader != 0 && leaders.iter().all(|other| *other == leader);
        ids.into_iter()
            .find_map(|(id, index)| (agreed && id == leader).then_some(index))
    }

    /// Waits until all running members are at the same revision, and returns their hashes of it.
    /// Fails if these are not equal.
    pub async fn hashes(&self) -> Result<Vec<pb::HashKvResponse>> {
        let running: Vec<_> = self
            .members
            .iter()
            .filter(|member| member.is_running())
            .collect();

        // The hash also depends on the compacted revision.
        let state =
            |response: &pb::HashKvResponse| (response.hash_revision, response.compact_revision);
        let hashes = wait_until("members at one revision", LEADER_TIMEOUT, async || {
            let mut hashes = Vec::new();
            for member in &running {
                hashes.push(member.client().ok()?.hash_kv(0).await.ok()?);
            }
            let same = hashes
                .windows(2)
                .all(|pair| state(&pair[0]) == state(&pair[1]));
            same.then_some(hashes)
        })
        .await?;

        ensure!(
            hashes.windows(2).all(|pair| pair[0].hash == pair[1].hash),
            "members have different data: {hashes:?}"
        );
        Ok(hashes)
    }
}
