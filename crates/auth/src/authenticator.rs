//! [`Authenticator`]: verifies the tokens of requests.

use std::{
    cell::Cell,
    net::IpAddr,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use catena_client::Kv;
use catena_config::Keyring;
use catena_middleware::{Error, RequestContext, Result, path::Spelling};
use catena_redis::Redis;
use catena_util::task::spawn;
use futures_util::future::BoxFuture;
use http::Method;
use jsonwebtoken::jwk::JwkSet;

use crate::{
    AUTH_NOT_READY, AuthSettings, Identity, Operation, RequestHosts, Requirement, TOKEN_EXPIRED,
    TOKEN_INVALID,
    clock::now,
    key::Key,
    login::{Logins, Tokens},
    remote_keys::RemoteKeys,
    revocation::{Revocations, RevokedIds},
    settings::Issuer,
    shared_tokens::SharedTokens,
    token::{Claims, InvalidToken, check_claims, verify},
    verified_tokens::VerifiedTokens,
};

/// Authenticates the requests of a process. Clones share the state.
///
/// Until [`apply`](Self::apply) is called, it refuses all requests that need a token.
#[derive(Clone)]
pub struct Authenticator {
    inner: Arc<Inner>,
}

struct Inner {
    state: ArcSwapOption<State>,
    revocations: Arc<Revocations>,
    logins: Logins,
    namespace: String,
    shared_tokens: OnceLock<SharedTokens>,
    /// The operations of all ports that it protects.
    operations: ArcSwap<Vec<Operation>>,
}

/// The settings, and the state that is reset when they change.
struct State {
    settings: AuthSettings,
    /// The published keys of each issuer.
    remote_keys: Vec<Option<Arc<RemoteKeys>>>,
    verified: VerifiedTokens,
}

impl Authenticator {
    /// Creates an authenticator for the accounts and revoked tokens of a namespace. Must be called
    /// within a tokio runtime.
    pub fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self::with_cache_file(kv, namespace, None)
    }

    /// Like [`new`](Self::new), but also keeps the revocations in a file, so that the next run can
    /// check tokens before the store answers. Each process needs its own file.
    pub fn with_cache_file(kv: Arc<dyn Kv>, namespace: &str, file: Option<PathBuf>) -> Self {
        let revocations = Arc::new(Revocations::watch(kv.clone(), namespace, file));
        Self {
            inner: Arc::new(Inner {
                state: ArcSwapOption::empty(),
                revocations: revocations.clone(),
                logins: Logins::new(kv, namespace, revocations),
                namespace: namespace.to_owned(),
                shared_tokens: OnceLock::new(),
                operations: ArcSwap::default(),
            }),
        }
    }

    pub(crate) fn add_operations(&self, more: &[Operation]) {
        self.inner.operations.rcu(|known| [known, more].concat());
    }

    pub(crate) fn operations(&self) -> Arc<Vec<Operation>> {
        self.inner.operations.load_full()
    }

    /// Whether the first issuer in the settings has issued a token. Applications do not count.
    #[doc(hidden)]
    pub fn is_of_first_issuer(&self, identity: &Identity) -> Result<bool> {
        let state = self.state()?;
        let first = state
            .settings
            .issuers
            .iter()
            .find(|issuer| !issuer.is_application);
        Ok(first.is_some_and(|issuer| issuer.name == identity.issuer()))
    }

    /// What the settings demand of a request, for handlers that check tokens themselves, and whether a
    /// rule replaces the default of the handler.
    #[doc(hidden)]
    pub fn configured_access(
        &self,
        method: &Method,
        path: &str,
        hosts: &RequestHosts,
    ) -> Result<(Requirement, bool)> {
        let (state, spelling) = (self.state()?, Spelling::new(method, path));
        Ok(Requirement::of_handler(
            &state.settings.access,
            &spelling,
            hosts,
        ))
    }

    /// Waits until the token of an identity is revoked, also after it has expired.
    #[doc(hidden)]
    pub async fn wait_until_revoked(&self, identity: &Identity) {
        let token = identity.revocable_token();
        self.revoked_ids().wait_until_revoked(token).await;
    }

    /// Shares verified tokens with other processes through Redis. While the published keys of an
    /// issuer cannot be read, the processes accept tokens that one of them has verified. `keys`
    /// sign the entries in Redis, and must be the same in all processes. Without keys, no tokens
    /// are shared. Only the first call has an effect.
    pub fn share_verified_tokens(&self, redis: Redis, keys: Keyring) {
        let new = || SharedTokens::new(redis, keys, &self.inner.namespace);
        self.inner.shared_tokens.get_or_init(new);
    }

    /// Uses these settings from the next request on. Must be called within a tokio runtime.
    pub fn apply(&self, settings: AuthSettings) {
        let previous = self.inner.state.load_full();
        let known = previous.iter().flat_map(|state| &state.remote_keys);
        let known: Vec<_> = known.flatten().collect();
        // Keys that were read earlier stay in use, since their URL may not answer now.
        let remote_keys = |issuer: &Issuer| {
            let source = issuer.key_source.as_ref()?;
            let known = known.iter().find(|keys| keys.source() == source);
            Some(match known {
                Some(keys) => Arc::clone(keys),
                None => Arc::new(RemoteKeys::new(source.clone())),
            })
        };

        self.inner.state.store(Some(Arc::new(State {
            remote_keys: settings.issuers.iter().map(remote_keys).collect(),
            settings,
            verified: VerifiedTokens::new(),
        })));
    }

    fn state(&self) -> Result<Arc<State>> {
        let state = self.inner.state.load_full();
        state.ok_or_else(|| Error::of(&AUTH_NOT_READY))
    }

    /// Calls a function with the current settings, if there are any.
    #[doc(hidden)]
    pub fn with_settings<R>(&self, read: impl FnOnce(Option<&AuthSettings>) -> R) -> R {
        let state = self.inner.state.load();
        read(state.as_ref().map(|state| &state.settings))
    }

    /// Returns the identity in a token. If the token is refused, the client learns only whether it is
    /// expired or invalid. The source of the error has the details, and is only logged.
    pub async fn verify(&self, token: &str) -> Result<Identity> {
        let identity = match self.cached(token) {
            Some(identity) => identity,
            None => self.verify_boxed(token).await?,
        };
        catena_client::actor::Actor::identify(identity.user_id());
        match self.revoked_ids().contains(identity.revocable_token()) {
            true => Err(Error::of(&TOKEN_INVALID).with_source("the token was revoked")),
            false => Ok(identity),
        }
    }

    /// The identity in a token that was verified recently. The state is borrowed, because all
    /// threads would contend for its reference count.
    fn cached(&self, token: &str) -> Option<Identity> {
        self.inner.state.load().as_ref()?.verified.get(token, now())
    }

    /// Keeps the futures of all other requests small. Being no `async fn`, it is also compiled only in
    /// this crate, with its HTTP client.
    #[inline(never)]
    fn verify_boxed<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Identity>> {
        Box::pin(self.verify_uncached(token))
    }

    async fn verify_uncached(&self, token: &str) -> Result<Identity> {
        let state = self.state()?;
        self.inner.revocations.wait_for_first_read().await?;
        let identity = match self.verify_with_known_keys(&state, token) {
            Err(InvalidToken::UnknownKey) => self.verify_with_unknown_key(&state, token).await,
            verified => verified,
        };
        identity.map_err(|invalid| {
            let reason = match invalid {
                InvalidToken::Expired => &TOKEN_EXPIRED,
                _ => &TOKEN_INVALID,
            };
            Error::of(reason).with_source(invalid)
        })
    }

    /// Verifies a token with the keys that this process knows. If the issuer has published the key, the
    /// result is shared with other processes.
    fn verify_with_known_keys(&self, state: &State, token: &str) -> Result<Identity, InvalidToken> {
        let (identity, keys_read_at) = state.verify(token)?;
        if let Some(keys_read_at) = keys_read_at
            && let Some(shared) = self.inner.shared_tokens.get()
            && let Some((_, keys)) = state.publishing_issuer(identity.issuer())
        {
            shared.add(token, keys, keys_read_at, now());
        }
        Ok(identity)
    }

    /// Accepts a token with an unknown key if another process has verified it. Otherwise, reads the
    /// published keys again, and verifies the token with them.
    async fn verify_with_unknown_key(
        &self,
        state: &State,
        token: &str,
    ) -> Result<Identity, InvalidToken> {
        let claims = Claims::unverified(token).ok_or(InvalidToken::UnknownKey)?;
        let mut issuers = state.settings.issuers.iter();
        if !issuers.any(|issuer| issuer.is_named(&claims.iss)) {
            return Err(claims.unknown_issuer());
        }
        if let Some(shared) = self.inner.shared_tokens.get()
            && let Some((issuer, keys)) = state.publishing_issuer(&claims.iss)
            && shared.contains(token, keys, now()).await
        {
            let now = now();
            let identity = check_claims(claims, issuer, now)?;
            state.verified.insert(token, identity.clone(), now);
            return Ok(identity);
        }

        match state.refresh_keys(&claims.iss).await {
            true => self.verify_with_known_keys(state, token),
            false => Err(InvalidToken::UnknownKey),
        }
    }

    /// The public keys that verify the tokens of this process, for other services.
    pub fn public_keys(&self) -> Result<JwkSet> {
        let state = self.state()?;
        let keys = state
            .settings
            .issuers
            .iter()
            .filter(|issuer| !issuer.is_application)
            .flat_map(|issuer| &issuer.keys);
        Ok(JwkSet {
            keys: keys.filter_map(Key::to_jwk).collect(),
        })
    }

    /// Whether clients can log in, according to the settings.
    pub fn has_login(&self) -> bool {
        self.with_settings(|settings| settings.is_some_and(AuthSettings::has_login))
    }

    /// Logs a client in, which starts a session. `address` is that of the client; attempts are
    /// limited for each name and address.
    pub async fn log_in(
        &self,
        name: &str,
        password: String,
        address: Option<IpAddr>,
    ) -> Result<Tokens> {
        let settings = self.settings()?;
        self.logins()
            .log_in(&settings, name, password, address)
            .await
    }

    /// Returns an access token and its TTL, for programs that log in again instead of refreshing
    /// their tokens. No session is stored. Only failed attempts count towards the limit, because
    /// many programs on one machine can share an account.
    #[doc(hidden)]
    pub async fn log_in_without_session(
        &self,
        name: &str,
        password: String,
        address: Option<IpAddr>,
    ) -> Result<(String, Duration)> {
        let settings = self.settings()?;
        self.logins()
            .log_in_without_session(&settings, name, password, address)
            .await
    }

    /// Exchanges a refresh token for new tokens. If the token was used before, its session ends,
    /// and the access tokens of the session are revoked.
    pub async fn refresh(&self, token: &str) -> Result<Tokens> {
        let settings = self.settings()?;
        self.logins().refresh(&settings, token).await
    }

    /// Ends the session of a refresh token, and revokes its access tokens. Does nothing if the
    /// session has already ended.
    pub async fn log_out(&self, refresh_token: &str) -> Result<()> {
        let authenticator = self.clone();
        let token = refresh_token.to_owned();
        let work = async move {
            let settings = authenticator.settings()?;
            authenticator.logins().log_out(&settings, &token).await
        };

        // The work continues if the request ends, since many pages are closed right after a logout.
        let task = match RequestContext::current() {
            Some(context) => spawn(context.scope(work)),
            None => spawn(work),
        };
        task.await.map_err(Error::internal)?
    }

    pub(crate) fn revocations(&self) -> &Revocations {
        &self.inner.revocations
    }

    /// The revoked tokens and sessions that this process knows.
    pub(crate) fn revoked_ids(&self) -> &Arc<RevokedIds> {
        self.inner.revocations.revoked_ids()
    }

    pub(crate) fn logins(&self) -> &Logins {
        &self.inner.logins
    }

    /// The current settings.
    pub(crate) fn settings(&self) -> Result<AuthSettings> {
        Ok(self.state()?.settings.clone())
    }
}

impl State {
    /// Verifies a token, or returns the cached identity. Concurrent requests with the same token
    /// share one verification. If this call has verified the token with a published key, also returns
    /// when the key was read.
    fn verify(&self, token: &str) -> Result<(Identity, Option<i64>), InvalidToken> {
        let now = now();
        let mut keys_read_at = None;
        let identity = self.verified.get_or_verify(token, now, || {
            let (identity, read_at) = self.verify_once(token, now)?;
            keys_read_at = read_at;
            Ok(identity)
        })?;
        Ok((identity, keys_read_at))
    }

    /// Verifies a token without the cache. If the issuer has published the key of the token, also
    /// returns when the key was read.
    fn verify_once(&self, token: &str, now: i64) -> Result<(Identity, Option<i64>), InvalidToken> {
        let remote_keys = self.remote_keys.iter();
        let published: Vec<_> = remote_keys
            .map(|keys| keys.as_ref().map(|keys| keys.published()))
            .map(Option::unwrap_or_default)
            .collect();
        let issuers = self.settings.issuers.iter().zip(&published);
        let keys = issuers.flat_map(|(issuer, published)| {
            let read_at = Some(published.read_at);
            let configured = issuer.keys.iter().map(move |key| (issuer, key, None));
            let published = published.keys.iter();
            configured.chain(published.map(move |key| (issuer, key, read_at)))
        });

        let key_read_at = Cell::new(None);
        let keys = keys.map(|(issuer, key, read_at)| {
            key_read_at.set(read_at);
            (issuer, key)
        });
        // `verify` stops at the key that it accepts, so `key_read_at` then has the time of that key.
        let identity = verify(token, keys, now)?;
        Ok((identity, key_read_at.get()))
    }

    /// The issuer with this name, and its published keys. `None` if it publishes none, or if
    /// several issuers have the name, because it is then unknown which of them has signed a token.
    fn publishing_issuer(&self, name: &str) -> Option<(&Issuer, &RemoteKeys)> {
        let issuers = self.settings.issuers.iter().zip(&self.remote_keys);
        let mut named = issuers.filter(|(issuer, _)| issuer.name == name);
        let (issuer, keys) = named.next()?;
        let is_unique = named.next().is_none();
        Some((issuer, keys.as_deref().filter(|_| is_unique)?))
    }

    /// Reads the published keys of the issuers with this name again. Returns whether there are any.
    /// Other issuers are left out, because a request must not wait for one that does not answer.
    async fn refresh_keys(&self, name: &str) -> bool {
        let mut has_published_keys = false;
        for (issuer, keys) in self.settings.issuers.iter().zip(&self.remote_keys) {
            if let Some(keys) = keys
                && issuer.name == name
            {
                keys.refresh().await;
                has_published_keys = true;
            }
        }
        has_published_keys
    }
}

impl std::fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::remote_keys::{KeySource, PublishedKeys};

    #[tokio::test]
    async fn only_tokens_with_a_published_key_are_shared() {
        let key =
            json!({"id": "1", "algorithm": "HS256", "key": "0123456789abcdef0123456789abcdef"});
        let issuer = json!({"issuer": "one", "audience": "shop", "keys": [key]});
        let configured: AuthSettings =
            serde_json::from_value(json!({"issuers": [issuer]})).unwrap();
        let token = configured.sign("ann", &[], Duration::from_secs(60));
        let token = token.unwrap();

        let mut without_keys = configured.clone();
        let keys = std::mem::take(&mut without_keys.issuers[0].keys);
        for (settings, keys, expected) in [
            (configured, Vec::new(), None),
            (without_keys, keys, Some(7)),
        ] {
            let published = PublishedKeys { keys, read_at: 7 };
            let source = KeySource::key_set("http://localhost/").unwrap();
            let remote_keys = RemoteKeys::fixed(source, published);
            let state = State {
                settings,
                remote_keys: vec![Some(Arc::new(remote_keys))],
                verified: VerifiedTokens::new(),
            };
            let (_identity, keys_read_at) = state.verify(&token).unwrap();
            assert_eq!(keys_read_at, expected);
            // The second request uses the cache.
            assert_eq!(state.verify(&token).unwrap().1, None);
        }
    }
}
