//! One case on all its proxies.

use std::{
    io,
    net::{SocketAddr, TcpStream},
    path::Path,
};

use anyhow::{Context, Result};

use super::{
    Case, Proxy, Testbed,
    client::Target,
    daemon::Daemon,
    load::{self, Summary},
    testbed::free_address,
};

/// The idle connections whose memory is measured.
pub(super) const IDLE_CONNECTIONS: usize = 1000;

/// The connections that are opened before those, so that each thread has initialised its state.
const FIRST_CONNECTIONS: usize = 64;

/// The number and duration of the rounds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) rounds: u32,
    /// The duration of the load on one proxy in one round.
    pub(crate) seconds: u32,
}

impl Plan {
    /// The duration of a warm-up, and of the load whose allocations are counted.
    fn short_seconds(self) -> u32 {
        self.seconds.div_ceil(2)
    }
}

/// The results of one proxy in one case.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    pub(super) case: Case,
    pub(super) proxy: Proxy,
    pub(super) rounds: Vec<Round>,
    pub(super) idle_connection_bytes: f64,
    /// The allocations per request, which are counted only for Catena.
    pub(super) allocations: Option<f64>,
}

/// The results of one proxy in one round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// The CPU time of the proxy per request, in microseconds.
    pub(super) cpu_us: f64,
    pub(super) load: Summary,
}

/// Starts the proxies, and measures them one after another in each round.
pub(crate) fn measure(
    testbed: &Testbed<'_>,
    case: Case,
    proxies: &[Proxy],
    plan: Plan,
) -> Result<Vec<Outcome>> {
    let mut running = Vec::new();
    for &proxy in proxies {
        running.push(prepare(testbed, case, proxy, plan).context(proxy.title())?);
    }

    for number in 1..=plan.rounds {
        for (daemon, target, outcome) in &mut running {
            let title = outcome.proxy.title();
            let round = measure_round(daemon, target, plan.seconds)
                .with_context(|| format!("{title}, whose log ends with:\n{}", daemon.log_tail()))?;
            println!(
                "  round {number}: {title:12} {:6.1} µs {:7.0} requests/s",
                round.cpu_us, round.load.requests_per_sec
            );
            outcome.rounds.push(round);
        }
        // Each round has another order, so that no proxy always follows the same one.
        running.reverse();
    }

    let mut outcomes: Vec<_> = running.into_iter().map(|(.., outcome)| outcome).collect();
    outcomes.sort_by_key(|outcome| outcome.proxy);
    if proxies.contains(&Proxy::Traced) {
        testbed.check_traces()?;
    }
    if let Some(program) = &testbed.programs.counting_catena
        && let Some(catena) = outcomes.iter_mut().find(|it| it.proxy == Proxy::Catena)
    {
        catena.allocations =
            Some(allocations(testbed, program, case, plan).context("counting-catena")?);
    }
    Ok(outcomes)
}

/// Starts a proxy, measures its idle connections, and warms it up.
fn prepare(
    testbed: &Testbed<'_>,
    case: Case,
    proxy: Proxy,
    plan: Plan,
) -> Result<(Daemon, Target, Outcome)> {
    let (daemon, target) = testbed.start_proxy(proxy, case)?;
    // After a load, the proxy would have free memory to put the connections in.
    let idle_connection_bytes = idle_connection_bytes(&daemon, &target)?;

    load::run(&target, plan.short_seconds())?;
    println!(
        "{}: {} is {}",
        case.title(),
        proxy.title(),
        daemon.servers()
    );

    let outcome = Outcome {
        case,
        proxy,
        rounds: Vec::new(),
        idle_connection_bytes,
        allocations: None,
    };
    Ok((daemon, target, outcome))
}

fn idle_connection_bytes(daemon: &Daemon, target: &Target) -> Result<f64> {
    let _first = target.connect(FIRST_CONNECTIONS)?;
    let servers = daemon.servers();
    let before = servers.anonymous_bytes()?;
    let _idle = target.connect(IDLE_CONNECTIONS)?;
    let added = servers.anonymous_bytes()?.saturating_sub(before);
    Ok(added as f64 / IDLE_CONNECTIONS as f64)
}

fn measure_round(daemon: &Daemon, target: &Target, seconds: u32) -> Result<Round> {
    let servers = daemon.servers();
    let before = servers.sample()?;
    let load = load::run(target, seconds)?;
    let used = before.until(&servers.sample()?);
    Ok(Round {
        cpu_us: used.servers.as_secs_f64() * 1e6 / load.requests as f64,
        load,
    })
}

/// The allocations of the whole gateway under load, per request.
fn allocations(testbed: &Testbed<'_>, program: &Path, case: Case, plan: Plan) -> Result<f64> {
    let counter = free_address();
    let (_daemon, target) = testbed.start_counting(program, counter, case)?;
    load::run(&target, plan.short_seconds())?;
    let before = read_counter(counter)?;
    let load = load::run(&target, plan.short_seconds())?;
    Ok((read_counter(counter)? - before) as f64 / load.requests as f64)
}

fn read_counter(address: SocketAddr) -> Result<u64> {
    let text = io::read_to_string(TcpStream::connect(address)?)?;
    text.parse().context("the counter has sent no number")
}
