//! The gateway. It finds the user and chat services through the registry, and serves the
//! configuration centre of the same store.

use std::net::SocketAddr;

use anyhow::Result;
use catena_app::{Health, Keyring, auth::Authenticator, balanced_transport};
use catena_gateway::{
    LiveFeatures, UserClient, chat, config_api, nacos,
    routes::{Group, auth, openapi},
};
use catena_middleware::Outbound;
use catena_redis::Redis;
use catena_registry::{channel::Channel, config::ConfigCenter};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::{
    chat::CHAT_SERVICE,
    context::{POLL_INTERVAL, ServiceContext},
    live::follow_documents,
    settings::{self, RunSettings},
    user::{USER_SERVICE, UserServer},
};

/// Name of the readiness check that fails until an instance of the user service is known.
const DISCOVERY_CHECK: &str = "discovery";

/// A running gateway.
pub(crate) struct GatewayServer {
    address: SocketAddr,
    has_tls: bool,
    _discovery_watcher: Option<AbortOnDropHandle<()>>,
}

impl GatewayServer {
    /// Starts the gateway. It calls the user service in this process if `local` is given, and finds
    /// its instances through the registry otherwise.
    pub(crate) async fn start(
        context: &ServiceContext,
        settings: &RunSettings,
        local: Option<&UserServer>,
    ) -> Result<Self> {
        let app = &context.app;
        let outbound = Outbound::new(context.live.gateway.call_timeout);
        let (users, discovery_watcher) = match local {
            Some(user) => (UserClient::new(user.local(&outbound)), None),
            None => {
                let channel = app.channel(USER_SERVICE)?;
                let discovery_watcher =
                    tokio::spawn(watch_discovery(channel.clone(), app.health()));
                let users = UserClient::remote(balanced_transport(channel, &outbound));
                (users, Some(AbortOnDropHandle::new(discovery_watcher)))
            }
        };
        let chat_service =
            balanced_transport(app.channel(CHAT_SERVICE)?, &Outbound::without_limit());
        let center = ConfigCenter::new(app.kv());
        let mut groups = vec![Group::Config, Group::Chat, Group::Jobs];
        let mut routes = config_api::router(center.clone(), app.closing())
            .merge(chat::router(chat_service, app.closing()));
        if settings.gateway_nacos {
            let namespace = &settings.namespace;
            groups.push(Group::Nacos);
            routes = routes.merge(nacos::router(center, namespace, app.closing()));
            routes = routes.merge(nacos::naming_router(app));
        }
        if let Some(authenticator) = app.authenticator() {
            groups.push(Group::Login);
            routes = routes.merge(auth::router(authenticator));
        }
        routes = routes.merge(openapi::router(&groups));
        let redis = settings.gateway_redis.as_ref().map(Redis::connect);
        let redis = redis.transpose()?;
        if let (Some(redis), Some(authenticator)) = (&redis, app.authenticator()) {
            share_verified_tokens(&authenticator, redis, &settings.document_options.keys);
        }
        let features = LiveFeatures::with_redis(app, redis);
        features.apply(&context.live.gateway.features());
        let definition = catena_gateway::definition(users, routes, Some(features.clone()))
            .limits(context.live.gateway.limits())
            .without_time_limit(chat::PATH)
            .without_time_limit(config_api::PREFIX)
            .without_time_limit(nacos::PREFIX)
            .listen(&settings.gateway_listen, "--gateway-listen")
            .tls(settings.gateway_tls.clone())
            .without_registration();
        let running = app.start(definition).await?;
        let follower = (settings::Service::Gateway, running.id().to_owned());
        let (settings_sender, _unused) = watch::channel(None);
        let address = running.address();
        follow_documents(context, follower, settings_sender, move |live| {
            running.set_limits(live.gateway.limits());
            features.apply(&live.gateway.features());
            outbound.set_limit(live.gateway.call_timeout);
        });
        Ok(Self {
            address,
            has_tls: settings.gateway_tls.is_some(),
            _discovery_watcher: discovery_watcher,
        })
    }

    /// The URL with the address that it listens on.
    pub(crate) fn url(&self) -> String {
        let scheme = if self.has_tls { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }
}

/// Shares verified tokens with other gateways, if there are keys to sign the entries in Redis.
fn share_verified_tokens(authenticator: &Authenticator, redis: &Redis, keys: &Keyring) {
    if keys.ids().next().is_none() {
        tracing::info!(
            "verified tokens are not shared through Redis, because there are no keys to sign them; \
             to share them, set --config-keys"
        );
        return;
    }
    authenticator.share_verified_tokens(redis.clone(), keys.clone());
}

/// Keeps the readiness check failing until the first instance is known. If all instances leave
/// later, calls fail, but the gateway stays ready.
async fn watch_discovery(channel: Channel, health: Health) {
    let unknown = format!(
        "no instance of the service {USER_SERVICE:?} is known yet: start one with `catena run {USER_SERVICE}`"
    );
    health.set(DISCOVERY_CHECK, Err(unknown));
    while channel.instances().is_empty() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    health.set(DISCOVERY_CHECK, Ok(()));
}
