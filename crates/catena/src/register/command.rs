//! The command itself: the order of start and shutdown.

use std::{future::pending, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use catena_app::module::program::{Program, exit_code, is_terminated};
use catena_client::Kv;
use catena_collector::Relay;
use catena_mesh::ControlPlane;
use catena_mesh_control::Sidecar;
use catena_registry::{
    Endpoint, Finishing, Registration, RegistrationState, Registry, Scheme, Status,
};
use catena_util::platform::connections_at;
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

use super::{
    bypass,
    options::{Options, Settings, given},
};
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

    let registry = Registry::new(store.clone(), settings.registry.clone())?;
    let mut signals = StopRequests::listen()?;
    let relay = start_relay(store.clone(), &registry, &settings).await?;
    let mut sidecar = None;
    if let Some(mesh) = &settings.mesh {
        let plane = ControlPlane::new(
            store.clone(),
            registry.clone(),
            &settings.registry.namespace,
        );

        let start = Sidecar::start(
            &mesh.token_file,
            plane,
            &settings.instance,
            mesh.envoy.clone(),
        );
        tokio::select! {
            started = start => sidecar = Some(started?),
            _request = signals.next() => return Ok(ExitCode::SUCCESS),
        }
    }
    settings.health.certificate = sidecar.as_ref().and_then(Sidecar::certificate);

    let start = |(name, arguments)| {
        let mut command = Command::new(name);
        if let Some(relay) = &relay {
            command.envs(relay.variables(&settings.instance, variable));
        }
        if let Some(sidecar) = &sidecar {
            // The token is for this process: a program on `catena-app` would join the mesh itself.
            command.env_remove("CATENA_MESH_TOKEN");
            command.envs(sidecar.variables.clone());
        }
        Program::start(command.args(arguments), settings.stop_timeout)
    };

    let mut program = settings.command.split_first().map(start).transpose()?;
    let mut registration = None;
    let end = tokio::select! {
        Err(error) = keep_registered(&registry, &settings, &mut registration) => return Err(error),
        _request = signals.next() => End::Signal,
        () = exited(program.as_mut()) => End::CommandExited,
        () = failed(sidecar.as_mut()) => End::EnvoyExited,
        () = renewed(&*store, &settings) => End::CertificatesRenewed,
        () = bypassed(&settings) => End::Bypass,
    };

    let shutdown = async {
        let mut drained = None;
        if let (Some(registration), End::Signal | End::CertificatesRenewed) = (&registration, end) {
            drained = tokio::select! {
                is_drained = drain(registration, settings.drain_delay) => is_drained.then_some(registration),
                () = exited(program.as_mut()) => None,
            };
        }

        let code = if let Some(registration) = drained {
            let endpoint = &settings.health.endpoint;
            let code = tokio::select! {
                biased;
                code = stop(program.as_mut(), end) => code,
                never = registration.report_finishing(|| still_open(endpoint)) => match never {},
            };
            deregister(&registry).await;
            code
        } else {
            deregister(&registry).await;
            stop(program.as_mut(), end).await
        };

        // The program may call other services until it has exited.
        if let Some(sidecar) = sidecar {
            sidecar.stop().await;
        }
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

/// Starts the relay to the collector, unless there is no command, or it has an OTLP endpoint.
async fn start_relay(
    store: Arc<dyn Kv>,
    registry: &Registry,
    settings: &Settings,
) -> Result<Option<Relay>> {
    if settings.command.is_empty() || !Relay::is_needed(variable).await {
        return Ok(None);
    }
    let (namespace, tls) = (&settings.registry.namespace, settings.health.tls.clone());
    let relay = Relay::start(store, registry.clone(), namespace, tls).await;
    Ok(Some(relay.context(
        "cannot listen on 127.0.0.1 for the spans of the command",
    )?))
}

/// The value of a variable, unless it is blank.
fn variable(name: &str) -> Option<String> {
    given(std::env::var(name).ok().as_deref()).map(str::to_owned)
}

/// Registers the instance, and keeps its status up to date. Returns only with an error. The
/// registration is put into `slot`, so that it outlives this future.
async fn keep_registered(
    registry: &Registry,
    settings: &Settings,
    slot: &mut Option<Registration>,
) -> Result<()> {
    let (instance, options) = (settings.instance.clone(), settings.registration.clone());
    let registration = &*slot.insert(registry.register_with_copies(instance, options).await?);
    tokio::join!(
        settings.health.report_to(registration),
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

/// Revokes the lease, also of a registration whose first attempt has not returned yet.
async fn deregister(registry: &Registry) {
    if timeout(STORE_TIMEOUT, registry.close()).await.is_err() {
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
