//! The storage engine of a member that is not running, and `etcdutl defrag`.

use std::{
    path::Path,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use catena_runtime::Runtime;
use catena_store::{
    Fatal,
    backend::{self, Backend, Engine},
};
use tracing::info;

/// The folder of the engine in a data directory.
const ENGINE_DIR: &str = "member/snap";

/// The pause before the next attempt to lock the engine.
const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// The engine with which a data directory was created; `None` if it has no data.
pub fn stored_engine(data_dir: &Path) -> Result<Option<Engine>> {
    let disk = Runtime::system().disk;
    Ok(Engine::of_directory(
        disk.as_ref(),
        &data_dir.join(ENGINE_DIR),
    )?)
}

/// Opens the engine in a data directory. If another process uses it, waits up to `timeout`; zero
/// means no limit.
pub(crate) fn open_engine(data_dir: &Path, timeout: Duration) -> Result<Arc<dyn Backend>> {
    let disk = Runtime::system().disk;
    let dir = data_dir.join(ENGINE_DIR);
    let Some(engine) = stored_engine(data_dir)? else {
        bail!(
            "{} is not the data directory of a Catena member",
            data_dir.display()
        );
    };

    let start = Instant::now();
    loop {
        match backend::open(engine, &disk, &dir) {
            Err(Fatal::Locked { .. }) if timeout.is_zero() || start.elapsed() < timeout => {
                thread::sleep(LOCK_PAUSE);
            }
            Err(locked @ Fatal::Locked { .. }) => {
                bail!("{locked}: stop the member, or use etcdctl while it runs")
            }
            opened => return Ok(opened?),
        }
    }
}

/// Returns the unused space of a data directory to the file system.
pub(super) fn defragment(data_dir: &Path, timeout: Duration) -> Result<()> {
    let path = data_dir.display();
    let failed = || format!("Failed to defragment etcd data[{path}]");
    let engine = open_engine(data_dir, timeout).with_context(failed)?;
    let (start, before) = (Instant::now(), engine.sizes().physical);
    info!(%path, current_db_size_bytes = before, "defragmenting");
    engine.defragment().with_context(failed)?;
    info!(
        %path,
        current_db_size_bytes = engine.sizes().physical,
        took = ?start.elapsed(),
        "finished defragmenting directory"
    );
    Ok(())
}
