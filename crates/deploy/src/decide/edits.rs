//! Compares a generated file with the file on disk.

use ring::digest::{SHA256, digest};

pub(crate) fn checksum(text: &str) -> String {
    catena_util::hex(digest(&SHA256, text.as_bytes()).as_ref())
}

/// Whether writing `new` would undo a change by hand. `recorded` is the checksum of the text that
/// was generated last.
pub(crate) fn is_edited(old: &str, new: &str, recorded: Option<&str>) -> bool {
    old != new && recorded != Some(&checksum(old))
}

/// Whether a running machine needs the new file.
pub(crate) fn must_be_copied(old: Option<&str>, new: &str) -> bool {
    old.is_none_or(|old| lasting_lines(old).ne(lasting_lines(new)))
}

/// A member ignores the settings of the initial cluster once it has data.
fn lasting_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter(|line| !line.starts_with("initial-cluster"))
}
