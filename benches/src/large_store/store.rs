//! [`LargeStore`]: a member with its contents, and the measurements that all experiments share.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    pin::pin,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use framework::{
    Client, Cluster,
    programs::{Release, etcd_benchmark},
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::{
    process::Command,
    time::{interval, sleep},
};

use crate::{histogram::Histogram, process::Servers, system::System};

pub(super) const MIB: f64 = (1 << 20) as f64;

/// Puts start at this interval, whether or not earlier ones were answered.
const PUT_INTERVAL: Duration = Duration::from_millis(20);

/// Time for the last flush after a load.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The keys of a store. Each has 32 bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contents {
    pub(crate) keys: usize,
    pub(crate) value_bytes: usize,
}

/// A cluster that begins with one member. Dropping it deletes the data.
pub(crate) struct LargeStore {
    pub(super) cluster: Cluster,
    pub(super) contents: Contents,
}

impl LargeStore {
    pub(crate) async fn fill(system: System, contents: Contents) -> Result<Self> {
        let flags = ["--quota-backend-bytes=-1"];
        let cluster = system.start_cluster(1, system.program()?, &flags).await?;
        let store = Self { cluster, contents };
        store.put_keys(contents.keys).await?;
        Ok(store)
    }

    /// Writes the first `count` keys.
    pub(super) async fn put_keys(&self, count: usize) -> Result<()> {
        let Contents { keys, value_bytes } = self.contents;
        // More clients with large values would exceed the limit of pending writes.
        let clients = ((16 << 20) / value_bytes.max(1)).clamp(8, 128);
        let arguments = format!(
            "--conns=8 --clients={clients} put --sequential-keys --key-size=32 --key-space-size={keys} \
             --val-size={value_bytes} --total={count}"
        );
        let printed = self
            .run(Command::new(etcd_benchmark()?).args(arguments.split(' ')))
            .await?;
        ensure!(!printed.contains("Error distribution"), "{printed}");
        sleep(SETTLE_TIME).await;
        Ok(())
    }

    /// Runs etcdctl, and returns the seconds that it took.
    pub(super) async fn etcdctl(&self, arguments: &[&str]) -> Result<f64> {
        let mut etcdctl = Command::new(Release::V37.programs()?.etcdctl);
        let began = Instant::now();
        self.run(etcdctl.arg("--command-timeout=900s").args(arguments))
            .await?;
        Ok(began.elapsed().as_secs_f64())
    }

    async fn run(&self, command: &mut Command) -> Result<String> {
        let endpoint = self.cluster.members[0].endpoint();
        let output = command.args(["--endpoints", &endpoint]).output().await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{command:?}: {errors}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The space that all files of the engine take on the disk.
    pub(crate) fn disk_mib(&self) -> Result<f64> {
        let mut blocks = 0;
        for file in fs::read_dir(self.cluster.members[0].data_dir().join("member/snap"))? {
            blocks += file?.metadata()?.blocks();
        }
        Ok((blocks * 512) as f64 / MIB)
    }

    /// The anonymous memory of a member. etcd's resident size would include its mapped file.
    pub(super) fn memory_mib(&self, member: usize) -> Result<f64> {
        let pid = self.cluster.members[member]
            .pid()
            .context("the member has ended")?;
        Ok(Servers::new(vec![pid]).anonymous_bytes()? as f64 / MIB)
    }
}

/// Runs `work` beside a steady stream of puts. Also returns their p99 in milliseconds, in which a
/// failed put counts with the time until its failure.
pub(super) async fn beside_puts<T>(
    client: &Client,
    work: impl Future<Output = Result<T>>,
) -> Result<(T, f64)> {
    let put = async || {
        let began = Instant::now();
        let _may_time_out = client.put("probe", "value").await;
        began.elapsed()
    };

    let (mut work, mut ticks) = (pin!(work), interval(PUT_INTERVAL));
    let (mut puts, mut latencies) = (FuturesUnordered::new(), Histogram::default());
    let result = loop {
        tokio::select! {
            result = &mut work => break result?,
            _ = ticks.tick() => puts.push(put()),
            Some(latency) = puts.next() => latencies.record(latency),
        }
    };

    while let Some(latency) = puts.next().await {
        latencies.record(latency);
    }
    Ok((result, latencies.quantile(0.99).as_secs_f64() * 1e3))
}
