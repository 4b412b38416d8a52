//! [`GatewayModule`]: what the `catena` program knows about the gateway.

use std::path::Path;

use catena_app::{
    RunningService, Settings, StartError,
    module::{
        Context, DocumentResult, Examples, Key, KnownNames, Lookup, Module, ModuleSettings, Names,
        PortFlag, Reader, Values, check_address,
    },
};
use catena_config::center::invariant::Invariant;
use catena_middleware::observe::AccessFormat;

use super::{start::start, tables};
use crate::{
    LiveFeatureSettings, NAME, ServiceRoutes, admin,
    https::{Certificates, redirect_address},
    key_places::KEY_PLACES,
    routing::{EXTERNAL, document::cross_checks, holes},
    settings::{ACCESS_LOG, ACCESS_LOG_FORMAT, GLOBAL_ENDPOINTS, REGION, SETTINGS, START_PAGE},
    transcode::annotated_routes,
};

/// The gateway.
pub struct GatewayModule;

impl GatewayModule {
    /// Reads the tables of the gateway from its documents.
    #[inline]
    pub fn read_tables(documents: &Reader<'_>) -> DocumentResult<LiveFeatureSettings> {
        tables::read(documents)
    }
}

#[tonic::async_trait]
impl Module for GatewayModule {
    fn name(&self) -> &'static str {
        NAME
    }

    fn title(&self) -> &'static str {
        "Gateway"
    }

    fn serves(&self) -> &'static str {
        "routes, /ping, /docs, /healthz, /readyz"
    }

    fn settings(&self) -> Vec<Key> {
        SETTINGS.to_vec()
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[("listen", "127.0.0.1:8080")]
    }

    fn is_entry_point(&self) -> bool {
        true
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        if settings.get(&ACCESS_LOG).is_none()
            && settings.get(&ACCESS_LOG_FORMAT) != AccessFormat::Json
        {
            return Err(
                "--gateway-access-log-format needs --gateway-access-log, such as stdout".to_owned(),
            );
        }
        if settings.get(&REGION).is_some() != settings.get(&GLOBAL_ENDPOINTS).is_some() {
            let problem = "--gateway-region and --gateway-global-endpoints belong together: set \
                both, or neither";
            return Err(problem.to_owned());
        }
        Ok(())
    }

    fn check_process(&self, values: &Values, process: &Settings) -> Result<(), String> {
        let listen = values.text("gateway.listen");
        if redirect_address(values).is_some_and(|plain| plain == listen && !plain.ends_with(":0")) {
            return Err(format!(
                "{listen} cannot serve both HTTPS and plain HTTP: give --gateway-listen another \
                 port, such as 443"
            ));
        }
        check_address(&admin::address(values), admin::LISTEN_FLAG, process)?;

        let has_tls = !values.text("tls-cert").is_empty();
        Certificates::check(
            &ModuleSettings::of(self, values),
            has_tls,
            process.keyring(),
        )
    }

    fn tables(&self) -> &'static [&'static str] {
        &[
            "routes",
            "groups",
            "descriptor-sets",
            "upstreams",
            "policies",
            "web",
        ]
    }

    fn key_places(&self) -> &'static [(&'static str, &'static [&'static str])] {
        KEY_PLACES
    }

    #[inline]
    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        for (key, warning) in cross_checks::advice(&Self::read_tables(documents)?) {
            documents.advise(&key, warning);
        }
        Ok(())
    }

    fn invariant(&self) -> Option<Invariant> {
        Some(holes::INVARIANT)
    }

    fn names(&self) -> Names {
        Names {
            services: &[
                "routes.*.service",
                "routes.*.services.*",
                "routes.*.services.*.name",
                "routes.*.mirror",
                "routes.*.auth-request.service",
                "groups.*.routes.*.service",
                "groups.*.routes.*.services.*",
                "groups.*.routes.*.services.*.name",
                "groups.*.routes.*.mirror",
                "groups.*.routes.*.auth-request.service",
                "upstreams.KEY",
            ],
            routes: &["policies.paths.*.path", "groups.*.policies.paths.*.path"],
            is_critical: false,
        }
    }

    #[inline]
    async fn known_names(&self, lookup: &Lookup<'_>) -> KnownNames {
        let mut known = KnownNames::default();
        let unused = lookup.unused().await;
        let services =
            ServiceRoutes::new(lookup.modules, |module| !unused.contains(&module.name()));
        let endpoints = services.with_own_endpoints().into_iter();
        known
            .routes
            .extend(endpoints.map(|endpoint| endpoint.path.to_owned()));

        let offered = lookup
            .modules
            .iter()
            .filter(|module| !unused.contains(&module.name()));
        for module in offered.filter(|module| !module.grpc_services().is_empty()) {
            let annotated = annotated_routes(module.descriptors(), module.grpc_services());
            known
                .routes
                .extend(annotated.into_iter().flatten().map(|(_, path, _)| path));
        }

        let table = lookup.table(NAME).await;
        let groups = table["groups"]
            .as_object()
            .into_iter()
            .flat_map(|groups| groups.values());
        let lists = groups.chain([&table]).map(|owner| &owner["routes"]);
        // A single route needs no list.
        for route in lists.flat_map(|list| list.as_array().into_iter().flatten().chain([list])) {
            known
                .routes
                .extend(route["path"].as_str().map(str::to_owned));
            known
                .services
                .extend(route["name"].as_str().map(str::to_owned));
        }
        known.services.insert(EXTERNAL.to_owned());
        known
    }

    #[inline]
    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        start(context).await
    }

    fn port_flag(&self) -> Option<PortFlag> {
        Some(PortFlag {
            name: "http-port",
            default: 8080,
            has_fallback: false,
        })
    }

    fn local_settings(&self, _dir: &Path) -> Vec<(&'static str, String)> {
        vec![(START_PAGE.key.name, "true".to_owned())]
    }

    fn examples(&self, examples: &mut Examples) {
        let Examples {
            gateway,
            curl,
            endpoints,
            commands,
            ..
        } = examples;

        if !examples.token.is_empty() {
            let login = r#"-H 'content-type: application/json' -d '{"username":"alice","password":"secret"}'"#;
            commands.extend([
                format!(
                    "echo secret | catena ctl auth put alice --scope admin --endpoints {endpoints}"
                ),
                format!("{curl} -X POST {gateway}/auth/login {login}"),
            ]);
        }
        commands.push(format!("{curl} {gateway}/ping"));
    }
}
