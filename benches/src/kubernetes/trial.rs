//! [`Trial`]: a run with a number of nodes on one system.

use std::time::Duration;

use anyhow::Result;
use catena_api::etcd::etcdserverpb as pb;
use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    api_server::{Api, ApiServer},
    device::Device,
    node::{Node, ROUND},
};
use crate::{process::Servers, rounds::Contender};

/// The rounds of each node in the steady phase.
pub(super) const ROUNDS: u32 = 3;

/// The nodes that join at the same time.
const JOINS_MAX: usize = 8;

/// Each phase includes this time at its end, in which the members write what they have applied.
pub(super) const SETTLE_TIME: Duration = Duration::from_millis(1500);

const MEMORY_INTERVAL: Duration = Duration::from_millis(100);

/// The names of the phases, in their order.
pub(super) const PHASES: [&str; 4] = [
    "the nodes join",
    "steady load",
    "the server restarts",
    "compaction",
];

/// What a phase has cost all members together.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    pub(super) cpu: Duration,
    pub(super) peak_anonymous_bytes: u64,
    pub(super) written_bytes: u64,
}

/// The cost of each of the [`PHASES`].
#[derive(Debug)]
pub(crate) struct Trial(pub(super) [Cost; PHASES.len()]);

impl Trial {
    /// Runs all phases on a new cluster. Fails if a request fails.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(contender: &Contender, node_count: usize) -> Result<Self> {
        let program = contender.program.clone();
        let cluster = contender.system.start_cluster(3, program, &[]).await?;
        let pids = cluster.members.iter().filter_map(|member| member.pid());
        let meter = Meter {
            members: Servers::new(pids.collect()),
            device: Device::of(&cluster.members[0].data_dir())?,
        };
        let endpoints = cluster.endpoints();
        let server = ApiServer::start(&endpoints).await?;
        eprintln!("  {} … {}", contender.system.title(), meter.members);

        let joins = stream::iter(0..node_count).map(|number| Node::join(&server.api, number));
        let (mut nodes, join): (Vec<_>, _) = meter
            .measure(joins.buffered(JOINS_MAX).try_collect())
            .await?;
        let ((), steady) = meter.measure(run_rounds(&server.api, &mut nodes)).await?;

        drop(server);
        let (_server, restart) = meter.measure(ApiServer::start(&endpoints)).await?;

        let client = cluster.client(0)?;
        let request = pb::CompactionRequest {
            revision: client.revision().await?,
            physical: true,
        };
        let ((), compaction) = meter
            .measure(async {
                client.kv().compact(request).await?;
                Ok(())
            })
            .await?;
        Ok(Self([join, steady, restart, compaction]))
    }

    /// The cost of all phases together.
    pub(super) fn total(&self) -> Cost {
        self.0.iter().fold(Cost::default(), |sum, phase| Cost {
            cpu: sum.cpu + phase.cpu,
            peak_anonymous_bytes: sum.peak_anonymous_bytes.max(phase.peak_anonymous_bytes),
            written_bytes: sum.written_bytes + phase.written_bytes,
        })
    }
}

/// The nodes begin their rounds at even intervals.
async fn run_rounds(api: &Api, nodes: &mut [Node]) -> Result<()> {
    let start = Instant::now();
    let interval = ROUND / nodes.len() as u32;
    let run = async |(number, node): (u32, &mut Node)| {
        for round in 0..ROUNDS {
            sleep_until(start + interval * number + ROUND * round).await;
            node.run_round(api, round as usize).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..).zip(nodes).map(run)).await?;
    Ok(())
}

struct Meter {
    members: Servers,
    device: Device,
}

impl Meter {
    async fn measure<T>(&self, phase: impl Future<Output = Result<T>>) -> Result<(T, Cost)> {
        let written_before = self.device.written_bytes()?;
        let before = self.members.sample()?;

        let mut settled = std::pin::pin!(async {
            let output = phase.await;
            sleep(SETTLE_TIME).await;
            output
        });
        let mut peak_anonymous_bytes = 0;
        let output = loop {
            peak_anonymous_bytes = peak_anonymous_bytes.max(self.members.anonymous_bytes()?);
            if let Ok(output) = tokio::time::timeout(MEMORY_INTERVAL, &mut settled).await {
                break output?;
            }
        };

        let cost = Cost {
            cpu: before.until(&self.members.sample()?).servers,
            peak_anonymous_bytes,
            written_bytes: self.device.written_bytes()? - written_before,
        };
        Ok((output, cost))
    }
}
