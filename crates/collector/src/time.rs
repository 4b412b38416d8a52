//! Times that users type.

use catena_data::millis;
use catena_text::{PointInTime, point_in_time};

/// Parses a [`point_in_time`] into milliseconds since 1970. An age counts back from `now_ms`.
pub fn parse_time(text: &str, now_ms: i64) -> Result<i64, &'static str> {
    match point_in_time(text) {
        Ok(PointInTime::Ago(age)) => Ok(now_ms.saturating_sub(millis(age))),
        Ok(PointInTime::UnixMicros(micros)) => Ok(micros.div_euclid(1000)),
        Err(_) => Err("expected a time before now, such as 15m, a date, or 2026-01-31T08:00:00Z"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_converted_to_milliseconds() {
        for (text, expected) in [
            ("1m", Some(40_000)),
            ("0", Some(100_000)),
            ("1970-01-01T00:00:01.5Z", Some(1500)),
            ("1970-01-01 08:00:02+08:00", Some(2000)),
            ("1970-01-01T00:00:01", Some(1000)),
            ("15", None),
            ("-1m", None),
        ] {
            assert_eq!(parse_time(text, 100_000).ok(), expected, "{text}");
        }
    }
}
