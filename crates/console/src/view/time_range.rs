//! The fields `since` and `until`, which all searches and the charts share.

use catena_collector::parse_time;
use catena_middleware::Result;
use chrono::{DateTime, SecondsFormat};
use maud::{Html, html};

use crate::{errors::invalid, language::t, params::Params};

/// The time in a field, in milliseconds since 1970. `None` if the field is empty.
pub(crate) fn read(params: &Params, name: &str, now_ms: i64) -> Result<Option<i64>> {
    let text = Some(params.text(name)).filter(|text| !text.is_empty());
    let time = text.map(|text| parse_time(&text, now_ms)).transpose();
    let chinese = "应为距今的时长（如 15m），或带时区的日期和时间（如 2026-01-31T08:00:00Z）";
    time.map_err(|english| invalid(format!("{name}: {}", t(english, chinese))))
}

/// A time as the value of a field.
pub(crate) fn text(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::AutoSi, true)
}

/// The script shows and reads dates in the browser's zone.
pub(crate) fn fields(since: &str, until: &str) -> Html {
    let fields = [
        (
            t("From", "起始时间"),
            "since",
            since,
            t("15m, or 08:00", "15m 或 08:00"),
        ),
        (t("Until", "截止时间"), "until", until, t("now", "现在")),
    ];
    html! {
        @for (label, name, value, example) in fields {
            label.moment { (label) input name=(name) value=(value) placeholder=(example) autocomplete="off" data-moment; }
        }
    }
}
