//! [`Period`]: a time in which a service has a higher minimum.

use std::ops::Range;

use chrono::{DateTime, Datelike, Weekday};
use serde::Deserialize;

const DAY_MS: i64 = 86_400_000;

const EXPECTED: &str = "expected `from` and `until` both as dates, such as 2027-01-31T09:00:00+08:00, \
                        or both as times of day with one UTC offset, such as 09:00+08:00";

/// A period as a document has it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    from: String,
    until: String,
    #[serde(default)]
    days: Vec<String>,
    min: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Period {
    /// In milliseconds since 1970. A daily period is given by its occurrence on the first day.
    times: Range<i64>,
    daily: Option<Daily>,
    pub(crate) min: u32,
}

#[derive(Clone, Debug)]
struct Daily {
    /// The local days on which the period begins; empty for all.
    days: Vec<Weekday>,
    offset_ms: i64,
}

impl Period {
    pub(crate) fn new(entry: &Entry) -> Result<Self, String> {
        let date = |text: &String| DateTime::parse_from_rfc3339(text).ok();
        let time = |text: &String| {
            let text = format!("1970-01-01 {}", text.replace(['Z', 'z'], "+00:00"));
            DateTime::parse_from_str(&text, "%F %H:%M%:z").ok()
        };
        let day = |name: &String| {
            name.parse()
                .map_err(|_| format!("{name:?} is not a day, such as mon"))
        };
        let days: Vec<Weekday> = entry.days.iter().map(day).collect::<Result<_, _>>()?;
        let ends = [&entry.from, &entry.until];
        let (from, until, daily) = match (ends.map(date), ends.map(time)) {
            ([Some(_), Some(_)], _) if !days.is_empty() => {
                return Err("`days` needs times of day, not dates".to_owned());
            }
            ([Some(from), Some(until)], _) => (from, until, None),
            (_, [Some(from), Some(until)]) if from.offset() == until.offset() => {
                let offset_ms = i64::from(from.offset().local_minus_utc()) * 1000;
                (from, until, Some(Daily { days, offset_ms }))
            }
            _ => return Err(EXPECTED.to_owned()),
        };
        let mut times = from.timestamp_millis()..until.timestamp_millis();
        if times.is_empty() {
            daily.as_ref().ok_or("`until` must be after `from`")?;
            times.end += DAY_MS;
        }
        let min = entry.min;
        Ok(Self { times, daily, min })
    }

    pub(crate) fn contains(&self, now_ms: i64) -> bool {
        let Some(daily) = &self.daily else {
            return self.times.contains(&now_ms);
        };
        let since_start = (now_ms - self.times.start).rem_euclid(DAY_MS);
        let local_start = DateTime::from_timestamp_millis(now_ms - since_start + daily.offset_ms);
        let is_its_day = local_start.is_some_and(|start| daily.days.contains(&start.weekday()));
        self.times.contains(&(self.times.start + since_start))
            && (daily.days.is_empty() || is_its_day)
    }
}
