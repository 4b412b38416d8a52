//! Plots of latency against offered load, as SVG.

use std::collections::BTreeMap;

use super::{
    ratio::{self, Metric},
    svg::{colour, document, rectangle, text},
};
use crate::{benchmark::Measurement, load::Op, system::System};

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 420.0;
const LEFT: f64 = 70.0;
const RIGHT: f64 = 150.0;
const TOP: f64 = 40.0;
const BOTTOM: f64 = 50.0;

/// The operations that were measured in an open loop.
pub(super) fn ops(benchmarks: &[Measurement]) -> Vec<Op> {
    let open = benchmarks
        .iter()
        .filter(|figures| figures.offered_per_sec.is_some());
    let mut ops: Vec<_> = open.map(|figures| figures.op).collect();
    ops.sort();
    ops.dedup();
    ops
}

/// The file name of an operation's plot.
pub(super) fn file_name(op: Op) -> String {
    format!("{}.svg", op.title().replace(", ", "-").replace(' ', "-"))
}

/// One plot for each operation.
pub(super) fn plots(benchmarks: &[Measurement]) -> Vec<(Op, String)> {
    ops(benchmarks)
        .into_iter()
        .map(|op| (op, plot(benchmarks, op)))
        .collect()
}

/// The points of a system: offered load, and the medians of p50 and p99 in milliseconds.
type Points = Vec<(f64, f64, f64)>;

fn points(benchmarks: &[Measurement], op: Op) -> BTreeMap<System, Points> {
    let mut found: BTreeMap<System, Points> = BTreeMap::new();
    for line in ratio::rows(benchmarks) {
        let Some(offered) = line.offered_per_sec.filter(|_| line.op == op) else {
            continue;
        };

        for figures in benchmarks
            .iter()
            .filter(|figures| ratio::Row::of(figures) == line)
        {
            let system = figures.system;
            let of = |metric| ratio::spread(benchmarks, system, line, metric);
            let points = found.entry(system).or_default();
            let known = points.iter().any(|(load, ..)| *load == offered);
            if let (false, Some(p50), Some(p99)) = (known, of(Metric::P50), of(Metric::P99)) {
                points.push((offered, p50.median / 1e3, p99.median / 1e3));
            }
        }
    }

    for points in found.values_mut() {
        points.sort_by(|a, b| a.0.total_cmp(&b.0));
    }
    found
}

/// The scales of the axes. The latency axis is logarithmic and covers whole decades.
struct Axes {
    offered_max: f64,
    decade_min: f64,
    decade_max: f64,
}

impl Axes {
    fn of(points: &BTreeMap<System, Points>) -> Self {
        let all = || points.values().flatten();
        let least = all().map(|point| point.1).fold(f64::INFINITY, f64::min);
        let most = all().map(|point| point.2).fold(0.0, f64::max);
        Self {
            offered_max: all().map(|point| point.0).fold(1.0, f64::max),
            decade_min: least.max(1e-3).log10().floor(),
            decade_max: most.max(1e-2).log10().ceil(),
        }
    }

    fn x(&self, offered: f64) -> f64 {
        LEFT + offered / self.offered_max * (WIDTH - LEFT - RIGHT)
    }

    fn y(&self, millis: f64) -> f64 {
        let decades = (self.decade_max - self.decade_min).max(1.0);
        let share = (millis.log10() - self.decade_min) / decades;
        HEIGHT - BOTTOM - share * (HEIGHT - TOP - BOTTOM)
    }
}

fn plot(benchmarks: &[Measurement], op: Op) -> String {
    let points = points(benchmarks, op);
    let axes = Axes::of(&points);

    let title = format!("{}: latency against offered load, 1 member", op.title());
    let mut svg = text(LEFT, TOP - 18.0, "start", &title);
    svg += &grid(&axes);

    for (index, (system, points)) in points.iter().enumerate() {
        let colour = colour(*system);
        let p50 = points.iter().map(|(offered, p50, _)| (*offered, *p50));
        let p99 = points.iter().map(|(offered, _, p99)| (*offered, *p99));
        svg += &line(&axes, p50, colour, "4 3");
        svg += &line(&axes, p99, colour, "none");
        let y = TOP + 10.0 + 18.0 * index as f64;
        let x = WIDTH - RIGHT + 15.0;
        svg += &rectangle(x, y - 6.0, 14.0, 4.0, colour);
        svg += &text(x + 20.0, y, "start", system.title());
    }

    let below = HEIGHT - 12.0;
    svg += &text(
        LEFT,
        below,
        "start",
        "offered load in thousand requests per second; p99 solid, p50 dashed",
    );
    document(WIDTH, HEIGHT, &svg)
}

fn grid(axes: &Axes) -> String {
    let mut svg = String::new();
    let (right, bottom) = (WIDTH - RIGHT, HEIGHT - BOTTOM);
    let rule = |x1: f64, y1: f64, x2: f64, y2: f64| {
        format!(
            "<line x1=\"{x1:.1}\" y1=\"{y1:.1}\" x2=\"{x2:.1}\" y2=\"{y2:.1}\" stroke=\"#ddd\"/>\n"
        )
    };

    let mut decade = axes.decade_min;
    while decade <= axes.decade_max {
        let y = axes.y(10f64.powf(decade));
        svg += &rule(LEFT, y, right, y);
        svg += &text(
            LEFT - 6.0,
            y + 4.0,
            "end",
            &format!("{} ms", 10f64.powf(decade)),
        );
        decade += 1.0;
    }

    for step in 0..=5 {
        let offered = axes.offered_max * f64::from(step) / 5.0;
        let x = axes.x(offered);
        svg += &rule(x, TOP, x, bottom);
        svg += &text(x, bottom + 16.0, "middle", &format!("{:.0}", offered / 1e3));
    }
    svg
}

fn line(
    axes: &Axes,
    points: impl Iterator<Item = (f64, f64)>,
    colour: &str,
    dashes: &str,
) -> String {
    let indexes = points.map(|(offered, ms)| format!("{:.1},{:.1}", axes.x(offered), axes.y(ms)));
    format!(
        "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" stroke-dasharray=\"{dashes}\"/>\n",
        indexes.collect::<Vec<_>>().join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::figures;

    #[test]
    fn plot_has_two_lines_for_each_system_in_an_open_loop() {
        let mut benchmarks = Vec::new();
        for system in [System::Catena, System::Etcd37] {
            for offered in [1000.0, 2000.0, 1000.0] {
                let mut figures = figures(system, offered, 5.0);
                figures.offered_per_sec = Some(offered);
                benchmarks.push(figures);
            }
        }
        let plots = plots(&benchmarks);
        let [(Op::Put, svg)] = &plots[..] else {
            panic!("not one plot of puts: {plots:?}");
        };
        assert_eq!(svg.matches("<polyline").count(), 4, "{svg}");
        assert!(!svg.contains("NaN"), "{svg}");
    }
}
