//! The control plane as a part of the `catena` program.

use std::{sync::Arc, time::Duration};

use catena_app::{
    Access, App, ConnectionLimits, RunningService, Service, StartError,
    module::{
        Context, DocumentResult, Key, KnownNames, Lookup, Module, Names, Reader, TypedKey, clap,
        parse, report_certificate,
    },
};
use catena_mesh::{APPLICATION, CONTROL_PLANE, Credentials, Keys, Rules};
use tokio::sync::OnceCell;

use crate::{ads::Ads, api::Api, ctl, tokens::Tokens, xds};

const TRUST_DOMAIN: TypedKey<String> = Key::new(
    "trust-domain",
    "NAME",
    "First part of all identities: spiffe://NAME/ns/NAMESPACE/svc/SERVICE. It cannot be changed \
     later",
)
.default("catena.local")
.parse(trust_domain)
.typed();

const CERTIFICATE_LIFETIME: TypedKey<Duration> = Key::duration(
    "certificate-lifetime",
    "24h",
    "Time for which a certificate is valid. It is renewed after two thirds of this time",
)
.parse(|text| parse::duration_between(text, "10s", "2160h"))
.typed();

const XDS_SERVICES: &str = "/envoy.service.discovery.";

fn trust_domain(text: &str) -> Result<String, String> {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    match (1..=255).contains(&text.len()) && text.chars().all(is_valid) {
        true => Ok(text.to_ascii_lowercase()),
        false => Err("expected a domain name such as example.org".to_owned()),
    }
}

/// The control plane of the mesh.
pub struct MeshModule;

#[tonic::async_trait]
impl Module for MeshModule {
    fn name(&self) -> &'static str {
        APPLICATION
    }

    fn registered_name(&self) -> &'static str {
        CONTROL_PLANE
    }

    fn title(&self) -> &'static str {
        "Control plane of the mesh"
    }

    fn serves(&self) -> &'static str {
        "certificates, xDS, /readyz, /metrics"
    }

    fn is_local(&self) -> bool {
        false
    }

    fn settings(&self) -> Vec<Key> {
        vec![TRUST_DOMAIN.key, CERTIFICATE_LIFETIME.key]
    }

    fn tables(&self) -> &'static [&'static str] {
        &["rules"]
    }

    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        Rules::read(documents).map(drop)
    }

    fn names(&self) -> Names {
        Names {
            services: &[
                "rules.KEY",
                "rules.*.allow.*.from.*",
                "rules.*.deny.*.from.*",
            ],
            routes: &[],
            is_critical: true,
        }
    }

    async fn known_names(&self, lookup: &Lookup<'_>) -> KnownNames {
        let with_tokens = lookup.names_below(Keys::of(lookup.namespace()).tokens());
        KnownNames {
            services: with_tokens.await.unwrap_or_default(),
            ..KnownNames::default()
        }
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        if context.keyring().ids().next().is_none() {
            return Err(StartError::Setting(
                "the control plane needs --config-keys FILE, to seal the key of its CA: \
                 create the file with `catena ctl config key FILE`"
                    .to_owned(),
            ));
        }

        let credentials = Credentials::new().map_err(|it| StartError::Setting(format!("{it:#}")));
        let credentials = Arc::new(credentials?);
        let api = Arc::new(Api {
            app: context.app().clone(),
            keyring: context.keyring().clone(),
            trust_domain: context.settings.get(&TRUST_DOMAIN),
            lifetime: context.settings.get(&CERTIFICATE_LIFETIME),
            authority: OnceCell::new(),
            tokens: Tokens::new(context.app()),
            xds: xds::Server::start(context),
        });

        // Callers prove themselves with a token of the mesh, a certificate or the query key.
        let service = Service::new(CONTROL_PLANE)
            .http(api.clone().routes())
            .grpc(Ads(api.xds.clone()))
            .access("/{*rest}", Access::Public)
            .connection_limits(ConnectionLimits::GRPC)
            .without_time_limit(XDS_SERVICES)
            .without_traces()
            .control_plane(&credentials);

        let check = "mesh-authority";
        context.app().assign_check(check, CONTROL_PLANE);
        context.spawn(report_certificate(
            context.app().health(),
            check,
            &credentials,
        ));

        let removed = credentials.clone();
        context.after_shutdown(async move { removed.remove() });
        context.spawn(async move {
            let issue = |key| api.issue(CONTROL_PLANE, key);
            tokio::join!(credentials.keep_renewed(issue), api.tokens.keep_copied());
        });

        // This reports to `catena ctl config` whether a document is accepted.
        let served = context.serve_with_documents(service, Rules::read, |_, _| {});
        served.await
    }

    fn commands(&self) -> Vec<clap::Command> {
        vec![ctl::command()]
    }

    fn read_only_commands(&self) -> Vec<&'static str> {
        ctl::READ_ONLY.to_vec()
    }

    async fn run_command(
        &self,
        app: &App,
        _command: &str,
        flags: &clap::ArgMatches,
    ) -> Result<String, StartError> {
        let text = ctl::run(app, flags).await;
        text.map_err(|error| StartError::Setting(format!("{error:#}")))
    }
}
