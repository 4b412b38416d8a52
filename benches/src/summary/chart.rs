//! The README's chart: for each cost, a bar of Catena beside one of etcd, which has the length 1.

use anyhow::Result;
use serde::Deserialize;

use super::figure::Figure;
use crate::{report::svg, system::System};

const WIDTH: f64 = 720.0;
/// The room for the names, and for the figure after the longest bar.
const LEFT: f64 = 280.0;
const RIGHT: f64 = 120.0;
/// The room for the legend.
const TOP: f64 = 48.0;
const ROW_HEIGHT: f64 = 38.0;
const BAR_HEIGHT: f64 = 13.0;

/// A ratio of Catena's cost to that of etcd 3.7.1.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Bar {
    name: String,
    report: String,
    cell: String,
}

pub(super) fn svg(bars: &[Bar]) -> Result<String> {
    let figures = bars.iter().map(|bar| Figure::read(&bar.report, &bar.cell));
    let figures: Vec<_> = figures.collect::<Result<_>>()?;
    let highest = figures
        .iter()
        .map(|figure| figure.spread.high)
        .fold(1.0, f64::max);
    let scale = (WIDTH - LEFT - RIGHT) / highest;

    let mut body = legend();
    let mut y = TOP;
    for (bar, figure) in bars.iter().zip(&figures) {
        body += &row(&bar.name, figure, y, scale);
        y += ROW_HEIGHT;
    }
    Ok(svg::document(WIDTH, y, &body))
}

fn legend() -> String {
    let mut legend = svg::text(LEFT - 10.0, 26.0, "end", "Less is better");
    for (x, system) in [(LEFT, System::Catena), (LEFT + 85.0, System::Etcd37)] {
        legend += &svg::rectangle(x, 15.0, BAR_HEIGHT, BAR_HEIGHT, svg::colour(system));
        legend += &svg::text(x + 18.0, 26.0, "start", system.title());
    }
    legend += &svg::rectangle(LEFT + 190.0, 21.0, 20.0, 2.0, "black");
    legend + &svg::text(LEFT + 215.0, 26.0, "start", "range of the rounds")
}

/// Draws two bars from `y` down. `scale` is the length of etcd's.
fn row(name: &str, figure: &Figure, y: f64, scale: f64) -> String {
    let bar = |y, length, system| svg::rectangle(LEFT, y, length, BAR_HEIGHT, svg::colour(system));
    let low = LEFT + scale * figure.spread.low;
    let high = LEFT + scale * figure.spread.high;
    [
        svg::text(LEFT - 10.0, y + BAR_HEIGHT + 4.0, "end", name),
        bar(y, scale * figure.spread.median, System::Catena),
        bar(y + BAR_HEIGHT + 1.0, scale, System::Etcd37),
        svg::rectangle(low, y + BAR_HEIGHT / 2.0 - 1.0, high - low, 2.0, "black"),
        svg::text(
            high + 6.0,
            y + BAR_HEIGHT - 3.0,
            "start",
            &figure.to_string(),
        ),
    ]
    .concat()
}
