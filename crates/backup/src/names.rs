//! The file names of backups. They sort in the order of the backups' data.
//!
//! A name has the time of its backup, as in `catena-20270131T120000Z.tar.gz`. After a wrong clock, that
//! time can be before the time of an older backup. The backup then begins a new *series*, whose names
//! sort after all earlier ones: `catena-s000001-20270131T120000Z.tar.gz`.

use catena_collector::alerts::time;
use chrono::NaiveDateTime;

const START: &str = "catena-";
const END: &str = ".tar.gz";
const INCOMPLETE_END: &str = "-incomplete.tar.gz";

/// A name is moved this far into the future, before it begins a new series.
const SKEW_MS_MAX: i64 = 60_000;

/// The name of a backup that follows no other.
pub(crate) fn file_name(created_ms: i64, is_complete: bool) -> String {
    format_name(0, created_ms, is_complete)
}

/// The name of a backup that is newer than all of `known`.
pub(crate) fn next_name<'a>(
    known: impl IntoIterator<Item = &'a String>,
    created_ms: i64,
    is_complete: bool,
) -> String {
    match known.into_iter().filter_map(|name| parse(name)).max() {
        None => file_name(created_ms, is_complete),
        Some((series, newest_ms)) if newest_ms - created_ms < SKEW_MS_MAX => {
            format_name(series, created_ms.max(newest_ms + 1000), is_complete)
        }
        Some((series, _)) => format_name(series.saturating_add(1), created_ms, is_complete),
    }
}

pub(crate) fn is_complete(name: &str) -> bool {
    !name.ends_with(INCOMPLETE_END)
}

/// Whether [`next_name`] can return this text.
pub(crate) fn is_backup(name: &str) -> bool {
    parse(name).is_some()
}

/// The time in a name; 0 for another text.
pub(crate) fn time_ms(name: &str) -> i64 {
    parse(name).map_or(0, |(_series, time_ms)| time_ms)
}

fn format_name(series: u32, time_ms: i64, is_complete: bool) -> String {
    let time = time(time_ms).replace(['-', ':'], "");
    let end = if is_complete { END } else { INCOMPLETE_END };
    match series {
        0 => format!("{START}{time}{end}"),
        _ => format!("{START}s{series:06}-{time}{end}"),
    }
}

/// The series and the time.
fn parse(name: &str) -> Option<(u32, i64)> {
    let end = if is_complete(name) {
        END
    } else {
        INCOMPLETE_END
    };
    let middle = name.strip_prefix(START)?.strip_suffix(end)?;
    let (series, time) = middle.split_once('-').unwrap_or(("s0", middle));

    let series = series.strip_prefix('s')?.parse().ok()?;
    let is_plain = time.len() == "20270131T120000Z".len() && !time.contains(' ');
    let time = NaiveDateTime::parse_from_str(time, "%Y%m%dT%H%M%SZ")
        .ok()
        .filter(|_| is_plain)?;
    Some((series, time.and_utc().timestamp_millis()))
}
