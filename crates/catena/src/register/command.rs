//! The command itself: the order of start and shutdown.

use std::{convert::Infallible, future::pending, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use catena_app::{
    App,
    module::program::{Program, exit_code, is_terminated},
};
use catena_client::Kv;
use catena_mesh_control::Sidecar;
use catena_registry::{Endpoint, Finishing, Registration, RegistrationState, Scheme, Status};
use catena_util::platform::connections_at;
use tokio::time::{sleep, timeout};

use super::{Options, Settings, Surroundings, bypass};
use crate::{
    remote_store::{PERMISSION_DENIED, RemoteStore},
    shutdown::{StopRequests, restart},
};

/// Time limit for each call to the store during shutdown. If it is exceeded, the lease expires by
/// itself.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);

/// The restarts after a renewal are spread over a quarter of the remaining validity, and at most a day.
const RESTART_DELAY_SECS_MAX: i64 = 24 * 60 * 60;

/// Why the instance leaves the registry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Signal,
    CertificatesRenewed,
    CommandExited,
    EnvoyExited,
    Bypass,
}

/// Runs until a signal arrives or the command exits.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(options: Options) -> Result<ExitCode> {
    let mut settings = options.settings()?;
    let store = Arc::new(settings.store.connect()?);
    catena_telemetry::log::init(&settings.log)?;

    let app = settings.app(store.clone())?;
    let mut signals = StopRequests::listen()?;
    let mut surroundings = tokio::select! {
        started = Surroundings::start(&app, &settings) => started?,
        _request = signals.next() => {
            app.shut_down().await;
            return Ok(ExitCode::SUCCESS);
        }
    };
    settings.health.certificate = surroundings.sidecar.as_ref().and_then(Sidecar::certificate);

    let start = |command| surroundings.start_program(command, &settings);
    let mut program = match surroundings.command(&settings).map(start).transpose() {
        Ok(program) => program,
        Err(error) => {
            app.shut_down().await;
            return Err(error);
        }
    };

    let mut registration = None;
    let end = tokio::select! {
        Err(error) = keep_registered(&app, &settings, &mut registration) => return Err(error),
        _request = signals.next() => End::Signal,
        () = exited(program.as_mut()) => End::CommandExited,
        () = failed(surroundings.sidecar.as_mut()) => End::EnvoyExited,
        () = renewed(&*store, &settings) => End::CertificatesRenewed,
        () = bypassed(&settings) => End::Bypass,
    };

    let shutdown = async {
        let code = leave(registration, program.as_mut(), &settings, end).await;
        surroundings.stop().await;
        app.shut_down().await;
        match end {
            End::Signal | End::CommandExited => code,
            End::CertificatesRenewed => Err(restart()).context("cannot start again"),
            End::EnvoyExited | End::Bypass => Ok(ExitCode::FAILURE),
        }
    };

    tokio::select! {
        code = shutdown => code,
        // A further signal skips the orderly shutdown. The registration expires with its lease.
        _request = signals.next() => {
            program.iter().for_each(Program::kill);
            Ok(ExitCode::FAILURE)
        }
    }
}

/// Drains the instance, stops the program, and deregisters. Returns the exit code of this process.
async fn leave(
    registration: Option<Registration>,
    mut program: Option<&mut Program>,
    settings: &Settings,
    end: End,
) -> Result<ExitCode> {
    let endpoint = settings.port.as_ref().map(|port| &port.endpoint);
    let mut drained = None;
    if let (Some(registration), End::Signal | End::CertificatesRenewed) = (&registration, end) {
        // A worker has no callers to wait for.
        let delay = endpoint.map_or(Duration::ZERO, |_| settings.drain_delay);
        drained = tokio::select! {
            is_drained = drain(registration, delay) => is_drained.then_some(registration),
            () = exited(program.as_deref_mut()) => None,
        };
    }

    let Some(drained) = drained else {
        deregister(registration).await;
        return stop(program, end).await;
    };
    let code = tokio::select! {
        biased;
        code = stop(program, end) => code,
        never = report_finishing(drained, endpoint) => match never {},
    };
    deregister(registration).await;
    code
}

async fn report_finishing(registration: &Registration, endpoint: Option<&Endpoint>) -> Infallible {
    match endpoint {
        Some(endpoint) => registration.report_finishing(|| still_open(endpoint)).await,
        None => pending().await,
    }
}

/// Registers the instance, and keeps its status up to date. Returns only with an error. The
/// registration is put into `slot`, so that it outlives this future.
async fn keep_registered(
    app: &App,
    settings: &Settings,
    slot: &mut Option<Registration>,
) -> Result<()> {
    let registration = &*slot.insert(settings.register(app).await?);
    tokio::join!(
        settings.health.report_to(registration, |_| {}),
        log_store_failures(registration, &settings.store),
    );
    Ok(())
}

/// Logs the first failure of each series of attempts to register.
async fn log_store_failures(registration: &Registration, store: &RemoteStore) {
    let mut states = registration.state();
    let mut was_failing = false;
    loop {
        let error = match &*states.borrow_and_update() {
            RegistrationState::Registering { last_error, .. }
            | RegistrationState::Lost { last_error, .. } => last_error.clone(),
            RegistrationState::Registered { .. }
            | RegistrationState::Conflict { .. }
            | RegistrationState::Draining
            | RegistrationState::Deregistered => None,
        };

        if let (Some(error), false) = (&error, was_failing) {
            let remedy = match error.to_string().contains(PERMISSION_DENIED) {
                true => "give the service its rights with `catena ctl grant`",
                false => {
                    "if the store is not running, start it, or set its address with --endpoints"
                }
            };
            tracing::warn!(%error, endpoints = %store, "not registered, trying again; {remedy}");
        }

        was_failing = error.is_some();
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Completes when the command exits; never if there is none.
async fn exited(program: Option<&mut Program>) {
    match program {
        // `stop` reads the status again.
        Some(program) => drop(program.wait().await),
        None => pending().await,
    }
}

/// Completes when Envoy exits; never if there is none.
async fn failed(sidecar: Option<&mut Sidecar>) {
    let error = match sidecar {
        Some(sidecar) => sidecar.failed().await,
        None => pending().await,
    };
    tracing::error!(%error, "stopping, because no calls can pass");
}

/// Completes some time after a renewal. Most programs read their certificates only at their start, and
/// the instances of a service should not restart together.
async fn renewed(store: &dyn Kv, settings: &Settings) {
    let Some(holder) = &settings.certificates else {
        return pending().await;
    };
    let expiry = holder.expiry();
    holder.wait_for_renewal(store, expiry).await;
    let window = if holder.expiry() < expiry {
        // A clock was ahead, so the program's certificates are not valid yet.
        0
    } else {
        ((expiry - catena_renewal::now()) / 4).clamp(0, RESTART_DELAY_SECS_MAX)
    };
    let delay_secs = rand::random_range(0..=window).cast_unsigned();
    tracing::info!(
        delay_secs,
        "the program will restart with its renewed certificates"
    );
    sleep(Duration::from_secs(delay_secs)).await;
}

/// Completes when callers can reach the program without passing Envoy.
async fn bypassed(settings: &Settings) {
    let Some(port) = settings.mesh.as_ref().and_then(|mesh| mesh.private_port) else {
        return pending().await;
    };
    bypass::wait_until_open(port).await;
    tracing::error!(
        port,
        "stopping, because the program listens on all addresses, so callers can bypass the mesh: \
         let it listen on 127.0.0.1, or add --allow-bypass if a firewall closes its port"
    );
}

/// Marks the instance as draining, and waits for `delay` so that callers notice. Returns whether it is
/// marked. An instance that has never been healthy has no callers.
async fn drain(registration: &Registration, delay: Duration) -> bool {
    if registration.instance().status == Status::Starting {
        return false;
    }
    tracing::info!("draining");
    let marked = registration.update(|instance| instance.status = Status::Draining);
    match timeout(STORE_TIMEOUT, marked).await {
        Ok(Ok(())) => {
            sleep(delay).await;
            return true;
        }
        Ok(Err(error)) => tracing::warn!(%error, "cannot mark the instance as draining"),
        Err(_elapsed) => {
            tracing::warn!("cannot mark the instance as draining: the store does not answer");
        }
    }
    false
}

/// What a stopping program has open. It closes its idle connections, and in HTTP/1.1 each of the others
/// has one response.
fn still_open(endpoint: &Endpoint) -> Finishing {
    let connections = connections_at(endpoint.port);
    match endpoint.scheme {
        Scheme::Http | Scheme::Https => Finishing::Streams(connections),
        Scheme::Grpc | Scheme::Grpcs => Finishing::Connections(connections),
    }
}

/// A registration whose first attempt has not returned yet ends later, with the registry.
async fn deregister(registration: Option<Registration>) {
    if let Some(registration) = registration
        && !matches!(
            timeout(STORE_TIMEOUT, registration.deregister()).await,
            Ok(Ok(()))
        )
    {
        tracing::warn!("the store does not answer; the registration expires with its lease");
    }
}

/// Stops all processes of the command that still run. Returns the exit code of this process.
async fn stop(program: Option<&mut Program>, end: End) -> Result<ExitCode> {
    let Some(program) = program else {
        return Ok(ExitCode::SUCCESS);
    };
    let status = program.stop().await?;
    tracing::info!(%status, "the command has exited");
    Ok(match end == End::Signal && is_terminated(status) {
        true => ExitCode::SUCCESS,
        false => exit_code(status).into(),
    })
}
