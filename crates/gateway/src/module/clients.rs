//! The gateway's clients of the user service and of Redis.

use catena_api::{example::user_service_server::UserService, user::users_server::Users};
use catena_app::{Outbound, StartError, balanced_transport, module::Context};
use catena_redis::{Redis, RedisUrl};

use crate::{UserClient, settings::REDIS};

/// The client of the user service in this process, or else of its instances in the registry, and
/// the time limit of its calls.
pub(super) fn user_client(context: &Context<'_>) -> Result<(UserClient, Outbound), StartError> {
    let local = context.local::<dyn UserService>();
    if let Some((example, users)) = local.zip(context.local::<dyn Users>()) {
        let client = UserClient {
            example: example.service,
            users: users.service,
        };
        return Ok((client, users.outbound));
    }
    let (channel, outbound) = (context.app().built_in_channel("user")?, Outbound::default());
    let client = UserClient::remote(balanced_transport(channel, &outbound));
    Ok((client, outbound))
}

/// Connects to Redis, and shares verified tokens there if there are keys to sign the entries.
pub(super) fn connect_redis(context: &Context<'_>) -> Result<Option<Redis>, StartError> {
    let Some(url) = context.settings.get(&REDIS) else {
        return Ok(None);
    };

    let redis = Redis::connect(&RedisUrl::from(url));
    let redis = redis.map_err(|error| StartError::Setting(error.to_string()))?;
    let keys = context.keyring();
    match context.app().authenticator() {
        Some(_) if keys.ids().next().is_none() => tracing::info!(
            "verified tokens are not shared through Redis, because there are no keys to sign them; \
             to share them, set --config-keys"
        ),
        Some(authenticator) => authenticator.share_verified_tokens(redis.clone(), keys.clone()),
        None => {}
    }
    Ok(Some(redis))
}
