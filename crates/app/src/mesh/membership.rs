//! [`Membership`]: the identity of a process in the mesh.

use std::sync::Arc;

use catena_client::Kv;
use catena_config::StoreOptions;
use catena_mesh::{
    APPLICATION, AUTHORITY_FILE, ControlPlane, Credentials, Followed, IDENTITY_FILE, Member, Rules,
    host_name,
};
use catena_middleware::{
    Health,
    serve::{ServerTls, ServerTlsFiles},
};
use catena_registry::{
    Registry, ServiceName,
    channel::{ChannelOptions, Identity, Roots, TlsOptions},
};
use catena_telemetry::metrics::{Registry as Metrics, prometheus::IntCounterVec};
use catena_util::task::spawn;
use futures_util::future::BoxFuture;
use tokio_util::task::AbortOnDropHandle;

use super::Guard;
use crate::{App, Service, Settings, StartError};

/// The readiness checks.
const CERTIFICATE: &str = "mesh-certificate";
const RULES: &str = "mesh-rules";

/// What a service is to the mesh.
pub(crate) enum Role {
    /// It is in the mesh if it is registered, and its process has a token.
    Member,
    /// Its clients are not services, such as the browsers of the console.
    Outside,
    /// It has these files, and checks its callers itself.
    ControlPlane(ServerTlsFiles),
}

impl Role {
    pub(crate) fn control_plane(credentials: &Credentials) -> Self {
        Self::ControlPlane(server_files(credentials))
    }
}

pub(crate) struct Membership {
    pub(crate) member: Member,
    denied: IntCounterVec,
    _readiness: AbortOnDropHandle<()>,
}

impl Membership {
    /// `None` without `--mesh-token`.
    pub(crate) fn start(
        settings: &Settings,
        kv: &Arc<dyn Kv>,
        registry: &Registry,
        health: &Health,
        metrics: &Metrics,
    ) -> Result<Option<Self>, StartError> {
        if settings.tls.mesh_token.is_empty() {
            return Ok(None);
        }
        settings.tls.check()?;

        let plane = ControlPlane::new(kv.clone(), registry.clone(), &settings.namespace);
        let member = Member::start(settings.tls.mesh_token.as_ref(), plane);
        let member = member.map_err(|error| StartError::Setting(format!("{error:#}")))?;
        let readiness = report_certificate(health.clone(), CERTIFICATE, &member.credentials);
        Ok(Some(Self {
            denied: metrics.counters(
                "catena_mesh_denied_total",
                "Calls that the rules of the mesh have denied, or that their dry run would deny.",
                &["caller", "mode"],
            )?,
            _readiness: AbortOnDropHandle::new(spawn(readiness)),
            member,
        }))
    }

    /// Instances with TLS must prove that they belong to the called service.
    pub(crate) fn channel_options(&self, service: &ServiceName) -> ChannelOptions {
        let credentials = &self.member.credentials;
        ChannelOptions {
            tls: Some(TlsOptions {
                roots: Roots::File(credentials.path(AUTHORITY_FILE)),
                server_name: Some(host_name(service.as_str())),
                identity: Some(Identity {
                    certificates: credentials.path(IDENTITY_FILE),
                    key: credentials.path(IDENTITY_FILE),
                }),
            }),
            ..ChannelOptions::default()
        }
    }
}

impl App {
    /// Makes a service a server of the mesh. `None` if it is not in the mesh.
    pub(crate) fn join_mesh(&self, service: &mut Service) -> Result<Option<ServerTls>, StartError> {
        let membership = match (&service.mesh_role, &self.inner.membership) {
            (Role::ControlPlane(files), _) => return Ok(Some(ServerTls::of_mesh(files.clone()))),
            (Role::Member, Some(membership)) if service.should_register => membership,
            (Role::Member | Role::Outside, _) => return Ok(None),
        };

        let (name, identity) = (&service.name, &membership.member.service);
        if identity.as_str() != name {
            return Err(StartError::Setting(format!(
                "--mesh-token is a token of {identity}, so this process cannot serve {name}: run \
                 {name} in a process of its own, with the token from `catena ctl mesh token {name}`"
            )));
        }
        if service.tls.is_some() {
            let text = format!("{name} has its own certificate, so it cannot use --mesh-token");
            return Err(StartError::Setting(text));
        }

        let guard = Guard::new(membership.denied.clone());
        self.follow_rules(name.clone(), guard.clone());
        service.guard = Some(guard);
        let files = server_files(&membership.member.credentials);
        Ok(Some(ServerTls::of_mesh(files)))
    }

    fn follow_rules(&self, service: String, guard: Arc<Guard>) {
        let (settings, health) = (&self.inner.settings, self.health());
        let store = StoreOptions::new(self.kv(), &settings.namespace, APPLICATION, "reader");
        let keys = settings.keyring.clone();
        health.set(RULES, Err("not read yet".to_owned()));

        let task = AbortOnDropHandle::new(spawn(async move {
            let mut rules = Followed::start(store, keys, Rules::read);
            // The problems are sent after each change of the value.
            while rules.problems.changed().await.is_ok() {
                let value = rules.value.borrow().clone();
                let state = value.map(|rules| guard.set(&rules.of(&service)));
                health.set(
                    RULES,
                    state.ok_or_else(|| rules.problems.borrow().join("; ")),
                );
            }
        }));
        self.on_stop(async { drop(task) });
    }
}

fn server_files(credentials: &Credentials) -> ServerTlsFiles {
    ServerTlsFiles {
        certificate: credentials.path(IDENTITY_FILE),
        key: credentials.path(IDENTITY_FILE),
        client_ca: Some(credentials.path(AUTHORITY_FILE)),
    }
}

/// Fails a readiness check from now on while there is no valid certificate.
pub fn report_certificate(
    health: Health,
    check: &'static str,
    credentials: &Credentials,
) -> BoxFuture<'static, ()> {
    let mut state = credentials.state();
    health.set(check, state.borrow_and_update().clone());
    Box::pin(async move {
        while state.changed().await.is_ok() {
            health.set(check, state.borrow_and_update().clone());
        }
    })
}
