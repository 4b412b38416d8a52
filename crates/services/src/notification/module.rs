//! The notification service as a part of the `catena` program.

use std::time::Duration;

use catena_api::notification::notifications_server::NotificationsServer;
use catena_app::{
    RunningService, StartError,
    module::{
        Context, DatabaseFile, Key, KeyPrefix, Module, ModuleSettings, TypedKey, database_key,
        parse,
    },
};
use catena_data::Tables;
use catena_queue::Schedule;
use catena_util::secrets::without_paths;

use super::{
    inbox::{self, Expiry, Inbox},
    streams::Streams,
    webhooks::{self, Receiver},
};
use crate::chain::{self, Callers, messages::ORDER_RESULTS};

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
    ],
);

const DATABASE: TypedKey<String> = database_key("sqlite:notifications.db").typed();
#[rustfmt::skip]
const WEBHOOKS: TypedKey<String> = Key::new("webhooks", "URLS", "URLs that get the result of every order, separated by commas")
    .parse(webhooks::check_urls).redact(without_paths).typed();
#[rustfmt::skip]
const WEBHOOK_SECRET: TypedKey<String> = Key::new("webhook-secret", "SECRET", "Key that signs webhooks: whsec_ and at least 24 bytes in base64")
    .parse(|text| webhooks::key(text).map(|_| text.to_owned())).redact(parse::hidden).typed();
#[rustfmt::skip]
const RETENTION: TypedKey<Duration> = Key::duration("retention", "720h", "How long notifications are kept, and webhooks are repeated").typed();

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
        match settings.get(&WEBHOOKS).is_empty() == settings.get(&WEBHOOK_SECRET).is_empty() {
            true => Ok(()),
            false => Err("--notification-webhooks and --notification-webhook-secret belong together: set both, or neither".to_owned()),
        }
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
        let urls: Vec<&str> = catena_text::list(&urls).collect();
        for (number, url) in (1..).zip(&urls) {
            let receiver = Receiver::new(
                database.clone(),
                number,
                url,
                &settings.get(&WEBHOOK_SECRET),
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
        messaging.consume(
            ORDER_RESULTS,
            Inbox {
                receivers: urls.len() as u32,
            },
        )?;
        let streams = Streams::new(database.clone(), Callers::of(app), app.closing());
        context.spawn(streams.clone().wake_followers());
        let service = chain::service(TABLES.owner()).grpc(NotificationsServer::new(streams));
        context
            .serve(service.without_time_limit("/catena.notification.v1.Notifications/Follow"))
            .await
    }

    fn key_prefixes(&self) -> &'static [KeyPrefix] {
        chain::KEY_PREFIXES
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(chain::database("notifications.db"))
    }

    fn queue(&self) -> Option<&'static str> {
        Some(chain::SYSTEM)
    }
}
