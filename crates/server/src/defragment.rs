//! Defragmentation, by request and at start. The log messages and their fields are those of etcd.

use catena_store::{
    Fatal,
    backend::{Engine, Sizes},
};

use crate::server::Server;

/// sled's files take up to this many times the size of their data, even after a defragmentation.
pub(crate) const SLED_OVERHEAD: u64 = 4;

/// A defragmentation leaves room for the writes during its copy: a tenth of the copy, up to this size.
const RESERVE_BYTES_MAX: u64 = 256 << 20;

impl Server {
    /// Returns the unused space of the storage engine to the file system. Requests are served
    /// meanwhile.
    pub(crate) async fn defragment(&self) -> Result<(), Fatal> {
        self.check_space_for_copy().await?;
        let _measured = self.metrics.defragment();
        let (clock, path) = (
            &self.runtime.clock,
            self.config.data_dir.join("member/snap"),
        );
        let (began, before) = (clock.now(), self.reader.sizes());
        tracing::info!(
            path = %path.display(),
            current_db_size_bytes = before.physical,
            current_db_size_in_use_bytes = before.in_use,
            "defragmenting"
        );
        self.node.defragment().await?;

        let after = self.reader.sizes();
        let difference =
            |size: fn(&Sizes) -> u64| size(&after).cast_signed() - size(&before).cast_signed();
        tracing::info!(
            path = %path.display(),
            current_db_size_bytes_diff = difference(|sizes| sizes.physical),
            current_db_size_bytes = after.physical,
            current_db_size_in_use_bytes_diff = difference(|sizes| sizes.in_use),
            current_db_size_in_use_bytes = after.in_use,
            took = ?clock.now().saturating_sub(began),
            "finished defragmenting directory"
        );
        Ok(())
    }

    /// Fails unless the disk has room for a copy of the data. A full disk would stop the member.
    async fn check_space_for_copy(&self) -> Result<(), Fatal> {
        let dir = self
            .runtime
            .disk
            .real_path(&self.config.data_dir.join("member/snap"));
        let Some(disk) = dir.and_then(|dir| rustix::fs::statvfs(dir).ok()) else {
            return Ok(());
        };

        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        if free < self.space_for_copy() {
            // A compaction that still runs makes the copy smaller.
            self.reader.compaction_done(self.reader.compacted()).await;
        }

        let needed = self.space_for_copy();
        if free >= needed {
            return Ok(());
        }

        Err(Fatal::Engine(format!(
            "a defragmentation needs {} MiB of free disk space, but {} has {} MiB",
            needed.div_ceil(1 << 20),
            self.config.data_dir.display(),
            free >> 20
        )))
    }

    fn space_for_copy(&self) -> u64 {
        let data = self.reader.sizes().in_use;
        let copy = match self.config.engine {
            Engine::Sled => data * SLED_OVERHEAD,
            Engine::Redb | Engine::Memory => data + data / 20,
        };
        copy + (copy / 10).min(RESERVE_BYTES_MAX)
    }

    /// Defragments if at least `threshold` bytes are unused.
    pub(crate) async fn defragment_above(&self, threshold: u64) {
        let sizes = self.reader.sizes();
        if sizes.physical.saturating_sub(sizes.in_use) < threshold {
            tracing::info!(
                current_db_size_bytes = sizes.physical,
                current_db_size_in_use_bytes = sizes.in_use,
                bootstrap_defrag_threshold_bytes = threshold,
                "Skipping defragmentation"
            );
            return;
        }
        if let Err(error) = self.defragment().await {
            tracing::warn!(%error, "failed to defragment");
        }
    }
}
