//! The order service as a part of the `catena` program.

use std::{sync::Arc, time::Duration};

use catena_api::{
    inventory::inventory_client::InventoryClient,
    order::{
        order_operations_server::OrderOperationsServer, orders_server::OrdersServer,
        queue_operations_server::QueueOperationsServer,
    },
};
use catena_app::{
    App, Problem, RunningService, StartError,
    module::{
        Context, DatabaseFile, Examples, Key, Module, Parts, TypedKey, clap, database_key, parse,
        shards_key,
    },
};
use catena_client::request;
use catena_console::section::Section;
use catena_data::{Cache, Redis, RedisUrl, sqlite_file};
use catena_key_roots::Root;
use catena_queue::{Queue, Schedule};
use catena_telemetry::metrics::prometheus::IntGaugeVec;

use super::{
    api::Api,
    book::{OrderBook, TABLES},
    ctl,
    intake::Intake,
    ledgers::{INVENTORY, Ledgers},
    operations::Operations,
    overdue::OverdueSteps,
    queue_operations,
    reconciliation::{Reconciler, ScheduledRun},
    saga::Timeouts,
    stock::{FRESH_FOR, StockCache},
};
use crate::chain::{self, Callers, messages::ORDER_REPLIES};

const DATABASE: TypedKey<String> = database_key("sqlite:orders.db").typed();

const SHARDS: TypedKey<String> = shards_key().typed();

const REDIS: TypedKey<Option<String>> = Key::new(
    "redis",
    "URL",
    "Redis through which the instances share prices and stock",
)
.parse(redis_url)
.redact(parse::without_password)
.typed();

const STEP_TIMEOUT: TypedKey<Duration> = Key::duration(
    "step-timeout",
    "30s",
    "Timeout after which an unanswered step is retried; also the time between reconciliations",
)
.typed();

const PAYMENT_TIMEOUT: TypedKey<Duration> = Key::duration(
    "payment-timeout",
    "15m",
    "Time after which an order that is not paid is cancelled",
)
.typed();

const MANUAL_AFTER: TypedKey<Duration> = Key::duration(
    "manual-after",
    "24h",
    "Time in one state after which an order needs manual repair",
)
.typed();

fn redis_url(url: &str) -> Result<String, String> {
    if !url.is_empty() {
        RedisUrl::from(url.to_owned())
            .check()
            .map_err(|error| error.to_string())?;
    }
    Ok(url.to_owned())
}

/// The order service.
pub struct OrderModule;

#[tonic::async_trait]
impl Module for OrderModule {
    fn name(&self) -> &'static str {
        "order"
    }

    fn registered_name(&self) -> &'static str {
        TABLES.owner()
    }

    fn title(&self) -> &'static str {
        "Order service"
    }

    fn key_roots(&self) -> &'static [Root] {
        &crate::key_roots::ORDER_CHAIN
    }

    fn add_parts(&self, app: &App, parts: &mut Parts) {
        parts.add::<dyn Section>(Arc::new(super::console::OrderSection::new(app)));
    }

    fn serves(&self) -> &'static str {
        "catena.order.v1.Orders, health, reflection, /readyz, /metrics"
    }

    fn settings(&self) -> Vec<Key> {
        vec![
            DATABASE.key,
            SHARDS.key,
            REDIS.key,
            STEP_TIMEOUT.key,
            PAYMENT_TIMEOUT.key,
            MANUAL_AFTER.key,
        ]
    }

    fn grpc_services(&self) -> &'static [&'static str] {
        &["catena.order.v1.Orders"]
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let (app, settings, metrics) = (context.app(), &context.settings, context.app().metrics());
        let messaging = chain::open(
            context,
            &TABLES,
            &DATABASE,
            "--order-database and --order-shards",
            &settings.get(&SHARDS),
        )
        .await?;

        let step = settings.get(&STEP_TIMEOUT);
        let book = OrderBook {
            shards: messaging.shards().clone(),
            timeouts: Timeouts {
                step,
                payment: settings.get(&PAYMENT_TIMEOUT),
                manual: settings.get(&MANUAL_AFTER),
            },
            transitions: metrics.counters(
                "catena_order_transitions_total",
                "Orders that have entered a state in this process.",
                &["state"],
            )?,
        };

        let reconciler = Reconciler {
            book: book.clone(),
            ledgers: Ledgers::new(app)?,
            findings: metrics.counters(
                "catena_order_findings_total",
                "Findings of the reconciliation: repaired or unresolved.",
                &["result"],
            )?,
        };

        // A counter that begins at 0 shows its first increase.
        book.transitions.with_label_values(&["MANUAL"]);
        reconciler.findings.with_label_values(&["unresolved"]);

        let scheduled = ScheduledRun {
            reconciler: reconciler.clone(),
            next_audit: None,
            known: Vec::new(),
        };
        messaging.repeat(
            "reconcile orders",
            Schedule::Every(step),
            Box::new(scheduled),
        );

        messaging.repeat(
            "repeat overdue steps",
            Schedule::Every(step / 4),
            Box::new(OverdueSteps {
                book: book.clone(),
                ledgers: reconciler.ledgers.clone(),
            }),
        );
        messaging.consume(ORDER_REPLIES, book.clone())?;

        let open_orders = metrics.gauges(
            "catena_orders",
            "Orders in each state that is not final, in all shards.",
            &["state"],
        )?;
        app.report_problem(self.registered_name(), manual_orders(&open_orders));
        context.spawn(book.clone().count_open_orders(open_orders));
        context.spawn(announce_queue(
            app.clone(),
            messaging.queue(),
            app.queue_url()?.to_owned(),
        ));

        let stock = StockCache {
            cache: cache(context)?,
            inventory: InventoryClient::new(app.grpc_client(INVENTORY)?),
        };
        let (intake, writers) = Intake::new(book.clone());
        for writer in writers {
            context.spawn(writer);
        }

        let api = Api {
            intake,
            book,
            stock,
            messaging,
            callers: Callers::of(app),
            closing: app.closing(),
        };

        let service = chain::service(TABLES.owner())
            .grpc(OrdersServer::new(api))
            .grpc(OrderOperationsServer::new(Operations(reconciler)))
            .grpc(QueueOperationsServer::new(queue_operations::Operations {
                app: app.clone(),
                url: app.queue_url()?.to_owned(),
            }))
            .without_time_limit("/catena.order.v1.Orders/Follow")
            .without_time_limit("/catena.order.v1.QueueOperations/")
            .without_time_limit("/catena.order.v1.OrderOperations/");
        context.serve(service).await
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(chain::database("orders.db"))
    }

    fn queue(&self) -> Option<&'static str> {
        Some(chain::SYSTEM)
    }

    fn examples(&self, examples: &mut Examples) {
        let Examples {
            gateway,
            curl,
            token,
            ..
        } = &*examples;

        let headers = "-H 'content-type: application/json' -H 'idempotency-key: first'";
        let commands = [
            format!(
                r#"{curl} -X POST {gateway}/orders{token} {headers} -d '{{"items":[{{"sku":"tea","quantity":2}}]}}'"#
            ),
            format!(
                "{curl} -N {gateway}/orders/latest/events{token} -H 'accept: text/event-stream'"
            ),
        ];
        examples.commands.extend(commands);
    }

    fn commands(&self) -> Vec<clap::Command> {
        ctl::commands()
    }

    fn read_only_commands(&self) -> Vec<&'static str> {
        ctl::READ_ONLY.to_vec()
    }

    async fn run_command(
        &self,
        app: &App,
        command: &str,
        flags: &clap::ArgMatches,
    ) -> Result<String, StartError> {
        ctl::run(app, command, flags).await
    }
}

/// The orders that wait for a manual repair. `open_orders` has the number of orders in each state.
fn manual_orders(open_orders: &IntGaugeVec) -> Problem {
    let manual = open_orders.with_label_values(&["MANUAL"]);
    Problem {
        subject: "MANUAL orders",
        advice: "`catena ctl order ls --state manual` lists them; retry or resolve each one",
        count: Box::new(move || manual.get().unsigned_abs()),
    }
}

fn cache(context: &Context<'_>) -> Result<Cache, StartError> {
    let cache = Cache::new(FRESH_FOR);
    let Some(url) = context.settings.get(&REDIS) else {
        return Ok(cache);
    };
    let redis = Redis::connect(&url.into())
        .map_err(|error| StartError::Setting(format!("--order-redis: {error}")))?;
    Ok(cache.with_redis(
        redis,
        &format!("catena:{}:stock:", context.app().namespace()),
    ))
}

/// Writes the URL of the queue to the store, so that `catena ctl queue` finds it. An instance whose queue is
/// refused must not direct repairs to that queue.
async fn announce_queue(app: App, queue: Arc<dyn Queue>, url: String) {
    while queue.is_full().await.is_err() {
        tokio::time::sleep(Duration::from_millis(250)).await;
    }

    let file = sqlite_file(&url).and_then(|file| std::path::absolute(file).ok());
    let url = file.map_or_else(
        || parse::without_password(&url),
        |file| catena_util::sqlite_url(&file),
    );
    while app
        .kv()
        .put(request::put(
            chain::queue_location(app.namespace()),
            url.clone(),
        ))
        .await
        .is_err()
    {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
