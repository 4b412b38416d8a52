//! `etcdctl del`.

use std::{ffi::OsString, time::Duration};

use catena_client::{Kv, pb::DeleteRangeRequest};

use super::Selection;
use crate::{failure::Failure, globals::GlobalFlags, go_text::quote};

/// How long a user can interrupt the deletion of a range that may be a mistake.
const RANGE_DELAY: Duration = Duration::from_secs(2);

/// Arguments of `del`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DelCommand {
    /// A key. With RANGE_END, all keys from KEY up to RANGE_END, which is not included
    #[arg(value_name = "KEY [RANGE_END]")]
    keys: Vec<OsString>,

    /// Delete all keys that begin with the given one
    #[arg(long)]
    prefix: bool,

    /// Also print the deleted keys and values
    #[arg(long)]
    prev_kv: bool,

    /// Delete all keys from the given one on
    #[arg(long)]
    from_key: bool,

    /// Delete a range without the pause of 2 seconds in which it can be interrupted
    #[arg(long)]
    range: bool,
}

impl DelCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let request = self.request().await?;
        let session = globals.connect().await?;
        let response = session
            .request(async |store| store.delete_range(request.clone()).await)
            .await?;
        session.printer.print(&response)
    }

    /// The request that the arguments describe. Waits if they may be a mistake.
    pub(super) async fn request(&self) -> Result<DeleteRangeRequest, Failure> {
        let (first, second) = match &self.keys[..] {
            [key] => (key, None),
            [key, range_end] => (key, Some(range_end)),
            _ => {
                return Err(Failure::arguments(
                    "del command needs one argument as key and an optional argument as range_end",
                ));
            }
        };

        let selection = Selection::new(self.prefix, self.from_key)?;
        let (key, range_end) = selection.interval(first, second.map(OsString::as_os_str))?;
        if second.is_some() && !self.range {
            crate::print_to_stderr(format_args!(
                "Warning: Keys between {} and {} will be deleted. Please interrupt the command within next 2 seconds to cancel. \
                 You can provide `--range` flag to avoid the delay.",
                quote(&key),
                quote(&range_end),
            ));
            tokio::time::sleep(RANGE_DELAY).await;
        }

        Ok(DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.prev_kv,
        })
    }
}
