//! The list of built-in services. The commands know nothing else about them.

use std::sync::OnceLock;

use catena_app::module::{Module, Offer, Values};

/// The built-in services.
static MODULES: &[&dyn Module] = &[
    &catena_gateway::GatewayModule,
    &catena_services::user::UserModule,
    &catena_services::chat::ChatModule,
    &catena_services::InventoryModule,
    &catena_services::PaymentModule,
    &catena_services::NotificationModule,
    &catena_services::OrderModule,
    &catena_collector::CollectorModule,
    &catena_console::ConsoleModule,
    &catena_backup::BackupModule,
    &catena_mesh_control::MeshModule,
    &catena_scaler::ScalerModule,
    &catena_regions::RegionModule,
];

/// [`MODULES`] and the added services. It is static because clap builds commands without arguments.
static IN_USE: OnceLock<Vec<&'static dyn Module>> = OnceLock::new();

/// Adds services to [`MODULES`], before the command line is parsed.
pub(crate) fn extend(more: &[&'static dyn Module]) {
    IN_USE.get_or_init(|| with_declared_keys([MODULES, more].concat()));
}

/// All services of this program.
pub(crate) fn all() -> &'static [&'static dyn Module] {
    IN_USE.get_or_init(|| with_declared_keys(MODULES.to_vec()))
}

fn with_declared_keys(modules: Vec<&'static dyn Module>) -> Vec<&'static dyn Module> {
    catena_key_roots::declare(modules.iter().flat_map(|module| module.key_roots()));
    modules
}

/// The names of these services, separated by commas and spaces.
pub(crate) fn names(modules: &[&dyn Module]) -> String {
    let names: Vec<&str> = modules.iter().map(|module| module.name()).collect();
    names.join(", ")
}

/// The services that `catena up` and `catena dev` start with these settings.
pub(crate) fn started(values: &Values) -> Vec<&'static dyn Module> {
    let offer = Offer::of(values);
    local()
        .iter()
        .copied()
        .filter(|module| !offer.omits(*module))
        .collect()
}

/// The services that `catena up` and `catena dev` can run.
pub(crate) fn local() -> &'static [&'static dyn Module] {
    static LOCAL: OnceLock<Vec<&'static dyn Module>> = OnceLock::new();
    LOCAL.get_or_init(|| all().iter().copied().filter(|it| it.is_local()).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn writers_of_keys_are_built_in_services() {
        let modules = super::all();
        for root in catena_key_roots::all() {
            for writer in root.writers {
                let is_known = modules.iter().any(|module| module.name() == *writer);
                assert!(is_known, "{}: {writer}", root.prefix);
            }
        }
    }
}
