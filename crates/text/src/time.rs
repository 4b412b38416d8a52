//! Times and rates.

use std::time::Duration;

use crate::{ValueError, quantity::split_number, trim, unsigned, value::split_sign};

const TIME: ValueError = ValueError::Form("a duration with its unit, such as 5s");
const RATE: ValueError = ValueError::Form("a rate such as 100/s");

/// The names of each unit, and its nanoseconds.
const UNITS: [(&[&str], f64); 8] = [
    (&["ns"], 1.0),
    (&["us", "µs", "μs"], 1e3),
    (&["ms", "msec", "millisecond", "milliseconds"], 1e6),
    (&["s", "sec", "secs", "second", "seconds"], 1e9),
    (&["m", "min", "mins", "minute", "minutes"], 6e10),
    (&["h", "hr", "hrs", "hour", "hours"], 3.6e12),
    (&["d", "day", "days"], 8.64e13),
    (&["w", "week", "weeks"], 6.048e14),
];

/// Parses a time with units, such as `5s`, `1h30m`, `7 days` or `-1.5ms`, into nanoseconds. Only `0`
/// needs no unit. A day has 24 hours. Letter case is ignored, but `M` is refused: it can mean months.
pub fn nanoseconds(text: &str) -> Result<i64, ValueError> {
    let (is_negative, mut rest) = split_sign(trim(text));
    if rest == "0" {
        return Ok(0);
    }

    let mut total = 0.0_f64;
    loop {
        let (number, unit, more) = split_time(rest).ok_or(TIME)?;
        total += number * unit;
        rest = more;
        if rest.is_empty() {
            break;
        }
    }

    // Rounded, because 2.01 times 1e9 is slightly less than 2,010,000,000.
    let total = total.round();
    match total < i64::MAX as f64 {
        true if is_negative => Ok(-(total as i64)),
        true => Ok(total as i64),
        false => Err(ValueError::Range),
    }
}

/// Splits off the first number and its unit. For `1h30m` it returns 1, the number of nanoseconds in
/// an hour, and `30m`.
fn split_time(text: &str) -> Option<(f64, f64, &str)> {
    let (number, rest) = split_number(text)?;
    let end = rest.find(|c: char| !c.is_alphabetic());
    let (name, rest) = rest.split_at(end.unwrap_or(rest.len()));
    let is_named = |names: &[&str]| names.iter().any(|it| it.eq_ignore_ascii_case(name));
    let (_, unit) = UNITS.iter().find(|(names, _)| is_named(names))?;
    (name != "M").then(|| (number, *unit, rest.trim_start()))
}

/// Parses a time that cannot be negative; otherwise like [`nanoseconds`].
pub fn duration(text: &str) -> Result<Duration, ValueError> {
    let nanoseconds = u64::try_from(nanoseconds(text)?).map_err(|_| ValueError::Range)?;
    Ok(Duration::from_nanos(nanoseconds))
}

/// Parses a count and a period above 0, such as `100/s`, `3/min` or `1000/24h`.
pub fn rate(text: &str) -> Result<(u64, Duration), ValueError> {
    let (count, period) = text.split_once('/').ok_or(RATE)?;
    // `s` stands for `1s`.
    let period = match trim(period).starts_with(char::is_alphabetic) {
        true => duration(&format!("1{}", trim(period))),
        false => duration(period),
    };
    let period = period.ok().filter(|period| !period.is_zero());
    unsigned(count).ok().zip(period).ok_or(RATE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates() {
        for (text, count, seconds) in [("3/min", 3, 60), ("5 / 2s", 5, 2), ("9/day", 9, 86_400)] {
            assert_eq!(rate(text), Ok((count, Duration::from_secs(seconds))));
        }
        for text in ["3", "3/", "/s", "3/0s", "3/month", "-3/s"] {
            assert_eq!(rate(text), Err(RATE), "{text}");
        }
    }

    #[test]
    fn times() {
        for (text, value) in [
            ("0", Ok(0)),
            ("1h30m", Ok(5_400_000_000_000)),
            (" 1.5s\r\n", Ok(1_500_000_000)),
            (".5s", Ok(500_000_000)),
            ("2.01s", Ok(2_010_000_000)),
            ("0.29h", Ok(1_044_000_000_000)),
            ("-5m", Ok(-300_000_000_000)),
            ("10ms", Ok(10_000_000)),
            ("3us", Ok(3000)),
            ("3µs", Ok(3000)),
            ("7d", Ok(604_800_000_000_000)),
            ("1 Week", Ok(604_800_000_000_000)),
            ("10min", Ok(600_000_000_000)),
            ("250 ms", Ok(250_000_000)),
            ("1 hour 30 minutes", Ok(5_400_000_000_000)),
            ("5S", Ok(5_000_000_000)),
            ("1M", Err(TIME)),
            ("1 0s", Err(TIME)),
            ("5", Err(TIME)),
            ("s", Err(TIME)),
            ("1x", Err(TIME)),
            ("1.2.3s", Err(TIME)),
            ("5s6", Err(TIME)),
            ("", Err(TIME)),
            ("-", Err(TIME)),
            ("9999999h", Err(ValueError::Range)),
        ] {
            assert_eq!(nanoseconds(text), value, "{text:?}");
        }
        assert_eq!(duration("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("-5s"), Err(ValueError::Range));
    }

    #[test]
    fn errors_show_the_expected_form() {
        let error = duration("5").unwrap_err().to_string();
        assert_eq!(error, "expected a duration with its unit, such as 5s");
    }
}
