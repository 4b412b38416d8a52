//! [`Plot`]: a chart of values over time, as SVG.
//!
//! Horizontal positions are percentages, so a plot fills any width without stretching its text. A
//! value holds for a period, so lines have steps.

use std::ops::Range;

use chrono::DateTime;
use maud::{Html, html};

use super::{time, time_range};
use crate::language::t;

/// The height of the area for the lines, in pixels.
const HEIGHT: f64 = 104.0;

/// The distances between the ticks of the time axis, in seconds, and the most intervals.
const TICK_SECONDS: [i64; 14] = [
    1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 10_800, 21_600,
];
const TICKS_MAX: i64 = 8;

/// The labels of the time axis that have room on a phone.
const NARROW_LABELS_MAX: usize = 3;

pub(crate) struct Plot<'a> {
    pub(crate) id: &'a str,
    pub(crate) title: &'a str,
    pub(crate) format: fn(f64) -> String,
    /// The lowest top of the axis. Below it, `format` would round the values of the ticks.
    pub(crate) top_min: f64,
    /// In milliseconds since 1970; not empty.
    pub(crate) range: Range<i64>,
    pub(crate) columns: Vec<Column>,
    pub(crate) lines: Vec<Line>,
    pub(crate) marks: &'a [Mark],
}

/// A period, and the link to its traces.
pub(crate) struct Column {
    pub(crate) period: Range<i64>,
    pub(crate) link: String,
}

pub(crate) struct Line {
    pub(crate) name: &'static str,
    /// The class that gives it its colour.
    pub(crate) class: &'static str,
    /// One for each column. `None` leaves a gap.
    pub(crate) values: Vec<Option<f64>>,
}

/// A change at some time. A plot shows its number in the list, from 1 on.
pub(crate) struct Mark {
    pub(crate) at_ms: i64,
    pub(crate) text: String,
    pub(crate) link: String,
}

impl Plot<'_> {
    pub(crate) fn draw(&self) -> Html {
        let peak = self.peak();
        let ticks = value_ticks(peak.map_or(0.0, |(_, value)| value).max(self.top_min));
        let top = ticks.last().copied().unwrap_or(1.0);
        let y = |value: f64| format!("{:.1}", HEIGHT * (1.0 - value / top));
        html! {
            section.card.chart id=(self.id) {
                div.row {
                    h2 { (self.title) }
                    span.row.grow { @for line in &self.lines { span class={ "legend " (line.class) } { (line.name) } } }
                    @if let Some((column, value)) = peak {
                        span.muted { (t("Peak: ", "峰值：")) ((self.format)(value)) ", " (time(column.period.start)) }
                        a href=(column.link) { (t("Traces of the peak", "峰值的链路")) }
                    }
                }
                // The peak and the tables have the same content for screen readers.
                svg.plot height=(HEIGHT) aria-hidden="true" {
                    @for &tick in &ticks {
                        line.grid x2="100%" y1=(y(tick)) y2=(y(tick)) {}
                        text x="-8" y=(y(tick)) dy="4" text-anchor="end" { (without_zeros(&(self.format)(tick))) }
                    }
                    (self.time_axis())
                    svg viewBox={ "0 0 100 " (HEIGHT) } preserveAspectRatio="none" {
                        @for line in self.lines.iter().rev() { path class=(line.class) d=(self.path(line, y)) {} }
                    }
                    @for (number, mark) in (1..).zip(self.marks) {
                        svg.mark x=(self.percent(mark.at_ms)) {
                            line y2=(HEIGHT) {}
                            circle cy="-9" r="8" { title { (mark.text) } }
                            text y="-5" text-anchor="middle" { (number) }
                        }
                    }
                    @for (at, column) in self.columns.iter().enumerate() { (self.column(at, column)) }
                }
            }
        }
    }

    /// The highest value above 0.
    fn peak(&self) -> Option<(&Column, f64)> {
        let values = self
            .lines
            .iter()
            .flat_map(|line| self.columns.iter().zip(&line.values));
        let values =
            values.filter_map(|(column, value)| Some((column, value.filter(|it| *it > 0.0)?)));
        values.max_by(|a, b| a.1.total_cmp(&b.1))
    }

    /// From 0 to 100.
    fn x(&self, ms: i64) -> f64 {
        let Range { start, end } = self.range;
        100.0 * (ms.clamp(start, end) - start) as f64 / (end - start) as f64
    }

    fn percent(&self, ms: i64) -> String {
        format!("{:.2}%", self.x(ms))
    }

    fn path(&self, line: &Line, y: impl Fn(f64) -> String) -> String {
        let (mut path, mut last_ms) = (String::new(), None);
        for (Column { period, .. }, value) in self.columns.iter().zip(&line.values) {
            let Some(value) = value.map(&y) else {
                continue;
            };
            path += &match last_ms.replace(period.end) == Some(period.start) {
                true => format!("V{value}"),
                false => format!("M{:.2} {value}", self.x(period.start)),
            };
            path += &format!("H{:.2}", self.x(period.end));
        }
        path
    }

    fn time_axis(&self) -> Html {
        let Range { start, end } = self.range;
        let mut steps = TICK_SECONDS.into_iter().map(|seconds| seconds * 1000);
        let step = steps
            .find(|step| (end - start) <= step * TICKS_MAX)
            .unwrap_or(end - start);
        let ticks = (start.div_euclid(step) + 1..=end.div_euclid(step)).map(|number| number * step);
        let ticks: Vec<i64> = ticks.collect();
        let stride = ticks.len().div_ceil(NARROW_LABELS_MAX);
        html! {
            @for (index, &ms) in ticks.iter().enumerate() {
                svg x=(self.percent(ms)) {
                    line.grid y2=(HEIGHT + 4.0) {}
                    text.minor[index % stride != 0] y=(HEIGHT + 17.0) text-anchor="middle" { (clock(ms)) }
                }
            }
        }
    }

    /// The area that shows the values of a period, and leads to its traces.
    fn column(&self, at: usize, column: &Column) -> Html {
        let Range { start, end } = column.period;
        let is_right = self.x(start) < 50.0;
        html! {
            a href=(column.link) tabindex="-1" {
                rect x=(self.percent(start)) width=(format!("{:.2}%", self.x(end) - self.x(start))) height=(HEIGHT) {}
                text.values x=(self.percent(if is_right { end } else { start })) dx=(if is_right { 8 } else { -8 }) y="16"
                    text-anchor=(if is_right { "start" } else { "end" }) {
                    (clock(start)) " – " (clock(end))
                    @for line in &self.lines {
                        @if let Some(Some(value)) = line.values.get(at) { " · " (line.name) " " ((self.format)(*value)) }
                    }
                }
            }
        }
    }
}

/// The script replaces the text with the browser's local time.
fn clock(ms: i64) -> Html {
    let time = DateTime::from_timestamp_millis(ms).unwrap_or_default();
    html! { tspan data-clock=(time_range::text(ms)) { (time.format("%T")) } }
}

/// Turns `1.50 s` into `1.5 s`, and `20.0/s` into `20/s`.
fn without_zeros(text: &str) -> String {
    let (number, unit) = text.split_at(text.find([' ', '/']).unwrap_or(text.len()));
    number
        .parse()
        .map_or_else(|_| text.to_owned(), |number: f64| format!("{number}{unit}"))
}

/// Up to five round values, from 0 to `highest` or above.
fn value_ticks(highest: f64) -> Vec<f64> {
    let unit = 10_f64.powf((highest / 4.0).log10().floor());
    let mut steps = [1.0, 2.0, 2.5, 5.0].into_iter().map(|factor| factor * unit);
    let count = |step: f64| (highest / step - 1e-9).ceil() as u32;
    let step = steps.find(|step| count(*step) <= 4).unwrap_or(10.0 * unit);
    Vec::from_iter((0..=count(step)).map(|number| f64::from(number) * step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axis_has_round_values_up_to_the_peak() {
        assert_eq!(value_ticks(1.0), [0.0, 0.25, 0.5, 0.75, 1.0]);
        assert_eq!(value_ticks(41.0), [0.0, 20.0, 40.0, 60.0]);
        assert_eq!(value_ticks(2100.0), [0.0, 1000.0, 2000.0, 3000.0]);
        assert_eq!(
            ["1.50 s", "20.0/s", "100 %"].map(without_zeros),
            ["1.5 s", "20/s", "100 %"]
        );
    }
}
