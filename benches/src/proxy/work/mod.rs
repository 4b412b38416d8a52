//! [`Work`]: what a proxy does besides plain requests, measured in Catena and in nginx.
//!
//! wrk cannot do these things, so this program plays both the [`clients`] and the [`application`].

mod application;
mod clients;
mod report;

use anyhow::{Context, Result};
use clap::ValueEnum;
use tokio::runtime::Runtime;

use self::{application::Application, clients::Clients};
use super::{Case, Proxy, Testbed};
pub(crate) use report::section;

/// The proxies that are measured.
const PROXIES: [Proxy; 2] = [Proxy::Catena, Proxy::Nginx];

/// The bytes of all bodies of one measurement of transfers.
const TRANSFERRED_BYTES: usize = 256 << 20;

/// The same for responses that the proxy compresses.
const COMPRESSED_BYTES: usize = 8 << 20;

/// The visits of all clients of one measurement of returning clients.
const VISITS: usize = 1000;

/// The share of a measurement that is done before it, so that each thread has initialised its state.
const WARM_UP_DIVISOR: usize = 10;

/// A kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Work {
    /// Clients return with a new connection, with TLS 1.2
    Tls12,
    /// The same with TLS 1.3
    Tls13,
    /// Event streams are opened, and stay open
    EventStream,
    /// The same with WebSockets
    WebSocket,
    /// The proxy compresses JSON
    Gzip,
    /// Requests with large bodies
    Upload,
    /// Responses with large bodies
    Download,
    /// Clients stop in the middle of an upload
    StalledUpload,
    /// Clients stop in the middle of a download
    StalledDownload,
}

impl Work {
    fn title(self) -> &'static str {
        match self {
            Work::Tls12 => "returning client, TLS 1.2",
            Work::Tls13 => "returning client, TLS 1.3",
            Work::EventStream => "event stream",
            Work::WebSocket => "WebSocket",
            Work::Gzip => "gzip",
            Work::Upload => "upload",
            Work::Download => "download",
            Work::StalledUpload => "stalled upload",
            Work::StalledDownload => "stalled download",
        }
    }

    /// Whether a size is the length of a body, and not a number of clients.
    fn is_transfer(self) -> bool {
        matches!(self, Work::Gzip | Work::Upload | Work::Download)
    }

    fn sizes(self) -> [usize; 2] {
        match self {
            Work::Gzip => [2_000, 64_000],
            Work::Upload | Work::Download => [100_000, 900_000],
            Work::Tls12 | Work::Tls13 | Work::EventStream | Work::WebSocket => [200, 1000],
            Work::StalledUpload | Work::StalledDownload => [100, 400],
        }
    }

    /// The number of exchanges of one measurement.
    fn exchanges(self, size: usize) -> usize {
        match self {
            Work::Tls12 | Work::Tls13 => VISITS,
            Work::Gzip => COMPRESSED_BYTES / size,
            Work::Upload | Work::Download => TRANSFERRED_BYTES / size,
            _ => size,
        }
    }

    /// Whether the exchanges are still open when the measurement ends.
    fn stays_open(self) -> bool {
        self.is_stalled() || matches!(self, Work::EventStream | Work::WebSocket)
    }

    /// Whether the CPU time is left out: it depends on how much the kernel takes before a transfer stalls.
    fn is_stalled(self) -> bool {
        matches!(self, Work::StalledUpload | Work::StalledDownload)
    }

    fn case(self) -> Case {
        match self {
            Work::Tls12 | Work::Tls13 => Case::ApplicationWithTls,
            _ => Case::Application,
        }
    }
}

/// The results of one kind of work at one size.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    work: Work,
    size: usize,
    /// For each round, the costs in the order of [`PROXIES`].
    rounds: Vec<[Cost; 2]>,
}

/// The cost of one exchange in one proxy.
#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    cpu_us: f64,
    memory_kib: f64,
}

/// Measures a kind of work at both of its sizes.
pub(crate) fn measure(testbed: &Testbed<'_>, work: Work, rounds: u32) -> Result<Vec<Outcome>> {
    let measure_round = |size, number: u32| {
        let mut costs = [Cost::default(); 2];
        // Each proxy is the first in every other round.
        for index in [number % 2, 1 - number % 2].map(|index| index as usize) {
            let title = PROXIES[index].title();
            let cost = cost(testbed, PROXIES[index], work, size).context(title)?;
            println!(
                "{}, {size}, round {number}: {title:12} {:6.1} µs {:6.1} KiB",
                work.title(),
                cost.cpu_us,
                cost.memory_kib
            );
            costs[index] = cost;
        }
        anyhow::Ok(costs)
    };

    let measure_size = |size| {
        let rounds = (1..=rounds).map(|number| measure_round(size, number));
        Ok(Outcome {
            work,
            size,
            rounds: rounds.collect::<Result<_>>().context(work.title())?,
        })
    };
    work.sizes().into_iter().map(measure_size).collect()
}

/// Each measurement has a new proxy, because a used one has free memory to put connections in.
fn cost(testbed: &Testbed<'_>, proxy: Proxy, work: Work, size: usize) -> Result<Cost> {
    let runtime = Runtime::new()?;
    let application = runtime.block_on(Application::start())?;
    let (daemon, target) = testbed.start_proxy_for(proxy, work.case(), &[application.address])?;
    let clients = Clients::new(work, size, target.address(), &testbed.certificate())?;
    let exchanges = work.exchanges(size);

    let warm_up = match work {
        // Each client needs a first visit to return from.
        Work::Tls12 | Work::Tls13 => size,
        _ => exchanges / WARM_UP_DIVISOR,
    };
    let _first = runtime.block_on(clients.run(warm_up))?;

    let servers = daemon.servers();
    let settle = || match work.is_stalled() {
        true => servers.wait_until_idle(),
        false => Ok(()),
    };
    settle()?;
    let (start, bytes_before) = (servers.sample()?, servers.anonymous_bytes()?);
    let _open = runtime.block_on(clients.run(exchanges))?;
    let used = start.until(&servers.sample()?);
    settle()?;

    let added = servers.anonymous_bytes()?.saturating_sub(bytes_before);
    Ok(Cost {
        cpu_us: used.servers.as_secs_f64() * 1e6 / exchanges as f64,
        memory_kib: added as f64 / 1024.0 / exchanges as f64,
    })
}
