//! The file names of backups. A name has the time of its backup, so names sort by age.

use catena_collector::alerts::time;

const START: &str = "catena-";
const END: &str = ".tar.gz";
const INCOMPLETE_END: &str = "-incomplete.tar.gz";

/// The name of a backup, such as `catena-20270131T120000Z.tar.gz`.
pub(crate) fn file_name(created_ms: i64, is_complete: bool) -> String {
    let end = if is_complete { END } else { INCOMPLETE_END };
    format!("{START}{}{end}", time(created_ms).replace(['-', ':'], ""))
}

pub(crate) fn is_complete(name: &str) -> bool {
    !name.ends_with(INCOMPLETE_END)
}

/// Whether [`file_name`] can return this text.
pub(crate) fn is_backup(name: &str) -> bool {
    let shape = |name: &str| name.replace(|char: char| char.is_ascii_digit(), "0");
    shape(name) == shape(&file_name(0, is_complete(name)))
}
