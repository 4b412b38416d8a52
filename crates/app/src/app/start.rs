//! Starts a service.

use std::time::Duration;

use catena_middleware::{
    admit::host::Hosts,
    chain::ChainService,
    serve::{ConnectionLimits, MoreCertificates, ServeOptions, ServerTls, Threads, serve_on},
};
use catena_registry::Scheme;
use catena_telemetry::trace::Tracer;
use tokio::net::TcpListener;

use super::App;
use crate::{ProcessState, RunningService, Service, StartError, registration::Registrant};

/// How long connections stay open after [`App::stop_deadline`].
const LAST_MESSAGE_TIME: Duration = Duration::from_secs(1);

/// An admin port that is open, but serves no requests yet.
struct AdminPort {
    service: Service,
    listener: TcpListener,
    tls: Option<ServerTls>,
}

impl App {
    /// Starts a service: listens, and registers the instance in the background. The store need not
    /// answer yet.
    pub async fn start(&self, mut service: Service) -> Result<RunningService, StartError> {
        let mut process = self.process_state();
        let mesh_tls = self.join_mesh(&mut service)?;
        // Mutual TLS protects a service of the mesh from other machines and from web pages.
        let is_in_mesh = mesh_tls.is_some();

        let (tls, tls_files) = match mesh_tls {
            Some(tls) => {
                process.hosts = Hosts::Any;
                (Some(tls), None)
            }
            None => {
                let more = service.more_certificates.clone();
                self.inner
                    .settings
                    .tls
                    .server(service.tls.take(), more)?
                    .unzip()
            }
        };

        let listen = service.listen.as_ref();
        let listen = listen.unwrap_or(&self.inner.settings.listen);
        let listener = self.listen(listen, service.listen_flag, is_in_mesh).await?;
        let address = listener.local_addr()?;
        let admin_port = match service.admin.take() {
            Some(admin) => Some(self.open_admin_port(*admin, tls.as_ref()).await?),
            None => None,
        };

        let mut schemes = Vec::new();
        schemes.extend(service.routes.has_http().then_some(Scheme::Http));
        schemes.extend(service.routes.has_grpc().then_some(Scheme::Grpc));
        if tls.is_some() {
            schemes = schemes.into_iter().map(Scheme::secure).collect();
        }

        let mut registration = std::mem::take(&mut service.registration);
        if service.listen.is_none() {
            // `--id` and `--advertise` are for the service at `--listen`, and not for a service
            // with an address of its own.
            let settings = &self.inner.settings;
            registration.id = registration.id.or_else(|| settings.id.clone());
            let advertise = || settings.advertise.clone();
            registration.advertise = registration.advertise.or_else(advertise);
        }

        let registrant = match service.should_register {
            true => {
                let flag = service.listen_flag;
                Some(self.registrant(&service.name, registration, &schemes, address, flag)?)
            }
            false => None,
        };
        let id = match &registrant {
            Some(registrant) => registrant.instance.id.clone(),
            None if service.listen.is_none() => self.own_id(address),
            None => self.instance_id(address.port()),
        };

        // The id contains the port, so it is not known earlier. New connections wait meanwhile.
        self.start_authentication(&id).await?;
        let (limits, options) = (service.connection_limits, service.serve_options());
        let before_serving = service.before_serving.take();
        service.gate.get_or_insert_with(|| self.inner.gate.clone());

        let tracer = match service.is_traced {
            true => self.tracer(&service.name),
            false => Tracer::quiet(&service.name),
        };
        tracer.set_instance(&id);
        self.start_exporter()?;
        if let Some((files, tls)) = tls_files.zip(tls.clone()) {
            self.inner
                .resources
                .add_certificates(&service.name, files, tls);
        }

        let admin = match admin_port {
            Some(port) => Some(Box::new(self.serve_admin_port(
                port,
                &id,
                tracer.clone(),
            )?)),
            None => None,
        };

        let quiet_paths = service.quiet_paths;
        let started = RunningService {
            address,
            id,
            scheme: schemes.last().copied().unwrap_or(Scheme::Http),
            routes: service
                .into_chained(&process)?
                .with_tracer(tracer)
                .with_quiet_paths(quiet_paths),
            admin,
        };

        if let Some(prepare) = before_serving {
            prepare(started.clone()).await;
        }

        self.serve_routes(options, listener, started.routes.clone(), limits, tls)?;
        let mut running = self.inner.running.lock();
        running
            .registrations
            .extend(registrant.map(Registrant::start));
        Ok(started)
    }

    /// `public_tls` has the certificates of a site's domains, which a client on loopback cannot verify.
    async fn open_admin_port(
        &self,
        service: Service,
        public_tls: Option<&ServerTls>,
    ) -> Result<AdminPort, StartError> {
        let address = service.listen.as_deref().unwrap_or("127.0.0.1:0");
        let listener = self.listen(address, service.listen_flag, false).await?;

        let settings = &self.inner.settings;
        let tls = match settings.tls.server(None, MoreCertificates::default())? {
            Some((tls, _files)) => Some(tls),
            None if listener.local_addr()?.ip().is_loopback() => None,
            None => public_tls.cloned(),
        };
        Ok(AdminPort {
            service,
            listener,
            tls,
        })
    }

    fn serve_admin_port(
        &self,
        port: AdminPort,
        id: &str,
        tracer: Tracer,
    ) -> Result<RunningService, StartError> {
        let (limits, options) = (port.service.connection_limits, port.service.serve_options());
        let routes = port.service.into_chained(&self.process_state())?;
        let started = RunningService {
            address: port.listener.local_addr()?,
            id: id.to_owned(),
            scheme: port.tls.as_ref().map_or(Scheme::Http, |_| Scheme::Https),
            routes: routes.with_tracer(tracer),
            admin: None,
        };

        let routes = started.routes.clone();
        self.serve_routes(options, port.listener, routes, limits, port.tls)?;
        Ok(started)
    }

    /// Serves routes without TLS, authentication and `/metrics`, until the process stops.
    #[doc(hidden)]
    pub async fn serve_plain(
        &self,
        address: &str,
        flag: &str,
        routes: ChainService<axum::Router>,
        limits: ConnectionLimits,
    ) -> Result<(), StartError> {
        let listener = self.listen(address, flag, false).await?;
        let routes = routes.with_trusted_proxies(self.inner.settings.trusted_proxies.clone());
        Ok(self.serve_routes(Threads::Shared.into(), listener, routes, limits, None)?)
    }

    /// Serves routes until the process stops. This function is not generic, so the server is compiled
    /// once, in this crate, and not in every program.
    fn serve_routes(
        &self,
        options: ServeOptions,
        listener: TcpListener,
        routes: ChainService<axum::Router>,
        mut limits: ConnectionLimits,
        tls: Option<ServerTls>,
    ) -> std::io::Result<()> {
        let stop_timeout = self.inner.settings.stop_timeout.unwrap_or(limits.drain);
        limits.drain = stop_timeout.saturating_add(LAST_MESSAGE_TIME);
        let handle = serve_on(options, listener, routes, limits, tls)?;

        let mut running = self.inner.running.lock();
        running.listeners.push(handle);
        running.stop_timeout = running.stop_timeout.max(stop_timeout);
        Ok(())
    }

    /// The part of this state that the middleware of the services needs.
    fn process_state(&self) -> ProcessState {
        ProcessState::new(self.health(), self.metrics(), self.request_metrics())
            .with_hosts(self.hosts())
            .with_authenticator(self.authenticator())
            .with_trusted_proxies(self.inner.settings.trusted_proxies.clone())
    }
}
