//! [`Logins`]: logging in, refreshing tokens, and logging out.

use std::{
    hash::{BuildHasher, RandomState},
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use catena_client::Kv;
use catena_middleware::{Error, Result, rate_limit::RateLimiter};
use tokio::sync::Mutex;
use tracing::warn;

use super::{
    Account, Accounts,
    accounts::CheckedAccount,
    sessions::{RefreshOutcome, Session, Sessions, public_id},
};
use crate::{
    TOKEN_INVALID, TOO_MANY_LOGINS,
    reasons::store_error,
    revocation::{RevocationId, Revocations, TokenGenerations},
    settings::{AuthSettings, LoginSettings},
};

/// The tokens that a client gets when it logs in or refreshes them.
#[derive(Clone)]
pub struct Tokens {
    /// The token for requests.
    pub access: String,
    /// How long the access token is valid.
    pub access_ttl: Duration,
    /// The token with which the client can get new tokens once.
    pub refresh: String,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

/// The most login attempts per minute with one name from one address.
const ATTEMPTS_PER_MINUTE: u32 = 5;

/// The number of locks that all names and addresses share.
const ATTEMPT_LOCKS: usize = 32;

/// The accounts, the sessions, and the limit for login attempts.
pub(crate) struct Logins {
    accounts: Accounts,
    sessions: Sessions,
    revocations: Arc<Revocations>,
    attempts: RateLimiter<(String, Option<IpAddr>)>,
    attempt_locks: [Mutex<()>; ATTEMPT_LOCKS],
    hasher: RandomState,
}

impl Logins {
    pub(crate) fn new(kv: Arc<dyn Kv>, namespace: &str, revocations: Arc<Revocations>) -> Self {
        Self {
            accounts: Accounts::new(kv.clone(), namespace),
            sessions: Sessions::new(kv, namespace),
            revocations,
            attempts: RateLimiter::per_minute(ATTEMPTS_PER_MINUTE),
            attempt_locks: Default::default(),
            hasher: RandomState::new(),
        }
    }

    /// The lock that serialises the attempts for one name from one address.
    fn attempt_lock(&self, key: &(String, Option<IpAddr>)) -> &Mutex<()> {
        &self.attempt_locks[self.hasher.hash_one(key) as usize % ATTEMPT_LOCKS]
    }

    /// The account with this name, as it is now.
    pub(crate) async fn account(&self, name: &str) -> Result<Option<Account>> {
        self.accounts.find(name).await
    }

    /// Counts an attempt to log in. Fails if it exceeds the limit.
    fn count_attempt(&self, key: &(String, Option<IpAddr>)) -> Result<()> {
        if let Err(wait) = self.attempts.check(key) {
            return Err(Error::of(&TOO_MANY_LOGINS).with_retry_after(wait));
        }
        Ok(())
    }

    /// The generation of an account's last change. An account that has none stored gets it. Call it
    /// before the account is read, so that a change in between revokes the token.
    fn default_generation(&self, name: &str) -> u64 {
        self.revocations
            .revoked_ids()
            .generation(RevocationId::of_account(name))
    }

    /// Checks a password, and starts a session.
    pub(crate) async fn log_in(
        &self,
        settings: &AuthSettings,
        name: &str,
        password: String,
        address: Option<IpAddr>,
    ) -> Result<Tokens> {
        let login = login_settings(settings)?;
        let generation = self.default_generation(name);
        self.count_attempt(&attempt_key(name, address))?;
        let attempt = self.accounts.begin_login(name).await?;
        let subject = self.revocations.subject_generation(name).await?;
        let (account, version) = attempt.check(settings, password, subject).await?;
        account.check_is_current(generation)?;
        let session = self.sessions.start(name, version, login.refresh_ttl);
        let session = session.await.map_err(store_error)?;
        issue(settings, login, &account, generation, session)
    }

    /// Checks a password, and returns an access token with its TTL.
    pub(crate) async fn log_in_without_session(
        &self,
        settings: &AuthSettings,
        name: &str,
        password: String,
        address: Option<IpAddr>,
    ) -> Result<(String, Duration)> {
        let ttl = login_settings(settings)?.access_ttl;
        let key = attempt_key(name, address);
        let generation = self.default_generation(name);
        // The account is read first, so that an outage of the store uses up no attempts.
        let attempt = self.accounts.begin_login(name).await?;
        let subject = self.revocations.subject_generation(name).await?;
        // An attempt counts until it has succeeded, so concurrent ones would exceed the limit.
        let _guard = self.attempt_lock(&key).lock().await;
        self.count_attempt(&key)?;
        let (account, _version) = attempt.check(settings, password, subject).await?;
        account.check_is_current(generation)?;
        self.attempts.charge(&key, -1.0);
        Ok((
            sign(settings, &account, generation, subject, ttl, None)?,
            ttl,
        ))
    }

    /// Exchanges a refresh token for new tokens.
    pub(crate) async fn refresh(&self, settings: &AuthSettings, token: &str) -> Result<Tokens> {
        let login = login_settings(settings)?;
        let refreshed = self.sessions.refresh(token, login.refresh_ttl).await;
        let session = match refreshed.map_err(store_error)? {
            RefreshOutcome::Session(session) => session,
            RefreshOutcome::Unknown => return Err(Error::of(&TOKEN_INVALID)),
            RefreshOutcome::Reused { id } => {
                warn!("a refresh token was used twice, so its session ends");
                self.end_session(settings, login, &id).await?;
                return Err(Error::of(&TOKEN_INVALID).with_source("the token was used before"));
            }
        };

        // Another region can have ended the session, or have copied it back.
        let ids = revocation_ids(settings, &session.id);
        let mut stamps: Vec<_> = ids.into_iter().map(|id| id.at(0)).collect();
        let at_login = session.account.subject_generation;
        stamps.push(RevocationId::of_subject(&session.subject).at(at_login));

        for stamp in stamps {
            if self.revocations.is_revoked(stamp).await? {
                self.end_session(settings, login, &session.id).await?;
                return Err(Error::of(&TOKEN_INVALID).with_source("the session has ended"));
            }
        }

        let generation = self.default_generation(&session.subject);
        let accounts = &self.accounts;
        let account = accounts.find_unchanged(&session.subject, &session.account);
        let account = account.await?;
        let Some(account) = account.filter(|account| account.is_current(generation)) else {
            self.end_session(settings, login, &session.id).await?;
            return Err(
                Error::of(&TOKEN_INVALID).with_source("the account was deleted or replaced")
            );
        };
        issue(settings, login, &account, generation, session)
    }

    /// Ends the session of a refresh token.
    pub(crate) async fn log_out(&self, settings: &AuthSettings, refresh_token: &str) -> Result<()> {
        let login = login_settings(settings)?;
        let sessions = &self.sessions;
        // This checks the refresh token. Its replacement is not used, because the session ends.
        let id = match sessions.refresh(refresh_token, login.refresh_ttl).await {
            Ok(RefreshOutcome::Session(session)) => session.id,
            Ok(RefreshOutcome::Reused { id }) => id,
            Ok(RefreshOutcome::Unknown) => return Ok(()),
            Err(error) => return Err(store_error(error)),
        };
        self.end_session(settings, login, &id).await
    }

    /// Revokes the access tokens of a session, and ends it. In this order, a client can repeat a
    /// request that has failed halfway.
    async fn end_session(
        &self,
        settings: &AuthSettings,
        login: &LoginSettings,
        session: &str,
    ) -> Result<()> {
        // Tokens are accepted a little longer than they are valid. The revocation also outlives the
        // copies of the session in other regions.
        let ttl = login
            .refresh_ttl
            .saturating_add(login.access_ttl + Duration::from_secs(60));
        for id in revocation_ids(settings, session) {
            self.revocations.add(id, ttl).await?;
        }
        let ended = self.sessions.end(session).await;
        ended.map_err(store_error)
    }
}

/// The key by which attempts to log in are counted.
fn attempt_key(name: &str, address: Option<IpAddr>) -> (String, Option<IpAddr>) {
    (name.to_lowercase(), address.map(network))
}

/// Before the settings changed, another issuer can have signed tokens of a session.
fn revocation_ids(settings: &AuthSettings, session: &str) -> Vec<RevocationId> {
    let issuers = settings.issuers.iter();
    let signing = issuers.filter(|issuer| issuer.signing_key().is_some());
    let ids = signing.map(|issuer| RevocationId::new("sid", &issuer.name, &public_id(session)));
    ids.collect()
}

/// The address of a client, or its /64 network: over IPv6, a client can use any address in it.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
        }
        address => address,
    }
}

fn login_settings(settings: &AuthSettings) -> Result<&LoginSettings> {
    let login = settings.login.as_ref();
    login.ok_or_else(|| Error::of(&catena_middleware::reasons::ROUTE_NOT_FOUND))
}

fn sign(
    settings: &AuthSettings,
    CheckedAccount {
        account,
        generation,
    }: &CheckedAccount,
    default_generation: u64,
    subject_generation: u64,
    ttl: Duration,
    session: Option<String>,
) -> Result<String> {
    let generations = TokenGenerations {
        account: generation.unwrap_or(default_generation),
        subject: subject_generation,
    };
    settings.sign_for_login(
        &account.name,
        &account.scopes,
        ttl,
        session,
        Some(generations),
    )
}

fn issue(
    settings: &AuthSettings,
    login: &LoginSettings,
    account: &CheckedAccount,
    default_generation: u64,
    session: Session,
) -> Result<Tokens> {
    let id = Some(public_id(&session.id));
    let at_login = session.account.subject_generation;
    let access = sign(
        settings,
        account,
        default_generation,
        at_login,
        login.access_ttl,
        id,
    );
    Ok(Tokens {
        access: access?,
        access_ttl: login.access_ttl,
        refresh: session.refresh_token,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_client_has_a_whole_network() {
        for (address, expected) in [
            ("192.0.2.7", "192.0.2.7"),
            ("::ffff:192.0.2.7", "192.0.2.7"),
            ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::"),
        ] {
            let network = network(address.parse().unwrap());
            assert_eq!(network.to_string(), expected);
        }
    }
}
