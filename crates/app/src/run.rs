//! Running until a signal, and the orderly shutdown.

use std::{convert::Infallible, future::pending, time::Duration};

use catena_client::cadence;
use catena_middleware::{lifecycle, serve::ServerHandle};
use catena_registry::{Finishing, Registration};
use catena_util::task::join_all;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::{sleep, timeout},
};

use crate::{
    App, Service, StartError,
    app::Running,
    registration::{DEREGISTER_TIMEOUT, RegistrationHandle, deregister},
};

/// Interval between checks whether the store answers.
const STORE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl App {
    /// Starts a service, and runs until SIGINT or SIGTERM. To run several services, call
    /// [`start`](Self::start) for each of the others before.
    pub async fn run(self, service: Service) -> Result<(), StartError> {
        let mut signals = Signals::listen()?;
        let name = service.name.clone();
        let running = match self.start(service).await {
            Ok(running) => running,
            Err(error) => {
                // Other services of the process may be registered already.
                self.shut_down().await;
                return Err(error);
            }
        };

        tracing::info!(
            service = name,
            address = %running.address(),
            id = running.id(),
            "serving"
        );
        tokio::select! {
            () = signals.next() => {}
            () = self.log_store_outages() => {}
        }

        tracing::info!("shutting down");
        tokio::select! {
            () = self.shut_down() => Ok(()),
            // A second signal skips the orderly shutdown. The registration expires with its lease.
            () = signals.next() => std::process::exit(1),
        }
    }

    /// Stops all services in order: callers learn that the instances are draining, the listeners
    /// close, running requests end, the instances are deregistered, and the futures of
    /// [`on_stop`](Self::on_stop) run.
    pub async fn shut_down(&self) {
        self.inner.draining.cancel();
        let Running {
            listeners,
            stop_timeout,
            registrations,
            on_stop,
            exporter,
        } = std::mem::take(&mut *self.inner.running.lock());

        let draining = self.announce_draining(registrations, &listeners).await;

        // A new process may start on the same port, and with the same cache file, while this one finishes.
        self.inner.registry.release_cache_file().await;
        // If streams and long polls ended earlier, their clients would connect to this process again.
        self.inner.closing.cancel();
        tokio::select! {
            biased;
            () = lifecycle::finish_requests(listeners) => {}
            never = self.pass_stop_deadline(stop_timeout) => match never {},
            never = self.report_finishing(&draining) => match never {},
        }
        self.inner.stop_deadline.cancel();
        join_all(draining.into_iter().map(deregister)).await;

        for work in on_stop {
            work.await;
        }

        if let Some(exporter) = exporter {
            Box::pin(exporter.stop()).await;
        }
        if let Some(membership) = &self.inner.membership {
            membership.member.credentials.remove();
        }

        let closed = timeout(DEREGISTER_TIMEOUT, self.inner.registry.close());
        if closed.await.is_err() {
            tracing::warn!(
                "the store does not answer; the keys of this process are deleted when its leases expire"
            );
        }
    }

    /// Tells callers and load balancers that the process stops, and gives them time to notice. Returns the
    /// registrations that are now draining.
    async fn announce_draining(
        &self,
        registrations: Vec<RegistrationHandle>,
        listeners: &[ServerHandle],
    ) -> Vec<Registration> {
        let delay = self.inner.settings.drain_delay;
        // Load balancers do not read the registry, but check `/readyz`. They send no requests to a
        // process that is not ready.
        let readiness_delay = match self.inner.health.is_ready() && !listeners.is_empty() {
            true => delay,
            false => Duration::ZERO,
        };
        lifecycle::start_draining(&self.inner.health, listeners);

        let registrations = registrations.into_iter();
        let draining = registrations.map(|handle| handle.announce_draining(delay));
        let (draining, ()) = tokio::join!(join_all(draining), sleep(readiness_delay));
        draining.into_iter().flatten().collect()
    }

    async fn pass_stop_deadline(&self, stop_timeout: Duration) -> Infallible {
        sleep(stop_timeout).await;
        self.inner.stop_deadline.cancel();
        pending().await
    }

    async fn report_finishing(&self, registrations: &[Registration]) -> Infallible {
        let count = || Finishing::Streams(self.request_metrics().requests_in_flight());
        let reports = registrations
            .iter()
            .map(|registration| registration.report_finishing(count));
        join_all(reports).await;
        pending().await
    }

    /// Logs when the store stops answering, and when it answers again. Never returns.
    async fn log_store_outages(&self) {
        let registry = &self.inner.registry;
        let endpoints = self.inner.settings.endpoints_shown();
        let mut was_up = true;
        loop {
            let is_up = registry.is_store_up();
            match (was_up, is_up) {
                (true, false) => tracing::warn!(
                    endpoints,
                    "the store does not answer: if it is not running, start it, or set its address with --endpoints; the services keep \
                     running meanwhile"
                ),
                (false, true) => tracing::info!(endpoints, "the store answers"),
                (true, true) | (false, false) => {}
            }
            was_up = is_up;
            cadence::pause(STORE_CHECK_INTERVAL).await;
        }
    }
}

/// The signals that stop a program.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Takes over SIGINT and SIGTERM, which from now on do not end the process by themselves.
    fn listen() -> std::io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
