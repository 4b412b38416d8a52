//! `catena server`: runs one member, configured as etcd is.

use std::{path::Path, process::ExitCode};

use catena_server::{Member, ServerConfig, StopReason};
use catena_telemetry::log::{self, LogConfig};
use catena_terminal::PROGRAM;
use tracing::{error, info, warn};

use super::{
    advice_for, discover_members, help_text, init_log,
    startup::{StartFailure, start},
};
use crate::{
    config::{self, Action, ServerSettings, TlsFlags},
    container,
    heal::Healer,
    notify, sandbox,
    shutdown::{StopRequest, StopRequests},
    version,
};

/// Exit code for a command line that cannot be parsed.
const EXIT_USAGE: u8 = 2;

/// Runs a member as configured by `arguments`, the environment and the configuration file. Returns
/// when the member has failed or was removed from its cluster; a signal ends the process.
pub fn main(arguments: &[String]) -> ExitCode {
    match config::read_settings(arguments) {
        Ok(Action::Help) => {
            crate::print(&help_text());
            ExitCode::SUCCESS
        }
        Ok(Action::Version) => {
            crate::print(&version::etcd_version());
            ExitCode::SUCCESS
        }
        Ok(Action::Run(settings)) => run(*settings),
        Err(config::Error::Usage(error)) => {
            crate::print_to_stderr(format_args!(
                "{error}\nSee `{PROGRAM} server --help` for all flags."
            ));
            ExitCode::from(EXIT_USAGE)
        }
        Err(config::Error::InvalidSettings(error)) => {
            if let Err(error) = log::init(&LogConfig::default()) {
                crate::print_to_stderr(error);
            }
            log_arguments();
            error!(error = sandbox::explain(error), "failed to verify flags");
            ExitCode::FAILURE
        }
    }
}

fn log_arguments() {
    let args: Vec<String> = std::env::args().collect();
    info!(?args, "Running: ");
}

fn run(settings: ServerSettings) -> ExitCode {
    if let Err(error) = init_log(&settings) {
        crate::print_to_stderr(sandbox::explain(error));
        return ExitCode::FAILURE;
    }
    log_arguments();
    settings.notices.iter().for_each(config::Notice::log);
    container::warn_about_settings(&settings);
    run_until_stopped(settings)
}

/// The message for a member that did not start: the cause, and what to do.
pub async fn failure_message(
    failure: StartFailure,
    config: &ServerConfig,
    tls: &TlsFlags,
    wal_dir: Option<&Path>,
) -> String {
    let StartFailure { cause, remedy } = failure;
    match advice_for(remedy, config, tls, wal_dir).await {
        Some(next) => format!("{cause}: {next}"),
        None => cause,
    }
}

#[tokio::main]
async fn run_until_stopped(mut settings: ServerSettings) -> ExitCode {
    if let Err(error) = discover_members(&mut settings).await {
        error!(error, "failed to start");
        return ExitCode::FAILURE;
    }

    let (config, tls) = (settings.server.clone(), settings.tls.clone());
    let wal_dir = settings.options.recovery.wal_dir.clone();
    let healer = Healer::of(&settings);
    match serve(settings).await {
        Ok(reason) => {
            if let Some(healer) = healer {
                healer.restart_if_curable(&reason).await;
            }
            report_stop(&reason, &config, &tls, wal_dir.as_deref()).await
        }
        Err(StartFailure { cause, remedy }) => {
            let next = advice_for(remedy, &config, &tls, wal_dir.as_deref()).await;
            error!(error = sandbox::explain(cause), next, "failed to start");
            ExitCode::FAILURE
        }
    }
}

/// As in etcd, a member that was removed from its cluster exits with code 0.
async fn report_stop(
    reason: &StopReason,
    config: &ServerConfig,
    tls: &TlsFlags,
    wal_dir: Option<&Path>,
) -> ExitCode {
    match reason {
        StopReason::Asked => ExitCode::SUCCESS,
        StopReason::Removed => {
            warn!("{reason}");
            warn!("the data-dir used by this member must be removed");
            ExitCode::SUCCESS
        }
        StopReason::Failed { why, remedy } => {
            let next = advice_for(*remedy, config, tls, wal_dir).await;
            error!(error = why, next, "the member stopped after an error");
            ExitCode::FAILURE
        }
    }
}

async fn serve(settings: ServerSettings) -> Result<StopReason, StartFailure> {
    let mut requests =
        StopRequests::listen().map_err(|error| format!("cannot listen for signals: {error}"))?;
    let member = tokio::select! {
        member = start(settings) => member?,
        // It is safe to exit at once: nothing is acknowledged before the member serves, and files
        // written during the start survive as they would survive a kill.
        request = requests.next() => exit_during_start(request),
    };

    let request = tokio::select! {
        () = member.ready() => {
            notify::send_state(notify::READY);
            None
        }
        request = requests.next() => Some(request),
        reason = member.stopped() => return Ok(close_stopped(member, reason).await),
    };

    if let Some(request) = request {
        stop(member, request, requests).await;
    }
    tokio::select! {
        request = requests.next() => stop(member, request, requests).await,
        reason = member.stopped() => Ok(close_stopped(member, reason).await),
    }
}

/// Stops a member that ended by itself, so that its files are closed in order.
async fn close_stopped(member: Member, reason: StopReason) -> StopReason {
    member.stop().await;
    reason
}

fn exit_during_start(request: StopRequest) -> ! {
    info!(signal = request.name(), "received signal; shutting down");
    request.end_process()
}

/// Stops the member and ends the process. A second request ends it at once.
async fn stop(member: Member, request: StopRequest, mut requests: StopRequests) -> ! {
    info!(signal = request.name(), "received signal; shutting down");
    notify::send_state(notify::STOPPING);
    let last = tokio::select! {
        () = member.stop() => request,
        second = requests.next() => second,
    };
    last.end_process()
}
