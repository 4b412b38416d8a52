//! Stops a machine whose key was locked out, as `catena cluster remove` and `replace` do.
//!
//! The others refuse its TLS connections, so it cannot learn of its removal in the usual way. If it
//! kept running, it would serve old data, and could form a quorum with a member that returns with an
//! old disk.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, ensure};
use catena_client::cadence;
use catena_raft::Node;
use catena_runtime::{SystemDisk, replace_file};
use catena_tls::{Summary, TlsContext};
use catena_util::task::{join_all, spawn_blocking};
use tokio::{net::TcpStream, time::timeout};

const PAUSE: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

const LOCKED_OUT: &str = "the cluster has locked out the key of this machine: if the machine was \
    removed or replaced, disable its unit; after `catena cluster rekey`, copy its new folder here";

pub(super) struct LockOut {
    tls: TlsContext,
    /// Holds `key` once a member has refused it.
    record: PathBuf,
    key: String,
}

impl LockOut {
    /// Fails if an earlier run has found this key locked out.
    pub(super) fn open(data_dir: &Path, own: &Summary, tls: &TlsContext) -> Result<Self> {
        let record = data_dir.join("member/locked-out");
        let key = format!("{:x?}", own.key_id);
        let is_recorded = fs::read_to_string(&record).is_ok_and(|recorded| recorded == key);
        ensure!(!is_recorded, "{}: {LOCKED_OUT}", record.display());
        Ok(Self {
            tls: tls.clone(),
            record,
            key,
        })
    }

    /// Asks the other members at the start, and whenever there is no leader.
    pub(super) async fn watch(self, node: Node) {
        while !self.is_refused(&node).await {
            cadence::pause(PAUSE).await;
            if node
                .leadership()
                .wait_for(|known| known.leader.is_none())
                .await
                .is_err()
            {
                return;
            }
        }

        let write = move || replace_file(&SystemDisk, &self.record, self.key.as_bytes());
        if let Ok(Err(error)) = spawn_blocking(write).await {
            tracing::warn!(%error, "cannot record the lock-out");
        }
        node.stop_with_advice(LOCKED_OUT.to_owned());
    }

    async fn is_refused(&self, node: &Node) -> bool {
        let members = node.reader().members();
        let mut probes = Vec::new();
        for member in members
            .present
            .values()
            .filter(|member| member.id != node.member_id())
        {
            probes.extend(
                member
                    .peer_urls
                    .iter()
                    .map(|url| timeout(PROBE_TIMEOUT, self.probe(url))),
            );
        }
        join_all(probes).await.contains(&Ok(Some(true)))
    }

    async fn probe(&self, url: &str) -> Option<bool> {
        let address = url.strip_prefix("https://")?;
        let (host, _port) = address.rsplit_once(':')?;
        let socket = TcpStream::connect(address).await.ok()?;
        Some(self.tls.is_revoked_by(host, Box::new(socket)).await)
    }
}
