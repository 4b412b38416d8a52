//! The gateway as a part of the `catena` program.

use std::{path::Path, sync::Arc};

use axum::Router;
use catena_api::{example::user_service_server::UserService, user::users_server::Users};
use catena_app::{
    Outbound, RunningService, Settings, StartError,
    auth::AuthSettings,
    balanced_transport,
    module::{
        Context, DocumentResult, Examples, Key, KnownNames, Lookup, Module, ModuleSettings, Names,
        Offer, PortFlag, Reader, Values,
    },
};
use catena_config::ConfigCenter;
use catena_middleware::{
    observe::{AccessFormat, AccessLog},
    serve::Threads,
};
use catena_redis::{Redis, RedisUrl};
use catena_telemetry::metrics::write_samples;
use tokio_util::sync::CancellationToken;

use crate::{
    LiveFeatureSettings, LiveFeatures, UserClient, chat, config_api, cross_checks,
    gateway::definition_of,
    https::{Certificates, redirect_address, redirect_service},
    key_places::KEY_PLACES,
    nacos,
    obstacles::Obstacles,
    readiness,
    routes::{Group, auth, openapi, prometheus},
    routing::{EXTERNAL, StartPage},
    settings::{
        ACCESS_LOG, ACCESS_LOG_FORMAT, CALL_TIMEOUT, GLOBAL_ENDPOINTS, NACOS,
        NACOS_SEPARATE_GROUPS, REDIS, REGION, SETTINGS, START_PAGE, connection_limits, head_limits,
        limits, route_options,
    },
    transcode::{annotated_routes, own_paths},
};

pub(crate) const NAME: &str = "gateway";

const OPEN_CONFIGURATION: &str = "the clients that this route refuses can still replace it, through \
    /v1/config: start the gateways with --auth, or add routes with `status: 403` for \
    /v1/config/{*rest} and, if it is served, /nacos/{*rest}";

/// The gateway.
pub struct GatewayModule;

// `#[inline]` here, and on the routers that `own_routes` calls, lets the binary's crate compile this code.
// It runs rarely, and a build from a checkout does not optimise that crate, which saves build time.
#[tonic::async_trait]
impl Module for GatewayModule {
    fn name(&self) -> &'static str {
        NAME
    }

    fn title(&self) -> &'static str {
        "Gateway"
    }

    fn serves(&self) -> &'static str {
        "routes, /ping, /docs, /v1/config/, /healthz, /readyz, /metrics"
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
        if settings.get(&ACCESS_LOG).is_none() && settings.get(&ACCESS_LOG_FORMAT) != "json" {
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
        let has_tls = !values.text("tls-cert").is_empty();
        Certificates::check(
            &ModuleSettings::of(self, values),
            has_tls,
            process.keyring(),
        )
    }

    fn tables(&self) -> &'static [&'static str] {
        &["routes", "descriptor-sets", "upstreams", "policies", "web"]
    }

    fn key_places(&self) -> &'static [(&'static str, &'static [&'static str])] {
        KEY_PLACES
    }

    #[inline]
    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        for (key, warning) in cross_checks::advice(&Self::read_tables(documents)?) {
            documents.advise(&format!("{NAME}.{key}"), warning);
        }
        Ok(())
    }

    fn names(&self) -> Names {
        Names {
            services: &[
                "routes.*.service",
                "routes.*.services.*",
                "routes.*.services.*.name",
                "routes.*.mirror",
                "routes.*.auth-request.service",
                "upstreams.KEY",
            ],
            routes: &["policies.paths.*.path"],
            is_critical: false,
        }
    }

    #[inline]
    async fn known_names(&self, lookup: &Lookup<'_>) -> KnownNames {
        let mut known = KnownNames::default();
        known
            .routes
            .extend(own_paths().into_iter().map(str::to_owned));

        for module in lookup
            .modules
            .iter()
            .filter(|it| !it.grpc_services().is_empty())
        {
            let annotated = annotated_routes(module.descriptors(), module.grpc_services());
            known
                .routes
                .extend(annotated.into_iter().flatten().map(|(_, path, _)| path));
        }

        let table = lookup.table(NAME).await;
        let configured = table["routes"].as_array().into_iter().flatten();
        // A single route needs no list.
        for route in configured.chain([&table["routes"]]) {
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
        let (app, settings) = (context.app(), &context.settings);
        head_limits(settings).set();
        let (offer, has_routes) = (Offer::of(context.values()), CancellationToken::new());
        context.spawn(offer.clone().record(app.kv(), app.namespace().to_owned()));
        context.spawn(offer.clone().record_omitted(
            app.kv(),
            app.namespace().to_owned(),
            context.modules(),
        ));
        readiness::wait_for_upstreams(context, &offer, has_routes.clone())?;

        let users = offer.has("user").then(|| user_client(context));
        let (users, outbound) = users.transpose()?.unzip();
        let redis = connect_redis(context)?;
        let features = LiveFeatures::with_redis(app, redis.clone());
        for module in context
            .modules()
            .iter()
            .filter(|module| offer.has(module.name()))
        {
            let (descriptors, services) = (module.descriptors(), module.grpc_services());
            let served = features.serve_annotated(module.registered_name(), descriptors, services);
            served.map_err(StartError::Setting)?;
        }

        if settings.get(&START_PAGE) {
            features
                .routing
                .start_page
                .get_or_init(|| StartPage::new(context.values()));
        }
        if let Some(region) = settings.get(&REGION) {
            features.routing.join_region(context, region)?;
        }

        let center = catena_app::module::config_center(app.kv(), context.modules(), Some(app));
        let modules = context.modules().iter().map(|module| module.name());
        let nacos = nacos::Server::new(app, center.clone(), modules.collect())
            .separate_groups(settings.get(&NACOS_SEPARATE_GROUPS));
        let routes = own_routes(context, &features, center, &nacos)?;

        let certificates = Certificates::open(context)
            .await
            .map_err(StartError::Setting)?;
        if let Some(acme) = &certificates.acme {
            features.routing.acme.get_or_init(|| acme.clone());
        }
        let obstacles = report_obstacles(context, &certificates, redis);

        let access_log = open_access_log(context)?;
        let mut definition = definition_of(users, routes, Some(features.clone()))
            .threads(Threads::PerCore)
            .connection_limits(connection_limits(settings))
            .limits(limits(settings))
            .without_time_limit(chat::PATH)
            .without_time_limit(prometheus::PATH)
            .without_time_limit(config_api::PREFIX)
            .without_time_limit(nacos::PREFIX)
            .access_log(access_log.clone());

        if settings.get(&NACOS) {
            definition = definition.checked_by_handlers(nacos::PREFIX);
        }

        let for_hosts = certificates.clone();
        let served = context.serve_with_documents(
            certificates.add_to(definition),
            table_reader(context, obstacles.clone()),
            move |running, documents| {
                running.set_limits(limits(&documents.settings));
                if let Some(outbound) = &outbound {
                    outbound.set_limit(documents.settings.get(&CALL_TIMEOUT));
                }
                features.apply_with(&documents.tables, route_options(&documents.settings));
                obstacles.apply(&documents.tables);
                for_hosts.set_hosts(documents.tables.routes.hosts());
                if !documents.tables.routes.rows().is_empty() {
                    has_routes.cancel();
                }
            },
        );

        let running = served.await?;
        serve_plain_http(context, &running, &certificates, access_log).await?;

        let ports = nacos::Ports {
            app,
            server: &nacos,
            certificates: &certificates,
        };
        if let Some(address) = nacos::address(context.values()) {
            ports.serve_at(&address, limits(settings)).await?;
        } else if settings.get(&NACOS) {
            ports.serve_above(running.address()).await;
        }
        Ok(running)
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

impl GatewayModule {
    /// Reads the tables of the gateway from its documents.
    #[inline]
    pub fn read_tables(documents: &Reader<'_>) -> DocumentResult<LiveFeatureSettings> {
        let tables: LiveFeatureSettings = documents.get(NAME)?;
        for (table, warnings) in [
            ("routes", tables.routes.warnings()),
            ("upstreams", tables.upstreams.warnings()),
            ("policies", tables.policies.warnings()),
            ("web", tables.web.warnings()),
        ] {
            for (path, warning) in warnings {
                documents.warn(&format!("{NAME}.{table}.{path}"), warning);
            }
        }

        cross_checks::warn(documents)?;

        if documents.own_keys().iter().any(|key| key == "access") {
            let advice = "has no effect here: write it below the key auth, in the settings that \
                --auth names";
            documents.warn("access", advice);
        }
        Ok(tables)
    }
}

fn report_obstacles(
    context: &Context<'_>,
    certificates: &Certificates,
    redis: Option<Redis>,
) -> Arc<Obstacles> {
    let obstacles = Obstacles::new(
        route_options(&context.settings).folders,
        certificates.clone(),
    );
    if let Some(redis) = redis {
        context.spawn(obstacles.clone().check_redis(redis));
    }

    let measured = obstacles.clone();
    context
        .app()
        .report_failing_settings(NAME, Box::new(move || measured.current()));
    obstacles
}

/// Like [`GatewayModule::read_tables`], with the warnings that depend on this process.
fn table_reader(
    context: &Context<'_>,
    obstacles: Arc<Obstacles>,
) -> impl Fn(&Reader<'_>) -> DocumentResult<LiveFeatureSettings> + use<> {
    let mut open_paths = Vec::new();
    let authenticator = context.app().authenticator();
    if authenticator.is_none() {
        open_paths.push("/v1/config/default/gateway/routes.yaml");
        open_paths.extend(
            context
                .settings
                .get(&NACOS)
                .then_some("/nacos/v1/cs/configs"),
        );
    }

    move |documents| {
        let tables = GatewayModule::read_tables(documents)?;
        for (key, problem) in obstacles.find(&tables) {
            documents.advise(&key, problem);
        }
        for index in open_paths
            .iter()
            .filter_map(|path| tables.routes.fails_to_restrict(path))
        {
            documents.advise(&format!("{NAME}.routes.{index}.path"), OPEN_CONFIGURATION);
        }

        let compare =
            |auth: Option<&AuthSettings>| Some(cross_checks::about_access_rules(&tables, auth?));
        let about_access = authenticator
            .as_ref()
            .and_then(|it| it.with_settings(compare));
        for (key, warning) in about_access.unwrap_or_default() {
            documents.advise(&format!("{NAME}.{key}"), warning);
        }
        Ok(tables)
    }
}

/// The routes that the gateway serves itself, apart from those for users.
#[inline]
fn own_routes(
    context: &Context<'_>,
    features: &LiveFeatures,
    center: ConfigCenter,
    nacos: &nacos::Server,
) -> Result<Router, StartError> {
    let app = context.app();
    let offer = Offer::of(context.values());
    let mut groups = vec![
        Group::Process,
        Group::Documentation,
        Group::Config,
        Group::Jobs,
    ];

    let mut routes =
        config_api::router(center, app.closing()).merge(prometheus::router(app.registry()));
    if offer.has("user") {
        groups.push(Group::Users);
    }
    if offer.has("chat") {
        let service = balanced_transport(app.built_in_channel("chat")?, &Outbound::without_limit());
        groups.push(Group::Chat);
        routes = routes.merge(chat::router(service, app.closing()));
    }

    if context.settings.get(&NACOS) {
        groups.push(Group::Nacos);
        routes = routes.merge(nacos.router());
    }
    if let Some(authenticator) = app.authenticator() {
        groups.push(Group::Login);
        routes = routes.merge(auth::router(authenticator));
    }

    Ok(routes.merge(openapi::router_of(
        groups,
        features.routing.annotated.clone(),
    )))
}

/// The client of the user service in this process, or else of its instances in the registry, and
/// the time limit of its calls.
fn user_client(context: &Context<'_>) -> Result<(UserClient, Outbound), StartError> {
    let local = context.local::<dyn UserService>();
    if let Some((example, users)) = local.zip(context.local::<dyn Users>()) {
        let client = UserClient {
            example: example.service,
            users: users.service,
        };
        return Ok((client, users.outbound));
    }
    let (channel, outbound) = (context.app().built_in_channel("user")?, Outbound::default());
    let client = UserClient::remote(balanced_transport(channel, &outbound));
    Ok((client, outbound))
}

/// Connects to Redis, and shares verified tokens there if there are keys to sign the entries.
fn connect_redis(context: &Context<'_>) -> Result<Option<Redis>, StartError> {
    let Some(url) = context.settings.get(&REDIS) else {
        return Ok(None);
    };

    let redis = Redis::connect(&RedisUrl::from(url));
    let redis = redis.map_err(|error| StartError::Setting(error.to_string()))?;
    let keys = context.keyring();
    match context.app().authenticator() {
        Some(_) if keys.ids().next().is_none() => tracing::info!(
            "verified tokens are not shared through Redis, because there are no keys to sign them; \
             to share them, set --config-keys"
        ),
        Some(authenticator) => authenticator.share_verified_tokens(redis.clone(), keys.clone()),
        None => {}
    }
    Ok(Some(redis))
}

/// Opens the port for plain HTTP. Orders of certificates begin when it can answer their challenges.
async fn serve_plain_http(
    context: &Context<'_>,
    gateway: &RunningService,
    certificates: &Certificates,
    access_log: Option<AccessLog>,
) -> Result<(), StartError> {
    let (app, acme) = (context.app(), &certificates.acme);
    if let Some(address) = redirect_address(context.values()) {
        let service = redirect_service(app, &address, gateway.address().port(), acme.clone());
        let (service, limits) = (
            service.with_access_log(access_log),
            connection_limits(&context.settings),
        );
        app.serve_plain(&address, "--gateway-redirect-listen", service, limits)
            .await?;
    }
    if let Some(acme) = acme {
        context.spawn(acme.clone().run());
    }
    Ok(())
}

fn open_access_log(context: &Context<'_>) -> Result<Option<AccessLog>, StartError> {
    let Some(output) = context.settings.get(&ACCESS_LOG) else {
        return Ok(None);
    };

    let format = match context.settings.get(&ACCESS_LOG_FORMAT).as_str() {
        "combined" => AccessFormat::Combined,
        _ => AccessFormat::Json,
    };
    let log = AccessLog::open(&output, format).map_err(|error| {
        StartError::Setting(format!(
            "cannot write --gateway-access-log {output}: {error}"
        ))
    })?;

    let (measured, flushed) = (log.clone(), log.clone());
    context.app().metrics().add_writer(move |text| {
        let help = "Lines of the access log that could not be written.";
        write_samples(
            text,
            "catena_access_log_dropped_total",
            help,
            [([], measured.dropped())],
        );
    });

    context.after_shutdown(async move {
        if let Err(error) = flushed.flush().await {
            tracing::error!(%error, "cannot write the last lines of the access log");
        }
    });
    context.spawn(log.clone().run());
    Ok(Some(log))
}
