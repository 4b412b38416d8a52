//! `failover`: what clients of the other members notice when the leader fails.

use std::{
    cell::Cell,
    fmt::Write,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use framework::Client;
use futures_util::{
    StreamExt,
    future::{join, join_all, ready},
    stream::FuturesUnordered,
};
use tokio::time::{sleep, timeout};

use crate::{machine::Machine, output::Output, partial_failure, report::Spread, system::System};

/// The number of writers, and of readers, on each member that survives.
const WORKERS: usize = 4;

/// A worker's pause between two requests.
const PAUSE: Duration = Duration::from_millis(10);

/// How long the load runs before the fault.
const SETTLE_TIME: Duration = Duration::from_secs(1);

const ROUND_TIMEOUT: Duration = Duration::from_secs(60);

/// A worker ends after this many successful requests that began after the fault.
const SUCCESSES: usize = 5;

/// Compare the loss of the leader in Catena and in etcd 3.7.1
#[derive(Args, Debug)]
pub(crate) struct Failover {
    /// Number of rounds with a killed leader; a frozen one gets three times as many
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Number of rounds for each partial failure, which need root; 0 leaves them out
    #[arg(long, default_value_t = 10)]
    partial_rounds: u32,
    #[command(flatten)]
    output: Output,
}

#[derive(Clone, Copy)]
enum Fault {
    Kill,
    Freeze,
}

/// The results of one round.
struct Round {
    without_writes_ms: f64,
    slowest_ms: f64,
    failures: u32,
}

/// The name of a row, and its figure.
type Row = (&'static str, fn(&Round) -> f64);

const ROWS: [Row; 3] = [
    ("time without writes, ms", |round| round.without_writes_ms),
    ("slowest write or read, ms", |round| round.slowest_ms),
    ("failed requests", |round| round.failures.into()),
];

impl Failover {
    /// Prints the report, and writes it to `failover.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let mut table = String::new();
        for (fault, title, count) in [
            (Fault::Kill, "killed", self.rounds),
            (Fault::Freeze, "frozen", 3 * self.rounds),
        ] {
            let (mut own, mut of_etcd) = (Vec::new(), Vec::new());
            for _ in 0..count {
                own.push(round(System::Catena, fault).await?);
                of_etcd.push(round(System::Etcd37, fault).await?);
            }
            for (name, figure) in ROWS {
                let spread = |rounds: &[Round]| Spread::of(rounds.iter().map(figure).collect());
                let (own, of_etcd) = spread(&own).zip(spread(&of_etcd)).context("no round")?;
                let ratio = own.relative_to(of_etcd.median);
                writeln!(
                    table,
                    "| {title} | {name} | {count} | {own:.0} | {of_etcd:.0} | {ratio} |"
                )?;
            }
        }
        let mut report = format!(
            "# The loss of the leader

{machine}

| leader | | rounds | Catena | etcd 3.7.1 | ratio |
|---|---|--:|--:|--:|--:|
{table}
Each round starts three members with default timeouts, and sends SIGKILL or SIGSTOP to the leader. Each other member has {WORKERS} writers and
{WORKERS} linearizable readers, which pause for {PAUSE:?} after each request, and repeat none. For the time without writes, a further
write starts every {PAUSE:?} until one succeeds. The table has medians (lowest–highest). A ratio is Catena's result divided by etcd's median.
"
        );
        if self.partial_rounds > 0 {
            report += &partial_failure::measure(self.partial_rounds)?;
        }
        self.output.write("failover.md", &report)
    }
}

async fn round(system: System, fault: Fault) -> Result<Round> {
    let mut cluster = system.start_cluster(3, system.program()?, &[]).await?;
    let leader = cluster.leader().await?;
    let survivors = [1, 2].map(|offset| cluster.client((leader + offset) % 3));
    let survivors: Vec<Client> = survivors.into_iter().collect::<Result<_>>()?;

    let failed_at = Cell::new(None);
    let mut workers = Vec::new();
    for client in &survivors {
        for is_write in [true, false].repeat(WORKERS) {
            workers.push(work(client, is_write, &failed_at));
        }
    }

    let inject = async {
        // The fault must not keep a fixed distance to the members' timers.
        sleep(SETTLE_TIME + Duration::from_millis(rand::random_range(0..100))).await;
        let begin = Instant::now();
        failed_at.set(Some(begin));
        match fault {
            Fault::Kill => cluster.members[leader].kill()?,
            Fault::Freeze => cluster.members[leader].pause()?,
        }
        first_write(&survivors).await;
        anyhow::Ok(begin.elapsed())
    };

    let all = timeout(ROUND_TIMEOUT, join(join_all(workers), inject));
    let (results, without_writes) = all.await.context("the cluster has not recovered")?;
    let slowest = results.iter().map(|(slowest, _)| *slowest).max();
    Ok(Round {
        without_writes_ms: 1e3 * without_writes?.as_secs_f64(),
        slowest_ms: 1e3 * slowest.unwrap_or_default().as_secs_f64(),
        failures: results.iter().map(|(_, failures)| *failures).sum(),
    })
}

/// Returns the duration of the slowest request since the fault, and the number of failures.
async fn work(
    client: &Client,
    is_write: bool,
    failed_at: &Cell<Option<Instant>>,
) -> (Duration, u32) {
    let (mut slowest, mut failures, mut successes) = (Duration::ZERO, 0, 0);
    while successes < SUCCESSES {
        let begin = Instant::now();
        let has_succeeded = match is_write {
            true => client.put("key", "value").await.is_ok(),
            false => client.get("key").await.is_ok(),
        };
        if let Some(failed_at) = failed_at.get() {
            slowest = slowest.max(begin.elapsed());
            failures += u32::from(!has_succeeded);
            successes += usize::from(has_succeeded && begin > failed_at);
        }
        sleep(PAUSE).await;
    }
    (slowest, failures)
}

/// Starts writes until one succeeds. The workers cannot tell this moment: their writes may hang.
async fn first_write(survivors: &[Client]) {
    let mut writes = FuturesUnordered::new();
    for client in survivors.iter().cycle() {
        writes.push(client.put("probe", ""));
        let mut successes = writes.by_ref().filter(|write| ready(write.is_ok()));
        tokio::select! {
            Some(_) = successes.next() => return,
            () = sleep(PAUSE) => {}
        }
    }
}
