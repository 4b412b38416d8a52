//! [`Visitors`]: lets requests for public routes reach the built-in services behind the gateway.
//!
//! A public rule names a route, but the service sees a gRPC method, which must stay closed to other
//! callers. So the gateway vouches for such a request: in place of a token, it sends a secret from the
//! store. Like a token, the secret is passed on in the further calls that the request needs.
//!
//! ```text
//! GET /stock/tea ─► gateway ── Authorization: Visitor KEY ─► order ── the same ─► inventory
//! ```

use std::time::Duration;

use axum::extract::Request;
use catena_auth::AuthMiddleware;
use catena_middleware::{RequestContext, Result};
use catena_util::task::spawn;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use http::{HeaderValue, header::AUTHORIZATION};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::SharedKey;
use crate::App;

/// What precedes the secret in `Authorization`.
pub const VISITOR_SCHEME: &str = "Visitor ";

/// How often a gateway reads the secret again, in case it was deleted or restored.
const READ_INTERVAL: Duration = Duration::from_secs(10);

/// How long a request waits for the store. It then continues with the last secret, or without one.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// A read of the secret, for which several requests can wait.
type Read = Shared<BoxFuture<'static, ()>>;

/// The part of one built-in service.
pub(crate) struct Visitors {
    key: SharedKey,
    is_gateway: bool,
    last_read: Mutex<Instant>,
    read: Mutex<Option<Read>>,
}

impl Visitors {
    pub(super) fn new(app: &App, is_gateway: bool) -> Self {
        let name = format!("/auth/v1/{}/visitor-key", app.namespace());
        Self {
            key: SharedKey::new(app, name, "authorization", "public routes"),
            is_gateway,
            last_read: Mutex::new(Instant::now()),
            read: Mutex::default(),
        }
    }

    /// Whether a request that needs no token may need [`vouch_for`](Self::vouch_for).
    pub(crate) fn is_for_public_route(&self, auth: &AuthMiddleware, request: &Request) -> bool {
        self.is_gateway && auth.is_public_route(request)
    }

    /// Adds the secret to the calls of the current request, unless they have a valid token.
    pub(crate) async fn vouch_for(&self, auth: &AuthMiddleware, request: &mut Request) {
        if auth.passes_token_on(request).await {
            return;
        }
        if self.key.known().is_none() || self.start_read() {
            let _last_key_stays = timeout(READ_TIMEOUT, self.read()).await;
        }
        if let Some(key) = self.key.known()
            && let Ok(value) =
                HeaderValue::from_bytes(&[VISITOR_SCHEME.as_bytes(), &key[..]].concat())
        {
            pass_on(value);
        }
    }

    /// Starts a read, unless one is running. It outlives the request, so it also ends on a slow store.
    fn read(&self) -> Read {
        let mut read = self.read.lock();
        read.take_if(|read| read.clone().now_or_never().is_some());

        let start = || {
            let key = self.key.clone();
            let task = spawn(async move { drop(key.value().await) });
            AbortOnDropHandle::new(task).map(drop).boxed().shared()
        };
        read.get_or_insert_with(start).clone()
    }

    /// Whether the next read is due. Only one of several requests gets `true`.
    fn start_read(&self) -> bool {
        let mut last_read = self.last_read.lock();
        let is_due = last_read.elapsed() >= READ_INTERVAL;
        if is_due {
            *last_read = Instant::now();
        }
        is_due
    }

    /// Whether a gateway vouches for a call that lacks a token. Fails if the secret is wrong, or cannot
    /// be read.
    pub(crate) async fn admit(&self, auth: &AuthMiddleware, request: &mut Request) -> Result<bool> {
        let Some(value) = request.headers().get(AUTHORIZATION).cloned() else {
            return Ok(false);
        };
        let given = value.as_bytes().strip_prefix(VISITOR_SCHEME.as_bytes());
        if self.is_gateway || given.is_none() || !auth.make_public(request) {
            return Ok(false);
        }
        self.key.check_value(given).await?;
        pass_on(value);
        Ok(true)
    }
}

fn pass_on(authorization: HeaderValue) {
    if let Some(context) = RequestContext::current() {
        context.set_authorization(authorization);
    }
}
