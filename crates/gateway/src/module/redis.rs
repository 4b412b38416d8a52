//! The gateway's client of Redis.

use catena_app::{StartError, module::Context};
use catena_redis::{Redis, RedisUrl};

use crate::settings::REDIS;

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
