//! [`HeaderGuard`]: removes the headers that only `auth-request` may set from what a client has sent.
//!
//! An instance that trusts `x-customer` on one route trusts it on all routes. But an unrelated upstream
//! can rely on the client's value of that header, so the guard must know which routes reach the same
//! instances. It finds that out only when a client sends such a header, which is rare.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
    sync::Arc,
};

use catena_registry::Registry;
use http::{HeaderMap, HeaderName};
use parking_lot::Mutex;

use super::footprint::Upstreams;
use crate::routing::{RouteSettings, settings::Address};

/// An upstream verifies these itself, and its other routes need the client's.
const CREDENTIALS: [&str; 2] = ["authorization", "cookie"];

/// The name under which an upstream may read a header. Some frameworks read `_` and `.` as `-`, and a
/// `grpc` route removes `grpc-metadata-`.
fn plain_name(name: &HeaderName) -> Cow<'_, str> {
    const PREFIX: &str = "grpc-metadata-";

    let name = name.as_str();
    if name.contains(['_', '.']) {
        let name = name.replace(['_', '.'], "-");
        return name.trim_start_matches(PREFIX).to_owned().into();
    }
    name.trim_start_matches(PREFIX).into()
}

/// The routes that vouch for each header, by the [`plain_name`] of the header.
pub(in crate::routing) struct Vouchers {
    by_header: HashMap<String, Voucher>,
    registry: Registry,
}

#[derive(Default)]
struct Voucher {
    routes: Vec<Arc<RouteSettings>>,
    upstreams: Upstreams,
}

impl Vouchers {
    /// `None` if no `auth-request` sets a header.
    pub(in crate::routing) fn of(
        routes: &[Arc<RouteSettings>],
        registry: Registry,
    ) -> Option<Arc<Self>> {
        let mut by_header = HashMap::<_, Voucher>::new();
        for route in routes {
            let names = route
                .auth_request()
                .into_iter()
                .flat_map(|request| &request.headers);
            for name in names.map(plain_name) {
                if !CREDENTIALS.contains(&&*name) {
                    let voucher = by_header.entry(name.into_owned()).or_default();
                    voucher.routes.push(route.clone());
                    voucher.upstreams.addresses.extend(route.upstreams());
                }
            }
        }
        (!by_header.is_empty()).then(|| {
            Arc::new(Self {
                by_header,
                registry,
            })
        })
    }

    /// Removes all verified headers from trailers, which some servers add to the headers.
    pub(in crate::routing) fn filter_trailers(&self, trailers: &mut HeaderMap) {
        for name in self.find(trailers) {
            trailers.remove(name);
        }
    }

    /// The headers of a client that some route vouches for.
    fn find(&self, headers: &HeaderMap) -> Vec<HeaderName> {
        let is_verified = |name: &&HeaderName| self.by_header.contains_key(&*plain_name(name));
        headers.keys().filter(is_verified).cloned().collect()
    }
}

/// Guards the requests of one route, or its questions to the service of `auth-request`.
pub(crate) struct HeaderGuard {
    vouchers: Arc<Vouchers>,
    /// `None` for questions.
    route: Option<Arc<RouteSettings>>,
    upstreams: Upstreams,
    /// For each header so far, whether it is certainly removed. That is never taken back, because an
    /// instance can leave the registry and still serve.
    is_reserved: Mutex<HashMap<String, bool>>,
}

impl HeaderGuard {
    /// `None` for a route without an upstream.
    pub(in crate::routing) fn for_route(
        vouchers: &Arc<Vouchers>,
        route: &Arc<RouteSettings>,
    ) -> Option<Self> {
        let upstreams = route.upstreams();
        (!upstreams.is_empty()).then(|| Self::new(vouchers, Some(route.clone()), upstreams))
    }

    /// A separate service may be meant to check the client's value. One that is also the upstream would
    /// trust it.
    pub(super) fn for_questions(vouchers: &Arc<Vouchers>, service: &Address) -> Self {
        Self::new(vouchers, None, HashSet::from([service.clone()]))
    }

    fn new(
        vouchers: &Arc<Vouchers>,
        route: Option<Arc<RouteSettings>>,
        addresses: HashSet<Address>,
    ) -> Self {
        Self {
            vouchers: vouchers.clone(),
            route,
            upstreams: Upstreams::new(addresses),
            is_reserved: Mutex::default(),
        }
    }

    pub(crate) async fn remove_from(&self, headers: &mut HeaderMap) {
        for name in self.vouchers.find(headers) {
            if self.must_remove(&plain_name(&name)).await {
                headers.remove(name);
            }
        }
    }

    async fn must_remove(&self, name: &str) -> bool {
        let voucher = &self.vouchers.by_header[name];
        let is_reserved = *self
            .is_reserved
            .lock()
            .entry(name.to_owned())
            .or_insert_with(|| self.follows_from_settings(voucher));
        if is_reserved {
            return true;
        }

        let registry = &self.vouchers.registry;
        let own = self.upstreams.footprint(registry).await;
        let Some((own, vouched)) = own.zip(voucher.upstreams.footprint(registry).await) else {
            return true;
        };
        if own.overlaps(&vouched) {
            self.is_reserved.lock().insert(name.to_owned(), true);
            return true;
        }
        own.may_overlap_later(&vouched)
    }

    /// Whether the route has the upstream of a route that vouches for the header, or is an exception to it.
    fn follows_from_settings(&self, voucher: &Voucher) -> bool {
        let is_related = |route: &Arc<RouteSettings>| {
            let mut others = voucher.routes.iter();
            others.any(|other| {
                route.target.may_share_instances(&other.target) || route.escapes(other)
            })
        };
        !self
            .upstreams
            .addresses
            .is_disjoint(&voucher.upstreams.addresses)
            || self.route.as_ref().is_some_and(is_related)
    }
}
