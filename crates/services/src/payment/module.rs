//! The payment service as a part of the `catena` program.

use std::path::Path;

use catena_api::{ledger::ledger_server::LedgerServer, payment::payments_server::PaymentsServer};
use catena_app::{
    RunningService, StartError,
    module::{Context, DatabaseFile, Key, Module, ModuleSettings, TypedKey, database_key, parse},
};
use catena_data::Tables;
use catena_queue::Schedule;

use super::{
    balances::{self, Balances},
    charge,
    charges::Charges,
    provider::{self, Provider},
};
use crate::chain::{self, Callers, Ledger, chain_key, messages::PAYMENT_COMMANDS};

const TABLES: Tables = Tables::new(
    "catena-payment",
    &[
        // `deposited` is all money that was ever added, for the audit.
        "CREATE TABLE balances (user_name {key} NOT NULL PRIMARY KEY, cents BIGINT NOT NULL, \
         deposited BIGINT NOT NULL)",
        // `due_ms` is the time of the next call to the provider, or 0.
        "CREATE TABLE charges (order_id {id}, user_name {key} NOT NULL, cents BIGINT NOT NULL, state BIGINT NOT NULL,
            is_external BIGINT NOT NULL, wants_refund BIGINT NOT NULL, failures BIGINT NOT NULL, due_ms BIGINT NOT NULL)",
        "CREATE INDEX charges_by_due_time ON charges (due_ms)",
        "ALTER TABLE charges ADD COLUMN trace {text}",
        "ALTER TABLE charges ADD COLUMN attempts BIGINT NOT NULL DEFAULT 0",
        "ALTER TABLE charges ADD COLUMN is_refund_refused BIGINT NOT NULL DEFAULT 0",
    ],
);

const DATABASE: TypedKey<String> = database_key("sqlite:payments.db").typed();

const PROVIDER: TypedKey<Option<String>> = Key::new(
    "provider",
    "URL",
    "HTTP payment provider; without one, orders are paid from balances in the database",
)
.parse(provider::check_url)
.typed();

const PROVIDER_TOKEN: TypedKey<Option<String>> = Key::new(
    "provider-token",
    "TOKEN",
    "Bearer token for the payment provider",
)
.parse(provider::check_token)
.redact(parse::hidden)
.typed();

const EXAMPLES: TypedKey<bool> = Key::boolean(
    "examples",
    "Give the user guest a balance of 100,000 cents, if it has none",
)
.typed();

/// The payment service.
pub struct PaymentModule;

#[tonic::async_trait]
impl Module for PaymentModule {
    fn name(&self) -> &'static str {
        "payment"
    }

    fn registered_name(&self) -> &'static str {
        TABLES.owner()
    }

    fn title(&self) -> &'static str {
        "Payment service"
    }

    fn serves(&self) -> &'static str {
        "catena.payment.v1.Payments, health, reflection, /readyz, /metrics"
    }

    fn settings(&self) -> Vec<Key> {
        vec![DATABASE.key, PROVIDER.key, PROVIDER_TOKEN.key, EXAMPLES.key]
    }

    fn grpc_services(&self) -> &'static [&'static str] {
        &["catena.payment.v1.Payments"]
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        match (settings.get(&PROVIDER), settings.get(&PROVIDER_TOKEN)) {
            (None, Some(_)) => Err("--payment-provider-token needs --payment-provider".to_owned()),
            _ => Ok(()),
        }
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let messaging = chain::open(context, &TABLES, &DATABASE, "--payment-database", "").await?;
        let (database, settings) = (messaging.database().clone(), &context.settings);
        if settings.get(&PROVIDER).is_none() {
            let unknown =
                |error| StartError::Setting(format!("cannot read the last charge: {error}"));
            if provider::was_used(&database).await.map_err(unknown)? {
                return Err(StartError::Setting(
                    "the last order was charged by a provider: set --payment-provider to its URL, \
                     or to `none` to pay new orders from balances"
                        .to_owned(),
                ));
            }
        }

        if settings.get(&EXAMPLES) {
            messaging.once("create the example balance", balances::create_example);
        }

        let url = settings.get(&PROVIDER).filter(|url| url != provider::NONE);
        if let Some(url) = &url {
            let provider = Provider::new(
                database.clone(),
                url,
                settings.get(&PROVIDER_TOKEN),
                context.app().tracer(TABLES.owner()),
            );

            let provider = provider
                .map_err(|cause| StartError::Setting(format!("--payment-provider: {cause}")))?;
            messaging.repeat(
                "settle charges",
                Schedule::Signal(provider::SIGNAL),
                Box::new(provider),
            );
        }
        messaging.consume(PAYMENT_COMMANDS, Charges::new(url.is_some()))?;

        let balances = Balances {
            database: database.clone(),
            callers: Callers::of(context.app()),
        };

        let ledger = Ledger {
            database,
            key: chain_key(context.app()),
            list: charge::LIST,
            audits: charge::audits(),
        };
        let service = chain::service(TABLES.owner()).grpc(PaymentsServer::new(balances));
        context.serve(service.grpc(LedgerServer::new(ledger))).await
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(chain::database("payments.db"))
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
