//! The results and the method, in Markdown.

use super::testbed::{Case, Figures, Layout, VALUE_BYTES};
use crate::{load::connections, machine::Machine, report::Spread};

/// The results of one case in one round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outcome {
    /// The members.
    pub(crate) layout: Layout,
    /// The case.
    pub(crate) case: Case,
    /// Catena's results.
    pub(crate) catena: Figures,
    /// etcd's results.
    pub(crate) etcd: Figures,
}

/// The whole report. `outcomes` has all cases of at least one round.
pub(crate) fn report(
    machine: &Machine,
    outcomes: &[Outcome],
    rounds: u32,
    requests: usize,
) -> String {
    let mut rows = String::new();
    for layout in Layout::ALL {
        for case in layout.cases() {
            let is_of_row = |it: &&Outcome| (it.layout, it.case) == (layout, case);
            rows += &row(&outcomes.iter().filter(is_of_row).collect::<Vec<_>>());
        }
    }
    format!(
        "# The store under etcd's `benchmark` tool

{machine}

| operation | clients | members | CPU ratio | CPU, µs | requests/s | p50, ms | p99, ms |
| --- | --: | --- | --: | --: | --: | --: | --: |
{rows}
## Method

- Two figures in a cell are Catena's and those of etcd 3.7.1. Each is the median of {rounds} rounds.
- The ratio is Catena's CPU time per request divided by etcd's in the same round: median (lowest–highest).
- Each round starts new clusters with default settings, and the system that runs first alternates.
- The tool is that of etcd 3.7.1. It sends {requests} requests, with values of {VALUE_BYTES} bytes; puts write 10,000 keys, and gets read one key.
- 64 clients share {} instances of etcd's client, and 1000 share {}. Each instance sends its requests to all members in turn.
- CPU time is the user and system time of all members. The time to connect and log in is measured by a separate run, and subtracted.
- With TLS, both client and peer ports use it, with client certificates. The password is that of a user without the role `root`, and the tokens are simple tokens.
",
        connections(64),
        connections(1000),
    )
}

fn row(rounds: &[&Outcome]) -> String {
    let spread = |figure: &dyn Fn(&Outcome) -> f64| {
        Spread::of(rounds.iter().map(|it| figure(it)).collect()).expect("there are rounds")
    };
    let both = |figure: fn(Figures) -> f64, digits: usize| {
        let catena = spread(&|it| figure(it.catena)).median;
        let etcd = spread(&|it| figure(it.etcd)).median;
        format!("{catena:.digits$} / {etcd:.digits$}")
    };

    let Outcome { layout, case, .. } = rounds[0];
    let ratio = spread(&|it| it.catena.cpu_us / it.etcd.cpu_us);
    let members = match layout {
        Layout::Plain => "3",
        Layout::Secured => "3, TLS and password",
        Layout::Single => "1",
        Layout::Sled => "1, on sled",
    };

    format!(
        "| {} | {} | {} | {ratio} | {} | {} | {} | {} |\n",
        if case.is_put {
            "put"
        } else {
            "get, linearizable"
        },
        case.clients,
        members,
        both(|it| it.cpu_us, 0),
        both(|it| it.per_sec, 0),
        both(|it| it.p50_ms, 1),
        both(|it| it.p99_ms, 1),
    )
}
