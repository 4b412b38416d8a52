//! `etcdctl compaction`.

use catena_client::{Kv, pb::CompactionRequest};

use crate::{failure::Failure, globals::GlobalFlags, go_text::parse_int, output::print_bytes};

/// Arguments of `compaction`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CompactionCommand {
    /// The revision before which the history is deleted
    #[arg(value_name = "REVISION")]
    revision: Vec<String>,

    /// Wait until the history is physically removed
    #[arg(long)]
    physical: bool,
}

impl CompactionCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let [revision] = &self.revision[..] else {
            return Err(Failure::arguments("compaction command needs 1 argument"));
        };
        let request = CompactionRequest {
            revision: parse_int(revision, 10).map_err(Failure::error)?,
            physical: self.physical,
        };
        let session = globals.connect().await?;
        session
            .request(async |store| store.compact(request).await)
            .await?;
        print_bytes(format!("compacted revision {}\n", request.revision).as_bytes())
    }
}
