//! The console as a part of the `catena` program.

use std::{sync::OnceLock, time::Duration};

use catena_app::{
    Access, RunningService, Service, StartError,
    module::{Context, Examples, Key, KeyPrefix, Module, ModuleSettings, PortFlag, TypedKey},
};

use crate::{
    CONSOLE,
    console::Console,
    routes,
    sources::gateway::{self, Gateway},
};

#[rustfmt::skip]
pub(crate) const GATEWAY: TypedKey<Option<String>> = Key::new("gateway", "URL", "Gateway that the API page sends to; by default the gateway of the same process").parse(gateway::check_url).typed();
#[rustfmt::skip]
pub(crate) const GATEWAY_CA: TypedKey<Option<String>> = Key::new("gateway-ca", "FILE", "CA certificate of the gateway, in PEM format; without it, the system's CAs are trusted").typed();

const SETTINGS: [Key; 2] = [GATEWAY.key, GATEWAY_CA.key];

/// The time limit of requests. Pages have shorter limits for each of their parts; a reconciliation
/// can take this long.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(120);

pub(crate) static OWN_GATEWAY: OnceLock<String> = OnceLock::new();

/// Tells the console the URL of this process's gateway, which starts after it.
pub fn set_gateway(url: &str) {
    OWN_GATEWAY.get_or_init(|| url.to_owned());
}

/// The console.
pub struct ConsoleModule;

#[tonic::async_trait]
impl Module for ConsoleModule {
    fn name(&self) -> &'static str {
        "console"
    }

    fn registered_name(&self) -> &'static str {
        CONSOLE
    }

    fn title(&self) -> &'static str {
        "Console"
    }

    fn serves_grpc(&self) -> bool {
        false
    }

    fn serves(&self) -> &'static str {
        "/console/, /readyz, /metrics"
    }

    fn settings(&self) -> Vec<Key> {
        SETTINGS.to_vec()
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        Gateway::new(settings).map(drop)
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let console = Console::new(context)?;
        if context.app().authenticator().is_some() {
            context.spawn(console.clone().learn_query_key());
        }
        let closing = console.clone();
        context.after_shutdown(async move { closing.close().await });
        // The routes check the token themselves, because browsers send it in a cookie.
        let service = Service::new(CONSOLE)
            .http(routes::router(console))
            .access("/", Access::Public)
            .access("/console/{*rest}", Access::Public)
            .time_limit(TIME_LIMIT)
            .without_mesh()
            .without_traces();
        context.serve(service).await
    }

    fn key_prefixes(&self) -> &'static [KeyPrefix] {
        const { &[KeyPrefix::visible(crate::KEY_ROOT)] }
    }

    fn port_flag(&self) -> Option<PortFlag> {
        Some(PortFlag {
            name: "console-port",
            default: 9000,
            has_fallback: true,
        })
    }

    fn examples(&self, examples: &mut Examples) {
        let page = format!("Console: http://{}/console/", examples.address);
        examples.pages.insert(0, page);
    }
}
