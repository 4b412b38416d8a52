//! [`SingleWriter`]: lets one region at a time serve the routes with `single-writer`.
//!
//! The writing region holds a lease in the global store, and the next region can start only when that
//! lease has expired. Each gateway asks the store for the remaining time, and counts it from the moment
//! of its question. It admits a request only if the request's time limit ends within that time:
//!
//! ```text
//!   question            last admission              the lease expires at the earliest
//!      ├──────────────────────┼───── timeout ─────┼─ margin ─┤
//! ```
//!
//! So a gateway that is cut off stops by itself, and the clocks of the regions need not agree.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use axum::body::Body;
use catena_app::{
    App, NO_INSTANCE, StartError,
    module::{
        Context,
        global_store::{self, WRITER_TTL, Writer},
    },
};
use catena_client::{Kv, Remote, pb::LeaseTimeToLiveRequest, request};
use catena_middleware::{
    Reason,
    error::{Error, Result},
    protocol::Protocol,
};
use catena_registry::channel::Roots;
use http::{HeaderName, HeaderValue, Request, Response, header};
use tokio::time::{Instant, sleep};

use super::{
    forward::{Route, UpstreamClient},
    identity::VerifiedHeaders,
    settings::{Address, BaseUrl, Servers},
};

/// The time limit of a route that sets none.
pub(super) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The other half of the lease is for renewals that are late.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_secs(WRITER_TTL.as_secs() / 2);

/// Allows for clocks that run at different rates, and for a store that rounds the remaining time.
const MARGIN: Duration = Duration::from_secs(1);

const POLL_PAUSE: Duration = Duration::from_secs(1);

/// Marks a request that another region has forwarded. It is not forwarded again, so there are no loops.
const FORWARDED: HeaderName = HeaderName::from_static("x-catena-forwarded");

static NO_WRITER: Reason = Reason::new(
    503,
    "NO_WRITER",
    "当前没有区域接受此路由的请求",
    "no region accepts requests for this route at the moment",
);

/// What a gateway knows about the writing region. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct SingleWriter {
    holder: Arc<ArcSwap<Holder>>,
    /// Whether the gateway's store is known to be that of its region.
    is_verified: Arc<AtomicBool>,
}

/// The holder of the lease.
#[derive(Default)]
enum Holder {
    /// The gateway has no region.
    #[default]
    NotConfigured,
    Nobody,
    /// This region, at least until that time.
    Local(Instant),
    Remote(Servers, Arc<UpstreamClient>),
}

impl SingleWriter {
    /// Follows the lease until the process stops.
    pub(super) fn follow(&self, context: &Context<'_>, region: String) -> Result<(), StartError> {
        let follower = Follower {
            app: context.app().clone(),
            store: global_store::connect(context, global_store::REQUEST_TIMEOUT)?,
            roots: global_store::gateway_roots(context),
            region,
            revision: 0,
            quiet_until: Instant::now(),
            others_until: Instant::now(),
        };
        self.holder.store(Arc::new(Holder::Nobody));
        context.spawn(follower.run(self.holder.clone()));
        Ok(())
    }

    /// Whether the region in the gateway's settings is the writer.
    pub(super) fn is_local(&self) -> bool {
        matches!(**self.holder.load(), Holder::Local(_))
    }

    pub(super) fn is_verified(&self) -> bool {
        self.is_verified.load(Relaxed)
    }

    pub(super) fn set_verified(&self) {
        self.is_verified.store(true, Relaxed);
    }

    /// Serves a request, forwards it to the writing region, or refuses it.
    pub(super) async fn serve(
        &self,
        route: &Route,
        request: &mut Request<Body>,
        protocol: Protocol,
        verified: Option<&VerifiedHeaders>,
    ) -> Result<Response<Body>> {
        let headers = request.headers_mut();
        // A WebSocket would outlive the time limit.
        headers.remove(header::UPGRADE);

        let is_forwarded = headers.remove(FORWARDED).is_some();
        let timeout = route.settings.timeout.unwrap_or(TIMEOUT_MAX);
        match &*self.holder.load_full() {
            Holder::Local(until) if self.is_verified() && ends_in_time(Instant::now(), timeout, *until) => {
                route.serve(request, protocol, verified).await
            }
            Holder::Remote(gateways, client) if !is_forwarded => {
                headers.insert(FORWARDED, HeaderValue::from_static("1"));
                let route = route.to_gateways(gateways, client);
                let response = route.serve(request, protocol, verified).await;
                response.map_err(|error| match error.is(&NO_INSTANCE) {
                    true => no_writer().with_source(error),
                    false => error,
                })
            }
            Holder::NotConfigured => Err(Error::of(&NO_WRITER).with_message(
                "this route has a single writer, so the gateway needs --gateway-region and --gateway-global-endpoints",
            )),
            Holder::Nobody | Holder::Local(_) | Holder::Remote(..) => {
                Err(no_writer())
            }
        }
    }
}

fn no_writer() -> Error {
    Error::of(&NO_WRITER).with_retry_after(POLL_PAUSE)
}

/// The earliest expiry of a lease, from the store's answer to a question that was sent at `asked`.
fn expiry(asked: Instant, remaining_secs: i64) -> Instant {
    asked + Duration::from_secs(remaining_secs.try_into().unwrap_or(0)).min(WRITER_TTL)
}

fn ends_in_time(now: Instant, timeout: Duration, expiry: Instant) -> bool {
    now + timeout + MARGIN <= expiry
}

struct Follower {
    app: App,
    store: Remote,
    roots: Roots,
    region: String,
    /// The revision of the store's last answer.
    revision: i64,
    /// After the store has lost data, the gateway admits nothing until a lost lease has expired.
    quiet_until: Instant,
    /// The end of the last lease of another region. Its gateways rely on that time, even if somebody
    /// deletes the writer's key.
    others_until: Instant,
}

impl Follower {
    async fn run(mut self, holder: Arc<ArcSwap<Holder>>) {
        let mut has_failed = false;
        loop {
            let read = self.read(&holder.load_full()).await;
            if let (Err(error), false) = (&read, has_failed) {
                tracing::warn!(%error, "cannot read the writing region from the global store");
            }
            has_failed = read.is_err();
            // After a failure, the last answer stays true: its time runs out by itself.
            if let Ok(read) = read {
                holder.store(Arc::new(read));
            }
            sleep(POLL_PAUSE).await;
        }
    }

    async fn read(
        &mut self,
        last: &Holder,
    ) -> Result<Holder, Box<dyn std::error::Error + Send + Sync>> {
        let key = Writer::key(self.app.namespace());
        let found = self.store.range(request::get(key)).await?;
        let revision = found.header.map_or(0, |it| it.revision);
        if revision < std::mem::replace(&mut self.revision, revision) {
            tracing::warn!(pause = ?WRITER_TTL, "the global store has lost data: routes with a single writer pause");
            self.quiet_until = Instant::now() + WRITER_TTL;
        }

        let Some(found) = found
            .kvs
            .first()
            .filter(|_| self.quiet_until <= Instant::now())
            .map(|it| it.view())
        else {
            return Ok(Holder::Nobody);
        };

        let writer: Writer = serde_json::from_slice(&found.value)?;
        let (id, asked) = (found.lease, Instant::now());
        let lease = self
            .store
            .lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false });
        let until = expiry(asked, lease.await?.ttl);
        if writer.region == self.region {
            return Ok(match asked < self.others_until {
                true => Holder::Nobody,
                false => Holder::Local(until),
            });
        }
        self.others_until = self.others_until.max(until);

        let (url, _path) = BaseUrl::split(&writer.gateway).ok_or("its gateway is not a URL")?;
        let gateways = Servers {
            name: None,
            urls: vec![url],
            roots: self.roots.clone(),
        };

        let client = match last {
            Holder::Remote(known, client) if *known == gateways => client.clone(),
            _ => Arc::new(UpstreamClient::new(
                self.app.clone(),
                Address::Url(gateways.clone()),
            )),
        };
        Ok(Holder::Remote(gateways, client))
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    /// The store answers at any time after the question, and rounds the remaining time up.
    #[test]
    fn admitted_requests_end_before_the_lease_expires() {
        let (mut rng, start, mut admitted) = (SmallRng::seed_from_u64(1), Instant::now(), 0);
        let mut time = |max: Duration| max.mul_f64(rng.random());
        for _ in 0..100_000 {
            let (asked, expires) = (start + time(WRITER_TTL), start + WRITER_TTL);
            let answered = asked + time(WRITER_TTL / 4);
            let remaining = expires.checked_duration_since(answered);
            let remaining = remaining.map_or(-1, |it| it.as_secs_f64().ceil() as i64);
            let (now, timeout) = (answered + time(WRITER_TTL / 2), time(TIMEOUT_MAX));
            if ends_in_time(now, timeout, expiry(asked, remaining)) {
                admitted += 1;
                assert!(now + timeout <= expires);
            }
        }
        assert!(admitted > 10_000, "{admitted}");
    }
}
