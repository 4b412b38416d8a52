//! [`PointInTime`]: the value of flags such as `--since`.

use std::time::Duration;

use chrono::DateTime;

use crate::{ValueError, duration, trim};

const FORM: ValueError = ValueError::Form("an age such as 2h, a date, or 2026-01-31T09:00:00Z");

/// Endings that complete a text to RFC 3339 if it lacks the zone, the seconds or the time of day.
const ENDINGS: [&str; 4] = ["", "Z", ":00Z", "T00:00:00Z"];

/// A relative or an absolute time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointInTime {
    /// This long before now.
    Ago(Duration),
    /// Microseconds since 1970; negative for earlier times.
    UnixMicros(i64),
}

/// Parses an age such as `2h`, a time of RFC 3339, or a shorter form such as `2026-01-31 09:00` or
/// `2026-01-31`. A time without a zone is in UTC.
pub fn point_in_time(text: &str) -> Result<PointInTime, ValueError> {
    let text = trim(text);
    if let Ok(age) = duration(text) {
        return Ok(PointInTime::Ago(age));
    }

    let parse = |ending| DateTime::parse_from_rfc3339(&format!("{text}{ending}")).ok();
    let time = ENDINGS.into_iter().find_map(parse).ok_or(FORM)?;
    Ok(PointInTime::UnixMicros(time.timestamp_micros()))
}

#[cfg(test)]
mod tests {
    use super::{PointInTime::*, *};

    #[test]
    fn times_are_relative_or_absolute() {
        for (text, expected) in [
            ("1m", Ok(Ago(Duration::from_secs(60)))),
            (" 1970-01-02\r\n", Ok(UnixMicros(86_400_000_000))),
            ("1970-01-01 00:01", Ok(UnixMicros(60_000_000))),
            ("1970-01-01T00:00:01.5", Ok(UnixMicros(1_500_000))),
            ("1970-01-01T07:59:59+08:00", Ok(UnixMicros(-1_000_000))),
            ("1970-02-30", Err(FORM)),
            ("-1m", Err(FORM)),
            ("15", Err(FORM)),
            ("", Err(FORM)),
        ] {
            assert_eq!(point_in_time(text), expected, "{text:?}");
        }
    }
}
