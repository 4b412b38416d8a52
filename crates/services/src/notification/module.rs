//! The notification service as a part of the `catena` program.

use std::{sync::Arc, time::Duration};

use catena_api::{
    ledger::ledger_server::LedgerServer, notification::notifications_server::NotificationsServer,
};
use catena_app::{
    RunningService, StartError,
    module::{Context, DatabaseFile, Key, Module, ModuleSettings, TypedKey, database_key, parse},
};
use catena_data::Tables;
use catena_queue::Schedule;
use catena_util::secrets::without_paths;

use super::{
    inbox::{self, Expiry, Inbox},
    ledger::ResultLedger,
    streams::Streams,
    webhooks::{self, Receiver},
};
use crate::chain::{self, Callers, chain_key, messages::ORDER_RESULTS};

const TABLES: Tables = Tables::new(
    "catena-notification",
    &[
        "CREATE TABLE order_notifications (id {serial}, user_name {key} NOT NULL, order_id {key} NOT NULL, state {key} NOT NULL,
            reason {key} NOT NULL, created_ms BIGINT NOT NULL)",
        "CREATE INDEX order_notifications_by_user ON order_notifications (user_name, id)",
        "CREATE INDEX order_notifications_by_time ON order_notifications (created_ms)",
        // `receiver` is the position of the URL in the settings, so that a wrong URL can be corrected.
        "CREATE TABLE order_webhooks (id {serial}, receiver BIGINT NOT NULL, event_id {key} NOT NULL, body {bytes} NOT NULL,
            failures BIGINT NOT NULL, created_ms BIGINT NOT NULL, due_ms BIGINT NOT NULL)",
        "CREATE INDEX order_webhooks_by_due_time ON order_webhooks (receiver, due_ms)",
        "ALTER TABLE order_webhooks ADD COLUMN trace {text}",
        "CREATE INDEX order_notifications_by_order ON order_notifications (order_id)",
        // A webhook stays with its URL if the list changes. `receiver` counts only if the URL is gone.
        "ALTER TABLE order_webhooks ADD COLUMN url_hash BIGINT NOT NULL DEFAULT 0",
        "CREATE INDEX order_webhooks_by_url ON order_webhooks (url_hash, due_ms)",
    ],
);

const DATABASE: TypedKey<String> = database_key("sqlite:notifications.db").typed();

const WEBHOOKS: TypedKey<String> = Key::new(
    "webhooks",
    "URLS",
    "URLs that get the result of every order, separated by commas",
)
.parse(webhooks::check_urls)
.redact(without_paths)
.typed();

const WEBHOOK_SECRET: TypedKey<String> = Key::new(
    "webhook-secret",
    "SECRETS",
    "Key that signs webhooks: whsec_ and at least 24 bytes in base64. Give one for all URLs, or \
     one for each, separated by commas. To rotate a key, give the new and the old one, separated \
     by a space",
)
.parse(webhooks::check_secrets)
.redact(parse::hidden)
.typed();

const RETENTION: TypedKey<Duration> = Key::duration(
    "retention",
    "720h",
    "How long notifications are kept and webhooks are retried",
)
.typed();

/// The notification service.
pub struct NotificationModule;

#[tonic::async_trait]
impl Module for NotificationModule {
    fn name(&self) -> &'static str {
        "notification"
    }

    fn registered_name(&self) -> &'static str {
        TABLES.owner()
    }

    fn title(&self) -> &'static str {
        "Notification service"
    }

    fn serves(&self) -> &'static str {
        "catena.notification.v1.Notifications, health, reflection, /readyz, /metrics"
    }

    fn settings(&self) -> Vec<Key> {
        vec![
            DATABASE.key,
            WEBHOOKS.key,
            WEBHOOK_SECRET.key,
            RETENTION.key,
        ]
    }

    fn grpc_services(&self) -> &'static [&'static str] {
        &["catena.notification.v1.Notifications"]
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        webhooks::with_keys(&settings.get(&WEBHOOKS), &settings.get(&WEBHOOK_SECRET)).map(drop)
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let messaging =
            chain::open(context, &TABLES, &DATABASE, "--notification-database", "").await?;
        let (app, database, settings) = (context.app(), messaging.database(), &context.settings);
        let help = "Attempts to deliver a webhook, by their result: delivered or failed.";
        let attempts =
            app.metrics()
                .counters("catena_webhook_attempts_total", help, &["result"])?;
        attempts.with_label_values(&["failed"]);

        let urls = settings.get(&WEBHOOKS);
        let receivers = webhooks::with_keys(&urls, &settings.get(&WEBHOOK_SECRET));
        let receivers = receivers.map_err(StartError::Setting)?;
        let url_hashes = Vec::from_iter(receivers.iter().map(|(url, _)| webhooks::url_hash(url)));

        for (url, keys) in receivers {
            let receiver = Receiver::new(
                database.clone(),
                url,
                keys,
                attempts.clone(),
                context.app().tracer(TABLES.owner()),
            );

            let receiver = receiver.map_err(|cause| {
                StartError::Setting(format!("--notification-webhooks: {cause}"))
            })?;
            messaging.repeat(
                "deliver webhooks",
                Schedule::Signal(inbox::SIGNAL),
                Box::new(receiver),
            );
        }

        let adoption = webhooks::Adoption {
            database: database.clone(),
            url_hashes: url_hashes.clone(),
        };
        messaging.repeat(
            "assign webhooks to their URLs",
            Schedule::Every(webhooks::ADOPTION_INTERVAL),
            Box::new(adoption),
        );

        if !url_hashes.is_empty() {
            let overdue = webhooks::Overdue {
                database: database.clone(),
                count: Arc::default(),
            };
            app.report_problem(self.registered_name(), overdue.problem());
            messaging.repeat(
                "count undelivered webhooks",
                Schedule::Every(webhooks::ADOPTION_INTERVAL),
                Box::new(overdue),
            );
        }

        let retention = settings.get(&RETENTION);
        let expiry = Expiry {
            database: database.clone(),
            retention,
        };
        messaging.repeat(
            "delete old notifications",
            Schedule::Every(retention.min(Duration::from_secs(60))),
            Box::new(expiry),
        );
        messaging.consume(ORDER_RESULTS, Inbox { url_hashes })?;

        let streams = Streams::new(database.clone(), Callers::of(app), app.closing());
        context.spawn(streams.clone().wake_followers());

        let ledger = ResultLedger {
            database: database.clone(),
            key: chain_key(app),
            retention,
        };
        let service = chain::service(TABLES.owner())
            .grpc(NotificationsServer::new(streams))
            .grpc(LedgerServer::new(ledger));
        context
            .serve(service.without_time_limit("/catena.notification.v1.Notifications/Follow"))
            .await
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(chain::database("notifications.db"))
    }

    fn queue(&self) -> Option<&'static str> {
        Some(chain::SYSTEM)
    }
}
