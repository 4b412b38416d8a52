//! `etcdctl defrag`.

use std::time::Instant;

use catena_api::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use catena_client::{Remote, Result, Retry, pb::DefragmentRequest};

use super::endpoints;
use crate::{
    failure::{Failure, error_text},
    globals::GlobalFlags,
    go_text::duration,
    output::print_bytes,
};

/// Arguments of `defrag`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DefragCommand {
    /// Use the endpoints of all members
    #[arg(long)]
    cluster: bool,
}

impl DefragCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let mut failed = false;
        for endpoint in endpoints(self.cluster, globals).await? {
            let session = globals.connect_to(std::slice::from_ref(&endpoint)).await?;
            let start = Instant::now();
            let result = session.try_request(defragment).await;
            let took = duration(start.elapsed());
            match result {
                Ok(()) => print_bytes(
                    format!("Finished defragmenting etcd member[{endpoint}]. took {took}\n")
                        .as_bytes(),
                )?,
                Err(error) => {
                    failed = true;
                    let error = error_text(&error);
                    crate::print_to_stderr(format_args!(
                        "Failed to defragment etcd member[{endpoint}]. took {took}. ({error})"
                    ));
                }
            }
        }

        if failed {
            return Err(Failure::error(""));
        }
        Ok(())
    }
}

pub(crate) async fn defragment(store: &Remote) -> Result<()> {
    store
        .call(
            Retry::IfUnsent,
            DefragmentRequest {},
            |channel, request| async move {
                MaintenanceClient::new(channel).defragment(request).await
            },
        )
        .await?;
    Ok(())
}
