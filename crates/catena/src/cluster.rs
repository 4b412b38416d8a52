//! What `catena cluster` gets from this program: its services, and parts of its other commands.

use std::process::ExitCode;

use anyhow::Result;
use catena_deploy::{Binary, Catalog, ClusterCommand, VariableNames};

use crate::modules;

/// The port of each built-in service. Those without a customary port are below 32768, where Linux
/// takes no ports for outgoing connections.
const PORTS: [(&str, u16); 13] = [
    ("backup", 2390),
    ("order", 2391),
    ("inventory", 2392),
    ("payment", 2393),
    ("notification", 2394),
    ("mesh", 2395),
    ("scaler", 2396),
    ("region", 2397),
    ("collector", 4318),
    ("gateway", 8080),
    ("console", 9000),
    ("user", 50051),
    ("chat", 50061),
];

pub(crate) fn main(command: &ClusterCommand) -> Result<ExitCode> {
    let binary = Binary {
        catalog: Catalog {
            modules: modules::all(),
            ports: &PORTS,
            standard: &["user", "chat", "collector", "console", "backup", "gateway"],
            order_service: "order",
            order_data: "Orders, stock and balances",
        },
        variables: VariableNames {
            auth: catena_ctl::AUTH_VARIABLE,
            bucket: catena_backup::BUCKET_VARIABLE,
            identity: catena_backup::IDENTITY_VARIABLE,
        },
        generate_backup_key: catena_backup::bucket::generate_identity,
        grant: |store, namespace, service| {
            Box::pin(catena_ctl::grant_to_certificate(
                store,
                namespace,
                service,
                modules::all(),
            ))
        },
    };

    catena_deploy::main(command, binary)
}
