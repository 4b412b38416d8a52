//! The results and the method, in Markdown.

use super::{Cost, Outcome, clients::CONCURRENCY};
use crate::report::Spread;

/// The section about all kinds of work.
pub(crate) fn section(outcomes: &[Outcome]) -> String {
    let rows: String = outcomes.iter().map(row).collect();
    format!(
        "## Other work

| work | size | CPU per exchange, µs | in nginx | CPU ratio | KiB per open exchange | in nginx | memory ratio |
| --- | --- | --: | --: | --: | --: | --: | --: |
{rows}
- Each round starts a new Catena and a new nginx, and warms them up. `catena-benches` plays the upstream, and {CONCURRENCY} clients at a time.
- Catena has a `url:` route and default settings. nginx compresses at level 1, and passes bodies on without temporary files, as Catena does.
- A returning client opens a connection, offers the TLS session of its last visit, and makes one request. Both proxies keep their
  defaults for sessions.
- An exchange of a stream is its opening, up to the first event. A stalled upload has sent 500 kB of 900 kB.
"
    )
}

fn row(outcome: &Outcome) -> String {
    let Outcome { work, size, .. } = *outcome;
    let size = match work.is_transfer() {
        true => format!("{} kB", size / 1000),
        false => format!("{size} clients"),
    };

    let cpu = (!work.is_stalled()).then(|| cells(outcome, |cost| cost.cpu_us));
    let memory = (work.stays_open()).then(|| cells(outcome, |cost| cost.memory_kib));
    let [cpu, memory] = [cpu, memory].map(|cells| cells.unwrap_or_else(|| " |  | ".to_owned()));
    format!("| {} | {size} | {cpu} | {memory} |\n", work.title())
}

/// The medians of Catena and of nginx, and their ratio within each round.
fn cells(outcome: &Outcome, figure: fn(Cost) -> f64) -> String {
    let spread = |of_round: fn([f64; 2]) -> f64| {
        let rounds = outcome.rounds.iter().map(|it| of_round(it.map(figure)));
        Spread::of(rounds.collect()).expect("there are rounds")
    };
    format!(
        "{:.0} | {:.0} | {}",
        spread(|[own, _]| own).median,
        spread(|[_, peer]| peer).median,
        spread(|[own, peer]| own / peer)
    )
}
