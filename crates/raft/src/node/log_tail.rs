//! The tail of the log after a restart: the entries that are not known to be committed.
//!
//! The commit position reaches the disk only with a later write. So before a crash, the member may have applied
//! these entries, and answered their clients.

use catena_store::{AuthChange, Request};
use catena_wal::Wal;

use super::Shared;
use crate::{
    proposals::batch,
    runtime::{blocking, timeout},
    wire::decode_entry,
};

/// Bytes of entries that are read at a time.
const READ_BYTES_MAX: usize = 1 << 20;

/// See [`Node::wait_for_log_tail`](super::Node::wait_for_log_tail).
pub(super) async fn wait(shared: &Shared) {
    let applier = &shared.applier;
    let (_, Some(last)) = applier.wal.bounds() else {
        return;
    };
    let applied = || applier.reader.wait_applied(last);
    let clock = shared.runtime.clock.as_ref();
    let waited = timeout(clock, shared.settings.election, applied()).await;
    if waited.is_some() {
        return;
    }

    let first = applier.reader.applied().map_or(0, |entry| entry.index + 1);
    let wal = applier.wal.clone();
    let is_harmless = move || keeps_access(&wal, first, last) == Some(true);
    if applier.single_member.is_single()
        || !blocking(&shared.runtime, "read log tail", is_harmless).await
    {
        applied().await;
    }
}

/// Whether these entries leave users, roles and permissions as they are; `None` if they cannot be read.
fn keeps_access(wal: &Wal, mut next: u64, last: u64) -> Option<bool> {
    while next <= last {
        let entries = wal.read(next, last + 1, READ_BYTES_MAX).ok()?;
        next = entries.last()?.0 + 1;
        for (index, data) in entries {
            let commands = decode_entry(index, data).ok()?.payload.commands;
            if commands.is_empty() {
                continue;
            }
            let (_, commands) = batch::decode(&commands).ok()?;
            if commands
                .iter()
                .any(|command| changes_access(&command.request))
            {
                return Some(false);
            }
        }
    }
    Some(true)
}

fn changes_access(request: &Request) -> bool {
    matches!(request, Request::Auth(change) if !matches!(change, AuthChange::IssueToken { .. }))
}
