//! The method and the results, in Markdown.

use super::{
    Case, Plan, Proxy,
    load::CONNECTIONS,
    measure::{IDLE_CONNECTIONS, Outcome, Round},
};
use crate::report::{Spread, shown};

/// The section that describes the measurements.
pub(crate) fn method(plan: Plan) -> String {
    let Plan { rounds, seconds } = plan;
    format!(
        "## Method

- wrk, or h2load for HTTP/2 and gRPC, keeps one request in flight on each of {CONNECTIONS} connections. A failed request ends the run.
- Each of {rounds} rounds loads the proxies of a case one after another, for {seconds} s each. The tables show medians.
- A ratio is Catena's CPU time divided by that of a peer in the same round: median (lowest–highest).
- CPU time is the user and system time of all processes of the proxy.
- Each measurement opens its connections. With TLS, the handshakes add to the CPU time and to the p99.
- The HTTP upstream is one nginx with two addresses, and the gRPC upstream is one service in Go. Neither uses TLS.
- Catena has a `service:` route to registered instances, and its default settings: trace ids, metrics, the sampled request log, and
  protection of upstreams. Its token is signed with the key of `catena ctl auth init`.
- Only \"Catena with traces\" uses a collector, with the default sampling. The collector shares the cores, so its work counts in the
  throughput, but not in the CPU time.
- The peers use all cores, keep their upstream connections, add forwarding headers, and write no request log. All but Traefik add a
  request id. nginx gets the same token, but neither checks it nor limits the rate. grpc-gateway has its default options.
- Memory is the growth of a new proxy's anonymous resident memory with {IDLE_CONNECTIONS} connections, each idle after one response. It excludes
  the kernel's memory, and tables that a proxy fills at its start.
- Allocations include reallocations. They are counted in a separate gateway with a counting allocator, under the same load.
"
    )
}

/// The section with the results.
pub(crate) fn tables(outcomes: &[Outcome]) -> String {
    let results: String = outcomes.iter().map(|it| result_row(outcomes, it)).collect();
    let traces = traces(outcomes).unwrap_or_default();
    format!(
        "## Results

| case | proxy | CPU per request, µs | Catena's ratio | requests/s | p99, ms | KiB per idle connection | allocations per request |
| --- | --- | --: | --: | --: | --: | --: | --: |
{results}{traces}"
    )
}

/// The cost of traces, if it was measured.
fn traces(outcomes: &[Outcome]) -> Option<String> {
    let ratio = compare(outcomes, Case::Small, Proxy::Traced, |plain, traced| {
        traced.load.requests_per_sec / plain.load.requests_per_sec
    })?;
    Some(format!(
        "\n| case | throughput with traces ÷ without |\n| --- | --: |\n| {} | {ratio} |\n",
        Case::Small.title()
    ))
}

fn result_row(outcomes: &[Outcome], outcome: &Outcome) -> String {
    let median = |figure: fn(&Round) -> f64| {
        let spread = Spread::of(outcome.rounds.iter().map(figure).collect());
        spread.expect("there are rounds").median
    };

    let ratio = ratio(outcomes, outcome.case, outcome.proxy);
    let ratio = ratio.filter(|_| outcome.proxy != Proxy::Catena);
    let allocations = outcome.allocations.map(|count| format!("{count:.1}"));
    format!(
        "| {} | {} | {:.1} | {} | {:.0} | {:.2} | {:.1} | {} |\n",
        outcome.case.title(),
        outcome.proxy.title(),
        median(|round| round.cpu_us),
        shown(ratio),
        median(|round| round.load.requests_per_sec),
        median(|round| round.load.p99_ms),
        outcome.idle_connection_bytes / 1024.0,
        allocations.unwrap_or_default()
    )
}

/// Catena's CPU time per request divided by that of a peer, if both were measured.
fn ratio(outcomes: &[Outcome], case: Case, peer: Proxy) -> Option<Spread> {
    compare(outcomes, case, peer, |own, peer| own.cpu_us / peer.cpu_us)
}

/// Compares each round of Catena with the same round of a peer.
fn compare(
    outcomes: &[Outcome],
    case: Case,
    peer: Proxy,
    ratio: fn(&Round, &Round) -> f64,
) -> Option<Spread> {
    let rounds = |proxy| {
        let mut of_case = outcomes.iter().filter(|outcome| outcome.case == case);
        Some(&of_case.find(|outcome| outcome.proxy == proxy)?.rounds)
    };
    let pairs = rounds(Proxy::Catena)?.iter().zip(rounds(peer)?);
    Spread::of(pairs.map(|(own, peer)| ratio(own, peer)).collect())
}
