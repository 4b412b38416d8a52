//! The console as a part of the `catena` program.

use catena_app::{
    Access, RunningService, Service, StartError,
    module::{Context, Examples, Key, Module, ModuleSettings, PortFlag},
};

use crate::{
    CONSOLE,
    console::Console,
    routes,
    sources::gateway::{GATEWAY, GATEWAY_CA, Gateway},
    timeouts::TIME_LIMIT,
};

const SETTINGS: [Key; 2] = [GATEWAY.key, GATEWAY_CA.key];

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
