//! The gateway as a part of the `catena` program.

use std::{ops::RangeInclusive, time::Duration};

use axum::Router;
use catena_api::{example::user_service_server::UserService, user::users_server::Users};
use catena_app::{
    App, Discovery, Outbound, RunningService, ServiceName, StartError, balanced_transport,
    module::{
        Context, DocumentResult, Examples, Key, KeyPrefix, KnownNames, Lookup, Module,
        ModuleSettings, Names, PortFlag, Reader, TypedKey, global_store, parse,
    },
};
use catena_config::ConfigCenter;
use catena_middleware::{
    Limits,
    admit::{body::BodyLimits, target::HeadLimits},
    serve::{ServerTls, ServerTlsFiles},
};
use catena_redis::{Redis, RedisUrl};
use catena_registry::channel::Channel;
use tokio_util::sync::CancellationToken;

use crate::{
    LiveFeatureSettings, LiveFeatures, UserClient, chat, config_api, nacos,
    routes::{Group, auth, openapi, prometheus},
    transcode::{annotated_routes, own_paths},
};

const NAME: &str = "gateway";

/// How often a gateway that is not ready asks the store for instances of built-in services.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// The range of `body-bytes-max`. Each request can use this much memory.
const BODY_BYTES: RangeInclusive<u64> = 1..=64 << 20;

/// The range of `url-bytes-max`. The crate `http` parses no URL of 64 KiB or more.
const URL_BYTES: RangeInclusive<u64> = 256..=65_000;

/// The range of `header-bytes-max`. Each connection can use twice this much memory.
const HEADER_BYTES: RangeInclusive<u64> = 1024..=1 << 20;

/// The range of `headers-max`. hyper reserves room for this many headers for each request.
const HEADERS: RangeInclusive<u64> = 16..=1000;

/// The readiness check that fails until the gateway has something to pass requests on to.
const DISCOVERY_CHECK: &str = "discovery";

/// Interval between checks whether the user service has an instance.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(250);

#[rustfmt::skip]
const TLS_CERT: TypedKey<String> = Key::new("tls-cert", "FILE", "Certificate, in PEM format; the gateway then serves only HTTPS. A renewed certificate needs no restart").typed();
#[rustfmt::skip]
const TLS_KEY: TypedKey<String> = Key::new("tls-key", "FILE", "Key of the certificate in --gateway-tls-cert, in PEM format").typed();
#[rustfmt::skip]
const TLS_CLIENT_CA: TypedKey<String> = Key::new("tls-client-ca", "FILE", "Require clients to present a certificate that is signed by the authority in this file, in PEM format").typed();
#[rustfmt::skip]
const BODY_BYTES_MAX: TypedKey<u64> = Key::new("body-bytes-max", "BYTES", "Maximum size of a request body")
    .default("1048576").parse(|text| parse::bytes(text, BODY_BYTES)).live().typed();
#[rustfmt::skip]
const BODY_IDLE: TypedKey<Duration> = Key::duration("body-idle", "10s", "Time limit for the next bytes of a request body to arrive").live().typed();
#[rustfmt::skip]
const URL_BYTES_MAX: TypedKey<usize> = Key::new("url-bytes-max", "BYTES", "Maximum size of the path and query of a request")
    .default("8192").parse(|text| parse::bytes(text, URL_BYTES)).typed();
#[rustfmt::skip]
const HEADER_BYTES_MAX: TypedKey<usize> = Key::new("header-bytes-max", "BYTES", "Maximum size of all header names and values of a request together")
    .default("16384").parse(|text| parse::bytes(text, HEADER_BYTES)).typed();
#[rustfmt::skip]
const HEADERS_MAX: TypedKey<usize> = Key::new("headers-max", "NUMBER", "Maximum number of headers of a request")
    .default("100").parse(|text| parse::number(text, "a number of headers", HEADERS)).typed();
#[rustfmt::skip]
const REQUEST_TIMEOUT: TypedKey<Duration> = Key::duration("request-timeout", "3s", "Time limit for a request, except long polling, streams and configured routes").live().typed();
#[rustfmt::skip]
const CALL_TIMEOUT: TypedKey<Duration> = Key::duration("call-timeout", "2s", "Time limit for each call to the user service").live().typed();
#[rustfmt::skip]
const NACOS: TypedKey<bool> = Key::boolean("nacos", "Also serve configuration documents and the registry to Nacos clients on the gateway's port, below /nacos, and by gRPC 1000 above that port").typed();
#[rustfmt::skip]
const NACOS_LISTEN: Key = Key::new("nacos-listen", "HOST:PORT", "Like --nacos, but at this address, and by gRPC 1000 above its port").parse(nacos::parse_address);
#[rustfmt::skip]
const REDIS: TypedKey<Option<String>> = Key::new("redis", "URL", "Redis server for rate limits and verified tokens that all gateways share: redis://:PASSWORD@HOST:PORT, or rediss://… for TLS")
    .parse(redis_url).redact(catena_text::without_user).typed();
#[rustfmt::skip]
const REGION: TypedKey<Option<String>> = Key::new("region", "NAME", "Region in which this gateway runs; routes with single-writer need it").parse(global_store::region_name).typed();
const GLOBAL_ENDPOINTS: TypedKey<Option<String>> = global_store::ENDPOINTS.typed();

const SETTINGS: [Key; 15] = [
    TLS_CERT.key,
    TLS_KEY.key,
    TLS_CLIENT_CA.key,
    BODY_BYTES_MAX.key,
    BODY_IDLE.key,
    URL_BYTES_MAX.key,
    HEADER_BYTES_MAX.key,
    HEADERS_MAX.key,
    REQUEST_TIMEOUT.key,
    CALL_TIMEOUT.key,
    NACOS.key,
    NACOS_LISTEN,
    REDIS.key,
    REGION.key,
    GLOBAL_ENDPOINTS.key,
];

const KEY_PREFIXES: [KeyPrefix; 4] = [
    KeyPrefix::secret("auth"),
    KeyPrefix::secret("idempotency"),
    KeyPrefix::secret("jobs"),
    KeyPrefix::visible("limits"),
];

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
        "/ping, /user/{id}, /users, /chat, /v1/config/, /healthz, /readyz, /metrics"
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
        let opened = tls_files(settings)?.map(ServerTls::open).transpose();
        opened.map_err(|error| format!("the gateway cannot serve HTTPS: {error}"))?;
        if settings.get(&REGION).is_some() != settings.get(&GLOBAL_ENDPOINTS).is_some() {
            let problem = "--gateway-region and --gateway-global-endpoints belong together: set both, or neither";
            return Err(problem.to_owned());
        }
        Ok(())
    }

    fn tables(&self) -> &'static [&'static str] {
        &["routes", "descriptor-sets", "upstreams", "policies", "web"]
    }

    #[inline]
    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        Self::read_tables(documents).map(drop)
    }

    fn names(&self) -> Names {
        Names {
            services: &[
                "routes.*.service",
                "routes.*.services.*",
                "routes.*.services.*.name",
                "routes.*.mirror",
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
        let configured = configured.chain([&table["routes"]]);
        known
            .routes
            .extend(configured.filter_map(|it| Some(it["path"].as_str()?.to_owned())));
        known
    }

    #[inline]
    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let (app, settings) = (context.app(), &context.settings);
        head_limits(settings).set();
        let has_routes = CancellationToken::new();
        let (users, outbound) = user_client(context, has_routes.clone())?;
        let features = LiveFeatures::with_redis(app, connect_redis(context)?);
        for module in context.modules() {
            let (descriptors, services) = (module.descriptors(), module.grpc_services());
            let served = features.serve_annotated(module.registered_name(), descriptors, services);
            served.map_err(StartError::Setting)?;
        }
        if let Some(region) = settings.get(&REGION) {
            features.routing.join_region(context, region)?;
        }
        let center = catena_app::module::config_center(app.kv(), context.modules(), Some(app));
        let modules = context.modules().iter().map(|module| module.name());
        let nacos = nacos::Server::new(app, center.clone(), modules.collect());
        let routes = own_routes(context, &features, center, &nacos)?;
        let tls = tls_files(settings).map_err(StartError::Setting)?;
        let mut definition = crate::definition(users, routes, Some(features.clone()))
            .threads(catena_middleware::serve::Threads::PerCore)
            .limits(limits(settings))
            .without_time_limit(chat::PATH)
            .without_time_limit(prometheus::PATH)
            .without_time_limit(config_api::PREFIX)
            .without_time_limit(nacos::PREFIX)
            .tls(tls.clone());
        if settings.get(&NACOS) {
            definition = definition.checked_by_handlers(nacos::PREFIX);
        }
        let served = context.serve_with_documents(
            definition,
            Self::read_tables,
            move |running, documents| {
                running.set_limits(limits(&documents.settings));
                outbound.set_limit(documents.settings.get(&CALL_TIMEOUT));
                features.apply(&documents.tables);
                if !documents.tables.routes.rows().is_empty() {
                    has_routes.cancel();
                }
            },
        );
        let running = served.await?;
        let ports = nacos::Ports {
            app,
            server: &nacos,
            tls,
        };
        if let Some(address) = nacos::address(context.values()) {
            ports.serve_at(&address, limits(settings)).await?;
        } else if settings.get(&NACOS) {
            ports.serve_above(running.address()).await;
        }
        Ok(running)
    }

    fn key_prefixes(&self) -> &'static [KeyPrefix] {
        &KEY_PREFIXES
    }

    fn port_flag(&self) -> Option<PortFlag> {
        Some(PortFlag {
            name: "http-port",
            default: 8080,
            has_fallback: false,
        })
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
        if documents.own_keys().iter().any(|key| key == "access") {
            let advice = "has no effect here: write it below the key auth, in the settings that --auth names";
            documents.warn("access", advice);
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
    let chat_service =
        balanced_transport(app.built_in_channel("chat")?, &Outbound::without_limit());
    let mut groups = vec![Group::Config, Group::Chat, Group::Jobs];
    let mut routes = config_api::router(center, app.closing())
        .merge(prometheus::router(app.registry()))
        .merge(chat::router(chat_service, app.closing()));
    if context.settings.get(&NACOS) {
        groups.push(Group::Nacos);
        routes = routes.merge(nacos.router());
    }
    if let Some(authenticator) = app.authenticator() {
        groups.push(Group::Login);
        routes = routes.merge(auth::router(authenticator));
    }
    Ok(routes.merge(openapi::router_with(&groups, features)))
}

/// The client of the user service in this process, or else of its instances in the registry, and
/// the time limit of its calls.
fn user_client(
    context: &Context<'_>,
    has_routes: CancellationToken,
) -> Result<(UserClient, Outbound), StartError> {
    let local = context.local::<dyn UserService>();
    if let Some((example, users)) = local.zip(context.local::<dyn Users>()) {
        let client = UserClient {
            example: example.service,
            users: users.service,
        };
        return Ok((client, users.outbound));
    }
    let (app, outbound) = (context.app(), Outbound::default());
    let channel = app.built_in_channel("user")?;
    let problem = "the gateway has no routes, and no instance of the service \"user\" is known yet: publish routes, or start one with \
                   `catena run user`";
    app.assign_check(DISCOVERY_CHECK, NAME);
    app.health().set(DISCOVERY_CHECK, Err(problem.to_owned()));
    let modules = context.modules().iter();
    let routed = modules.filter(|module| !module.grpc_services().is_empty());
    let routed = routed.map(|module| ServiceName::new(module.registered_name()));
    context.spawn(pass_discovery_check(
        app.clone(),
        channel.clone(),
        routed.collect::<Result<_, _>>()?,
        has_routes,
    ));
    let client = UserClient::remote(balanced_transport(channel, &outbound));
    Ok((client, outbound))
}

/// Waits for the first instance or route. If all of them leave later, the gateway stays ready.
/// `routed` are the other built-in services that have routes.
async fn pass_discovery_check(
    app: App,
    users: Channel,
    routed: Vec<ServiceName>,
    has_routes: CancellationToken,
) {
    let has_instance = async {
        while users.instances().is_empty() {
            tokio::time::sleep(DISCOVERY_INTERVAL).await;
        }
    };
    let has_routed_instance = async {
        loop {
            for service in &routed {
                let found = app.registry().instances(service).await;
                if found.is_ok_and(|found| !found.instances.is_empty()) {
                    return;
                }
            }
            tokio::time::sleep(LOOKUP_INTERVAL).await;
        }
    };
    tokio::select! {
        () = has_instance => {}
        () = has_routed_instance => {}
        () = has_routes.cancelled() => {}
    }
    app.health().set(DISCOVERY_CHECK, Ok(()));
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

fn redis_url(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        let checked = RedisUrl::from(text.to_owned()).check();
        checked.map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

fn tls_files(settings: &ModuleSettings) -> Result<Option<ServerTlsFiles>, String> {
    let [certificate, key, client_ca] =
        [TLS_CERT, TLS_KEY, TLS_CLIENT_CA].map(|key| settings.get(&key));
    ServerTlsFiles::from_settings("--gateway-tls", &certificate, &key, &client_ca)
}

fn head_limits(settings: &ModuleSettings) -> HeadLimits {
    HeadLimits {
        target_bytes: settings.get(&URL_BYTES_MAX),
        header_bytes: settings.get(&HEADER_BYTES_MAX),
        headers: settings.get(&HEADERS_MAX),
    }
}

fn limits(settings: &ModuleSettings) -> Limits {
    Limits {
        body: BodyLimits {
            bytes_max: settings.get(&BODY_BYTES_MAX),
            idle: settings.get(&BODY_IDLE),
        },
        route: Some(settings.get(&REQUEST_TIMEOUT)),
    }
}
