//! The report as Markdown.

use super::{
    Finding, Results, plot,
    ratio::{self, Metric, Row, Spread},
};
use crate::{benchmark::Measurement, load::Op, system::System};

/// Formats the whole report.
pub(crate) fn markdown(results: &Results) -> String {
    let mut out = head(results);
    let rows = ratio::rows(&results.benchmarks);
    let (open, closed): (Vec<Row>, Vec<Row>) = rows
        .into_iter()
        .partition(|line| line.offered_per_sec.is_some());
    for members in [1, 3] {
        let mut rows = closed.clone();
        rows.retain(|line| line.members == members);
        if !rows.is_empty() {
            let plural = if members == 1 { "" } else { "s" };
            out += &format!("\n## Closed loop, {members} member{plural}\n");
            out += &ratios(results, &rows);
            out += &absolutes(results, &rows);
        }
    }

    if !open.is_empty() {
        out += "\n## Open loop, 1 member\n";
        out += &offered(results, &open);
    }
    if !results.scenarios.is_empty() {
        out += "\n## Scenarios\n";
        out += &scenarios(results);
    }
    out
}

fn head(results: &Results) -> String {
    let (machine, minutes) = (&results.machine, results.minutes);
    let generator = generator(&results.benchmarks);
    let against = results.against.iter().map(|system| system.title());
    let against = against.collect::<Vec<_>>().join(" and ");
    format!(
        "# The store under Catena's load generator\n\n\
         {machine} The run took {minutes:.0} minutes.\n\n\
         Ratios are Catena's result divided by the best result of {} in the same round: median (lowest–highest) of all rounds.\n\
         The load generator used {} µs of CPU time per response.\n",
        against,
        shown(generator),
    )
}

/// CPU time of the generator per response. Excludes ranges of 1000 keys, whose responses are much
/// larger, and single clients, where the generator wakes up for each response.
fn generator(benchmarks: &[Measurement]) -> Option<Spread> {
    let short = |figures: &&Measurement| figures.clients > 1 && figures.op != Op::Range;
    let benchmarks = benchmarks.iter().filter(short);
    Spread::of(benchmarks.map(|figures| figures.generator_cpu_us).collect())
}

/// A table of ratios, with one column for each metric.
fn ratios(results: &Results, rows: &[Row]) -> String {
    let titles = Metric::ALL.map(|metric| metric.title().to_owned());
    let mut out = head_of_table(&["ratio", "clients"], &titles);
    for line in rows {
        let ratio = |metric| ratio::ratio(&results.benchmarks, &results.against, *line, metric);
        let ratios: Vec<_> = Metric::ALL.into_iter().map(ratio).collect();
        if ratios.iter().any(Option::is_some) {
            let numbers = ratios.into_iter().map(shown);
            out += &row(&row_head(line), numbers);
        }
    }
    out
}

/// A table of median values, with one column for each system.
fn absolutes(results: &Results, rows: &[Row]) -> String {
    let systems = systems(results);
    let titles: Vec<_> = systems
        .iter()
        .map(|system| system.title().to_owned())
        .collect();
    let legend = "responses/s · p50 / p99 / p99.9 ms · server CPU µs · RSS MiB";
    let mut out = head_of_table(&[legend, "clients"], &titles);
    for line in rows {
        let medians = |system: &System| absolute(&results.benchmarks, *system, *line);
        out += &row(&row_head(line), systems.iter().map(medians));
    }
    out
}

fn absolute(benchmarks: &[Measurement], system: System, line: Row) -> String {
    let [rate, p50, p99, p999, cpu, rss] = Metric::ALL
        .map(|metric| ratio::spread(benchmarks, system, line, metric).map(|spread| spread.median));
    let (Some(rate), Some(p50), Some(p99), Some(p999)) = (rate, p50, p99, p999) else {
        return String::new();
    };
    format!(
        "{rate:.0} · {:.2} / {:.2} / {:.2} · {:.1} · {:.0}",
        p50 / 1e3,
        p99 / 1e3,
        p999 / 1e3,
        cpu.unwrap_or_default(),
        rss.unwrap_or_default() / f64::from(1 << 20),
    )
}

/// A table of latencies by offered load.
fn offered(results: &Results, rows: &[Row]) -> String {
    let mut titles = vec!["of etcd's throughput".to_owned(), "offered/s".to_owned()];
    titles.extend(["p50 ratio", "p99 ratio", "CPU ratio"].map(str::to_owned));
    let systems = systems(results);
    titles.extend(systems.iter().map(|system| system.title().to_owned()));

    let mut out = head_of_table(&["p50 / p99 ms"], &titles);
    for line in rows {
        let ratio = |metric| {
            let ratio = ratio::ratio(&results.benchmarks, &results.against, *line, metric);
            shown(ratio)
        };
        let millis = |system: &System| {
            let of = |metric| ratio::spread(&results.benchmarks, *system, *line, metric);
            let both = of(Metric::P50).zip(of(Metric::P99));
            both.map_or_else(String::new, |(p50, p99)| {
                format!("{:.2} / {:.2}", p50.median / 1e3, p99.median / 1e3)
            })
        };

        let rate = line.offered_per_sec.unwrap_or_default();
        // Rates are rounded to hundreds, and shares are multiples of 5 %.
        let share = ratio::best_throughput(&results.benchmarks, line.op)
            .map(|best| format!("{} %", (rate / best * 20.0).round() * 5.0));
        let load = [share.unwrap_or_default(), format!("{rate:.0}")];
        let ratios = [Metric::P50, Metric::P99, Metric::Cpu].map(ratio);
        let numbers = load.into_iter().chain(ratios);
        let title = [line.op.title().to_owned()];
        out += &row(&title, numbers.chain(systems.iter().map(millis)));
    }

    for op in plot::ops(&results.benchmarks) {
        out += &format!("\n![{}]({})\n", op.title(), plot::file_name(op));
    }
    out
}

/// A table of scenario results.
fn scenarios(results: &Results) -> String {
    let systems = systems(results);
    let mut titles = vec!["ratio".to_owned()];
    titles.extend(systems.iter().map(|system| system.title().to_owned()));

    let mut out = head_of_table(&["result", "unit"], &titles);
    let mut done: Vec<&str> = Vec::new();
    for finding in &results.scenarios {
        if done.contains(&finding.what.as_str()) {
            continue;
        }
        done.push(&finding.what);

        let rounds = |system: &System| values(&results.scenarios, *system, &finding.what);
        let others: Vec<_> = results.against.iter().map(rounds).collect();
        let ratios = rounds(&System::Catena)
            .into_iter()
            .enumerate()
            .filter_map(|(round, own)| {
                let of_round = others
                    .iter()
                    .filter_map(|values| values.get(round).copied());
                Some(own / of_round.reduce(f64::min)?)
            });
        let ratio = shown(Spread::of(ratios.collect()));

        let value = |system| {
            let spread = Spread::of(rounds(system));
            spread.map_or_else(String::new, |spread| format!("{:.1}", spread.median))
        };
        let numbers = [ratio].into_iter().chain(systems.iter().map(value));
        out += &row(&[finding.what.clone(), finding.unit.clone()], numbers);
    }
    out
}

/// A result of one system, by round.
fn values(findings: &[Finding], system: System, what: &str) -> Vec<f64> {
    let found = findings
        .iter()
        .filter(|finding| finding.system == system && finding.what == what);
    found.map(|finding| finding.value).collect()
}

/// The measured systems: Catena, those it is compared with, and the baseline if it was measured.
fn systems(results: &Results) -> Vec<System> {
    let mut systems = vec![System::Catena];
    systems.extend(&results.against);
    if results
        .benchmarks
        .iter()
        .any(|figures| figures.system == System::Baseline)
    {
        systems.push(System::Baseline);
    }
    systems
}

/// The text of a cell, which is empty without a result.
pub(crate) fn shown(spread: Option<Spread>) -> String {
    spread.map_or_else(String::new, |spread| spread.to_string())
}

fn row_head(line: &Row) -> [String; 2] {
    [line.op.title().to_owned(), line.clients.to_string()]
}

/// The header of a table with columns of text followed by columns of numbers.
fn head_of_table(texts: &[&str], numbers: &[String]) -> String {
    let texts: Vec<_> = texts.iter().map(|text| (*text).to_owned()).collect();
    let rules = vec!["---".to_owned(); texts.len()];
    let right = vec!["--:".to_owned(); numbers.len()];
    let head = row(&texts, numbers.iter().cloned());
    format!("\n{head}{}", row(&rules, right))
}

fn row(texts: &[String], numbers: impl IntoIterator<Item = String>) -> String {
    let cells: Vec<_> = texts.iter().cloned().chain(numbers).collect();
    format!("| {} |\n", cells.join(" | "))
}
