//! Selects the storage engine of each member.

use std::path::Path;

use anyhow::{Result, bail};
use catena_member_cli::snapshot::stored_engine;

use super::spec::MemberSpec;

const DEFAULT: &str = "redb";

/// Gives each member the flag for its engine. A member keeps the engine of its data, and a member
/// without data takes that of the others.
pub(super) fn select(
    members: &mut [MemberSpec],
    requested: Option<&str>,
    data_dir: &Path,
) -> Result<()> {
    let stored = Vec::from_iter(members.iter().filter_map(engine_of));
    if let Some(requested) = requested
        && let Some(other) = stored.iter().find(|engine| **engine != requested)
    {
        bail!(
            "the data in {} was created with the storage engine {other}: leave out \
             --storage-engine to use this data, or choose another --data-dir for a new cluster on \
             {requested}",
            data_dir.display()
        );
    }

    let for_new_data = stored.first().copied().or(requested).unwrap_or(DEFAULT);
    for member in members {
        let engine = engine_of(member).unwrap_or(for_new_data);
        member.flags.push(format!("--storage-engine={engine}"));
    }
    Ok(())
}

/// A member with unreadable files reports them itself, and must not keep the others from starting.
fn engine_of(member: &MemberSpec) -> Option<&'static str> {
    Some(stored_engine(&member.data_dir).ok()??.name())
}
