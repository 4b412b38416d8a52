//! The inventory service as a part of the `catena` program.

use std::path::Path;

use catena_api::{
    inventory::inventory_server::InventoryServer, ledger::ledger_server::LedgerServer,
};
use catena_app::{
    RunningService, StartError,
    module::{Context, DatabaseFile, Key, Module, TypedKey, database_key},
};
use catena_data::Tables;

use super::{
    products::{self, Products},
    reservations::{self, Reservations},
};
use crate::chain::{self, Callers, Ledger, chain_key, messages::INVENTORY_COMMANDS};

const TABLES: Tables = Tables::new(
    "catena-inventory",
    &[
        // `received` is all stock that was ever added, for the audit.
        "CREATE TABLE products (sku {key} NOT NULL PRIMARY KEY, name {text} NOT NULL, price_cents BIGINT NOT NULL,
            available BIGINT NOT NULL, received BIGINT NOT NULL)",
        "CREATE TABLE reservations (order_id BIGINT NOT NULL, sku {key} NOT NULL, quantity BIGINT NOT NULL,
            state BIGINT NOT NULL, PRIMARY KEY (order_id, sku))",
    ],
);

const DATABASE: TypedKey<String> = database_key("sqlite:inventory.db").typed();

const EXAMPLES: TypedKey<bool> = Key::boolean(
    "examples",
    "Create the products tea, coffee and cake, if they are missing",
)
.typed();

/// The inventory service.
pub struct InventoryModule;

#[tonic::async_trait]
impl Module for InventoryModule {
    fn name(&self) -> &'static str {
        "inventory"
    }

    fn registered_name(&self) -> &'static str {
        TABLES.owner()
    }

    fn title(&self) -> &'static str {
        "Inventory service"
    }

    fn serves(&self) -> &'static str {
        "catena.inventory.v1.Inventory, health, reflection, /readyz, /metrics"
    }

    fn settings(&self) -> Vec<Key> {
        vec![DATABASE.key, EXAMPLES.key]
    }

    fn grpc_services(&self) -> &'static [&'static str] {
        &["catena.inventory.v1.Inventory"]
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let messaging =
            chain::open(context, &TABLES, &DATABASE, "--inventory-database", "").await?;
        let database = messaging.database().clone();
        if context.settings.get(&EXAMPLES) {
            messaging.once("create the example products", products::create_examples);
        }
        messaging.consume(INVENTORY_COMMANDS, Reservations)?;

        let products = Products {
            database: database.clone(),
            callers: Callers::of(context.app()),
        };

        let ledger = Ledger {
            database,
            key: chain_key(context.app()),
            list: reservations::LIST,
            audits: vec![reservations::audit()],
        };
        let service = chain::service(TABLES.owner()).grpc(InventoryServer::new(products));
        context.serve(service.grpc(LedgerServer::new(ledger))).await
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(chain::database("inventory.db"))
    }

    fn queue(&self) -> Option<&'static str> {
        Some(chain::SYSTEM)
    }

    fn local_settings(&self, dir: &Path) -> Vec<(&'static str, String)> {
        let mut settings = Vec::from_iter(self.database().map(|file| file.setting_in(dir)));
        settings.push((EXAMPLES.key.name, "true".to_owned()));
        settings
    }
}
