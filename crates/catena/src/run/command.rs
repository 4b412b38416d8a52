//! The command itself: starts the store and the services, and stops them in order.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::IsTerminal,
    pin::pin,
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result};
use catena_app::{
    Health,
    module::{Values, variables},
};
use catena_member_cli::{container, sandbox};
use catena_telemetry::log::{self, Format, LevelControl};
use tokio::time::timeout;

use super::{
    process::Process,
    report,
    settings::{RunOptions, RunSettings, SettingValues, StoreSettings},
    store::Store,
};
use crate::{
    notify,
    shutdown::{StopRequest, StopRequests},
};

/// Examples below the help text.
pub(crate) const EXAMPLES: &str = "\
Examples:
  catena run user                              Run the user service on the store at http://127.0.0.1:2379
  catena run user gateway --registry embedded  Run a store and both services in one process, with data in ./default.etcd and ./users.db
  catena run services.toml                     Run the services that the file lists: services = [\"user\", \"gateway\"]
  catena run gateway --endpoints http://10.0.0.1:2379,http://10.0.0.2:2379
  CATENA_USER_DATABASE=postgres://user:password@db/users catena run user

On each of three machines in a trusted network, with its own --name:
  catena run user chat gateway --registry embedded --insecure --gateway-listen :8080 --user-database store: \\
    --name a --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380";

/// How long a process with a member waits for its services to become ready, before it reports that
/// it has started.
const READINESS_TIMEOUT: Duration = Duration::from_secs(3);

/// The start of a notification that tells the supervisor why the process is not ready.
pub(crate) const NOT_READY: &str = "STATUS=not ready: ";

/// Runs until a signal, or until an embedded store member stops.
pub(crate) fn main(options: &RunOptions) -> Result<ExitCode> {
    let settings = read_values(options)?.settings()?;
    settings.create_state_dir()?;

    let log_level = match &settings.store {
        StoreSettings::Embedded(member) => crate::server::init_log(member)?,
        StoreSettings::Remote(_) => log::init(&settings.log)?,
    };

    if let StoreSettings::Embedded(member) = &settings.store
        && !StopRequests::is_supervised()
    {
        container::check_member_of_services(member)?;
        container::warn_about_settings(member);
    }
    warn_about_paths(&settings.values);

    // `catena up` finds the last error of a process in JSON or in plain text.
    let is_plain = std::io::stderr().is_terminal()
        || (StopRequests::is_supervised() && matches!(settings.log.format, Format::Console));
    let ended = run_until_stopped(settings, log_level);
    match ended {
        Err(error) if !is_plain => {
            let causes: Vec<String> = error.chain().skip(1).map(ToString::to_string).collect();
            tracing::error!(error = sandbox::explain(causes.join(": ")), "{error}");
            Ok(ExitCode::FAILURE)
        }
        ended => ended,
    }
}

fn warn_about_paths(values: &Values) {
    for setting in values.iter() {
        for text in catena_text::list(&setting.text) {
            let (path, is_written) = match (setting.key.value, text.strip_prefix("sqlite:")) {
                (_, Some(path)) => (path, true),
                ("DIR", None) => (text, true),
                ("FOLDERS", None) => (text, false),
                _ => continue,
            };
            sandbox::warn_about_path(&setting.name, path.as_ref(), is_written);
        }
    }
}

/// Reads the settings from the command line, the environment and the file.
pub(crate) fn read_values(options: &RunOptions) -> Result<SettingValues> {
    SettingValues::read(options, &variables().map_err(anyhow::Error::msg)?)
}

#[tokio::main]
async fn run_until_stopped(settings: RunSettings, log_level: LevelControl) -> Result<ExitCode> {
    catena_client::cadence::align();
    let mut requests = StopRequests::listen().context("cannot listen for signals")?;
    let process = tokio::select! {
        process = Process::start(settings, log_level) => process.context("failed to start")?,
        // Nothing is served before the start has finished, so the process can exit at once.
        request = requests.next() => request.end_process(),
    };
    if !process.store.has_stopped() {
        crate::print(&report::address_table(&process));
    }
    serve(process, &mut requests, || ()).await
}

/// Waits until an embedded store member is ready, calls `ready`, and then waits for the end.
pub(crate) async fn serve(
    process: Process,
    requests: &mut StopRequests,
    ready: impl FnOnce(),
) -> Result<ExitCode> {
    let Process {
        store,
        services,
        store_watcher,
        ..
    } = process;
    let mut cause = wait_for_stop(&store, services.app().health(), requests, ready).await;

    // Otherwise it would report a member that has stopped as a lost majority.
    drop(store_watcher);
    tracing::info!("shutting down");
    // A member that has stopped by itself may heal under this process id, and systemd would kill it.
    if let StopCause::Requested(_) = cause {
        notify::send_stopping(services.app().stop_timeout());
    }

    let mut shutdown = pin!(services.shut_down());
    loop {
        tokio::select! {
            () = &mut shutdown => break,
            second = requests.next() => match (&cause, second) {
                // The supervisor has stopped waiting for other services, or has died. So the
                // member must stop right after the services of this process.
                (StopCause::Requested(StopRequest::Drain), StopRequest::SupervisorClosed) => cause = StopCause::Requested(second),
                _ => second.end_process(),
            },
        }
    }

    if let StopCause::Requested(StopRequest::Drain) = cause {
        cause = keep_member_running(&store, requests).await;
    }

    tokio::select! {
        () = store.stop() => {}
        second = requests.next() => second.end_process(),
    }
    match cause {
        // Exit code 0 would tell the supervisor that the member was removed from its cluster.
        StopCause::Requested(request) if StopRequests::is_supervised() => request.end_process(),
        StopCause::Requested(_) | StopCause::MemberStopped(Ok(())) => Ok(ExitCode::SUCCESS),
        StopCause::MemberStopped(Err(error)) => Err(error),
    }
}

/// Keeps the store member running until the services of all processes have shut down and the
/// supervisor closes the pipe.
async fn keep_member_running(store: &Store, requests: &mut StopRequests) -> StopCause {
    tracing::info!("the services have stopped");
    notify::send_state(notify::DRAINED);
    tokio::select! {
        ended = store.member_stopped() => StopCause::MemberStopped(ended),
        request = requests.next() => StopCause::Requested(request),
    }
}

/// Why a process ends.
enum StopCause {
    /// A signal or the supervisor asked for it.
    Requested(StopRequest),
    /// The embedded member stopped: it failed, or was removed from its cluster, which counts as
    /// success, as in etcd.
    MemberStopped(Result<()>),
}

/// Waits until all services may use their databases. Tells the supervisor about problems that last.
async fn wait_for_databases(health: &Health) {
    let (mut checks, mut reported) = (health.subscribe(), BTreeSet::new());
    loop {
        let usable = checks.wait_for(|checks| database_problems(checks).next().is_none());
        if timeout(READINESS_TIMEOUT, usable).await.is_ok() {
            return;
        }
        for problem in database_problems(&checks.borrow()) {
            if reported.insert(problem.clone()) {
                notify::send_state(&format!("{NOT_READY}{problem}"));
            }
        }
    }
}

/// The checks are named `database` and `SERVICE-database`.
fn database_problems<'a>(
    checks: &'a BTreeMap<&'static str, Option<String>>,
) -> impl Iterator<Item = &'a String> {
    let checks = checks.iter().filter(|(name, _)| name.ends_with("database"));
    checks.filter_map(|(_, problem)| problem.as_ref())
}

/// Waits until the checks of all services pass, for at most [`READINESS_TIMEOUT`].
pub(crate) async fn wait_until_ready(health: &Health) {
    let mut checks = health.subscribe();
    let passed = checks.wait_for(|checks| checks.values().all(Option::is_none));
    let _late = timeout(READINESS_TIMEOUT, passed).await.is_err();
}

async fn wait_for_stop(
    store: &Store,
    health: Health,
    requests: &mut StopRequests,
    ready: impl FnOnce(),
) -> StopCause {
    let started = async {
        store.ready().await;
        if StopRequests::is_supervised() {
            wait_for_databases(&health).await;
        }
        if store.is_embedded() {
            wait_until_ready(&health).await;
        }
    };

    tokio::select! {
        () = started => {}
        ended = store.member_stopped() => return StopCause::MemberStopped(ended),
        request = requests.next() => return StopCause::Requested(request),
    }
    notify::send_state(notify::READY);
    ready();
    tokio::select! {
        ended = store.member_stopped() => StopCause::MemberStopped(ended),
        request = requests.next() => StopCause::Requested(request),
    }
}
