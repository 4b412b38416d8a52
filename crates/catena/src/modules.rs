//! The list of built-in services. The commands know nothing else about them.

use std::sync::OnceLock;

use catena_app::module::Module;

/// The built-in services.
static MODULES: &[&dyn Module] = &[
    &catena_gateway::GatewayModule,
    &catena_services::user::UserModule,
    &catena_services::chat::ChatModule,
    &catena_services::InventoryModule,
    &catena_services::PaymentModule,
    &catena_services::NotificationModule,
    &catena_services::OrderModule,
    &catena_observe::CollectorModule,
    &catena_console::ConsoleModule,
    &catena_mesh_control::MeshModule,
    &catena_scaler::ScalerModule,
    &catena_regions::RegionModule,
];

/// The list of this program. It is global, because clap builds the commands without arguments.
static IN_USE: OnceLock<Vec<&'static dyn Module>> = OnceLock::new();

/// Adds services to [`MODULES`], before the command line is parsed.
pub(crate) fn extend(more: &[&'static dyn Module]) {
    IN_USE.get_or_init(|| [MODULES, more].concat());
}

/// All services of this program.
pub(crate) fn all() -> &'static [&'static dyn Module] {
    IN_USE.get().map_or(MODULES, Vec::as_slice)
}

/// The services that `catena up` and `catena dev` run.
pub(crate) fn local() -> &'static [&'static dyn Module] {
    static LOCAL: OnceLock<Vec<&'static dyn Module>> = OnceLock::new();
    LOCAL.get_or_init(|| all().iter().copied().filter(|it| it.is_local()).collect())
}

/// The names of these services, separated by commas and spaces.
pub(crate) fn names(modules: &[&dyn Module]) -> String {
    let names: Vec<&str> = modules.iter().map(|module| module.name()).collect();
    names.join(", ")
}
