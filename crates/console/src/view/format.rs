//! Numbers and times as text.

use chrono::DateTime;
use maud::{Html, html};

/// About three significant digits.
fn number(value: f64) -> String {
    let decimals = usize::from(value < 99.95) + usize::from(value < 9.995);
    match value == 0.0 {
        true => "0".to_owned(),
        false => format!("{value:.decimals$}"),
    }
}

/// A duration.
pub fn millis(value: f64) -> String {
    match value < 1000.0 {
        true => format!("{} ms", number(value)),
        false => seconds(value / 1000.0),
    }
}

pub(crate) fn micros(value: i64) -> String {
    millis(value as f64 / 1000.0)
}

pub(crate) fn seconds(value: f64) -> String {
    let units = [(86_400.0, "d"), (3600.0, "h"), (60.0, "min")];
    let unit = units.into_iter().find(|(size, _)| value >= 2.0 * size);
    let (size, unit) = unit.unwrap_or((1.0, "s"));
    format!("{} {unit}", number(value / size))
}

pub(crate) fn rate(value: f64) -> String {
    format!("{}/s", number(value))
}

pub(crate) fn percent(ratio: f64) -> String {
    format!("{} %", number(ratio * 100.0))
}

pub(crate) fn bytes(value: f64) -> String {
    let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match units
        .into_iter()
        .find(|(size, _)| value >= f64::from(*size))
    {
        Some((size, unit)) => format!("{} {unit}", number(value / f64::from(size))),
        None => format!("{value:.0} B"),
    }
}

/// The script replaces the text with the browser's local time.
pub fn time(ms: i64) -> Html {
    let time = DateTime::from_timestamp_millis(ms).unwrap_or_default();
    html! { time datetime=(time.to_rfc3339()) { (time.format("%F %T UTC")) } }
}

/// A text with at most this many characters.
pub fn shorten(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
