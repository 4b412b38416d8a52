//! The command itself: starts a supervisor for each process, prints their events, and stops them in
//! order.

use std::{collections::HashMap, path::PathBuf, process::ExitCode};

use anyhow::{Context, Result, bail, ensure};
use catena_member_cli::container;
use futures_util::FutureExt;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

use super::{
    plan::{MEMBERS_MAX, Plan},
    ports, report,
    spec::ProcessSpec,
    supervisor::{ProcessEvent, StopLevel, Supervisor},
};
use crate::{local::ServiceFlags, shutdown::StopRequests};

/// Events that can wait to be printed: a few for each of up to fourteen processes, so that none of
/// them waits for the terminal.
const EVENTS_QUEUED_MAX: usize = 32;

/// Attempts that each process gets while no process of its kind has been ready.
const START_ATTEMPTS_MAX: u32 = 3;

/// Flags of `catena up`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct UpOptions {
    /// Data and logs
    #[arg(long, value_name = "DIR", default_value = "./catena-data")]
    pub(super) data_dir: PathBuf,

    /// 1 to 7 members [default: 3 for new data]
    ///
    /// A cluster keeps the number of members that its data directory was created with.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(MEMBERS_MAX)))]
    pub(super) members: Option<u8>,

    /// redb or sled [default: redb for new data]
    ///
    /// A cluster keeps the storage engine that its data was created with. A real etcd has its own.
    #[arg(long, value_name = "ENGINE", value_parser = ["redb", "sled"], hide_possible_values = true)]
    pub(super) storage_engine: Option<String>,

    /// First client port of the store
    ///
    /// The next members use this port + 20000, + 30000, …, and each peer port is the client port
    /// plus 1.
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = ports::FIRST_PORT,
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    pub(super) first_port: u16,

    #[command(flatten)]
    pub(super) services: ServiceFlags,

    /// Serve the gateways over HTTPS
    ///
    /// A certificate for localhost is created in the data directory.
    #[arg(long, conflicts_with = "members_only")]
    pub(super) tls: bool,

    /// Require TLS and certificates in the store
    ///
    /// It applies to the client and peer ports. The certificates are created in the data directory.
    /// The flag must be the same at every start.
    #[arg(long, conflicts_with = "etcd")]
    pub(super) store_tls: bool,

    /// Start only the store members, without services
    #[arg(long, conflicts_with = "etcd")]
    pub(super) members_only: bool,

    /// Run the services on a real etcd
    ///
    /// The value is the path of an etcd program, to start members of it, or the endpoints of a
    /// running cluster.
    #[arg(long, value_name = "PATH|ENDPOINTS")]
    pub(super) etcd: Option<String>,
}

/// Runs the cluster until a signal, then stops it.
pub(crate) fn main(options: UpOptions) -> Result<ExitCode> {
    if options.etcd.is_none()
        && let Some(variable) = container::authentication_variable()
    {
        bail!(
            "{variable} asks for a password, which the store of `catena up` cannot have: \
             remove the variable, or use `catena server` or `catena cluster init`"
        );
    }

    if options.etcd.is_some() && options.storage_engine.is_some() {
        crate::print_to_stderr("warning: --storage-engine has no effect with --etcd");
    }

    let plan = Plan::new(&options)?;
    plan.check_ports()?;
    plan.prepare()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(run(plan))
}

async fn run(plan: Plan) -> Result<ExitCode> {
    let mut requests = StopRequests::listen_with_hangup().context("cannot listen for signals")?;
    let sockets = tempfile::tempdir().context("cannot create a temporary directory")?;
    let (events, mut received) = mpsc::channel(EVENTS_QUEUED_MAX);
    let (stop, stop_receiver) = watch::channel(StopLevel::KeepRunning);
    crate::print(&report::starting(&plan));

    for note in &plan.service_ports.notes {
        crate::print(note);
    }

    let mut supervisors = tokio::task::JoinSet::new();
    let processes = plan.processes();
    for process in &processes {
        let socket = sockets.path().join(&process.name);
        let supervisor = Supervisor::new(
            process.clone(),
            &socket,
            events.clone(),
            stop_receiver.clone(),
        )?;
        supervisors.spawn(supervisor.run().boxed());
    }

    drop(events);
    let mut waiting_for: Vec<&str> = processes
        .iter()
        .map(|process| process.name.as_str())
        .collect();
    let mut failed = FailedStarts::new(&processes);
    let mut removed: Vec<String> = Vec::new();

    // Processes whose services are still shutting down, and the time limit for that.
    let mut draining: Vec<&str> = Vec::new();
    let mut drain_deadline = None;
    loop {
        let level = *stop.borrow();
        if level == StopLevel::Drain && draining.is_empty() {
            stop.send_replace(StopLevel::Stop);
        }

        tokio::select! {
            event = received.recv() => match event {
                Some(event) => {
                    crate::print(&report::event(&plan, &event));
                    failed.record(&event);
                    if level == StopLevel::KeepRunning && failed.have_reached(START_ATTEMPTS_MAX) {
                        stop.send_replace(StopLevel::Stop);
                    }
                    if let ProcessEvent::Drained { name } | ProcessEvent::Stopped { name, .. } | ProcessEvent::Removed { name, .. } = &event {
                        draining.retain(|draining| draining != name);
                    }
                    let was_waiting = !waiting_for.is_empty();
                    if let ProcessEvent::Ready { name, .. } | ProcessEvent::Removed { name, .. } = &event {
                        waiting_for.retain(|waiting| waiting != name);
                    }
                    if let ProcessEvent::Removed { name, .. } = event {
                        removed.push(name);
                    }
                    if was_waiting && waiting_for.is_empty() && removed.len() < processes.len() {
                        crate::print(&report::ready(&plan, &removed));
                    }
                }
                None => break,
            },
            request = requests.next() => {
                let next = match level {
                    StopLevel::KeepRunning => StopLevel::Drain,
                    StopLevel::Drain | StopLevel::Stop | StopLevel::Kill => StopLevel::Kill,
                };
                if next == StopLevel::Drain {
                    let services = processes.iter().filter(|process| process.has_services);
                    draining = services.map(|process| process.name.as_str()).collect();
                    draining.retain(|name| !removed.iter().any(|removed| removed == name));
                    drain_deadline = Some(Instant::now() + plan.stop_timeout());
                }
                crate::print(&report::stopping(next, request));
                stop.send_replace(next);
            }
            () = sleep_until(drain_deadline.unwrap_or_else(Instant::now)), if level == StopLevel::Drain => {
                draining.clear();
            }
        }
    }

    while let Some(result) = supervisors.join_next().await {
        result.context("the supervisor of a process panicked")?;
    }

    crate::print(&report::stopped(&plan));
    ensure!(
        !failed.have_reached(1),
        "the processes could not start: correct the error above, and run the command again"
    );
    Ok(ExitCode::SUCCESS)
}

/// Counts the failed starts of each process, in two groups: members, and processes with services.
/// A group is emptied when one of its processes gets ready.
struct FailedStarts([HashMap<String, u32>; 2]);

impl FailedStarts {
    fn new(processes: &[ProcessSpec]) -> Self {
        let group = |includes: fn(&&ProcessSpec) -> bool| {
            let group = processes.iter().filter(includes);
            group.map(|process| (process.name.clone(), 0)).collect()
        };
        Self([
            group(|it| it.member_dir.is_some()),
            group(|it| it.has_services),
        ])
    }

    fn record(&mut self, event: &ProcessEvent) {
        for group in &mut self.0 {
            match event {
                ProcessEvent::Ready { name, .. } if group.contains_key(name) => group.clear(),
                ProcessEvent::Died { name, .. } | ProcessEvent::StartFailed { name, .. } => {
                    group.entry(name.clone()).and_modify(|count| *count += 1);
                }
                ProcessEvent::Removed { name, .. } => {
                    group
                        .entry(name.clone())
                        .and_modify(|count| *count = START_ATTEMPTS_MAX);
                }
                ProcessEvent::Ready { .. }
                | ProcessEvent::NotReady { .. }
                | ProcessEvent::Drained { .. }
                | ProcessEvent::Stopped { .. } => {}
            }
        }
    }

    /// Whether all processes of a group have failed `count` times.
    fn have_reached(&self, count: u32) -> bool {
        self.0
            .iter()
            .any(|group| group.values().min().is_some_and(|min| *min >= count))
    }
}
