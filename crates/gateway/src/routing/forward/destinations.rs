//! [`Destinations`]: the services of a route, and the choice among them.

use std::{mem, sync::Arc};

use axum::body::Body;
use catena_app::{BREAKER_OPEN, NO_INSTANCE, ResponseDeadline};
use catena_middleware::{
    error::{Error, Result},
    protocol::Protocol,
};
use catena_registry::{Scheme, ServiceName, balance::Split, channel::ReplayableBody};
use http::{Request, Response};
use rand::{RngExt, seq::IndexedRandom};

use super::UpstreamClient;
use crate::routing::settings::{Address, WeightedService};

/// The services that get the requests of a route, or servers outside the registry.
///
/// The entries of `services` with the same name are one destination, whose channel divides the
/// requests among the groups of instances. If a whole service cannot take a request, the request
/// goes to the next destination.
#[derive(Default)]
pub(super) struct Destinations(Vec<Destination>);

struct Destination {
    client: Arc<UpstreamClient>,
    /// The sum of the weights of the entries.
    weight: u64,
    /// `None` if no entry selects instances. The `split` in `upstreams` then applies.
    split: Option<Split>,
}

impl Destinations {
    /// A single destination.
    pub(super) fn one(client: Arc<UpstreamClient>) -> Self {
        Self(vec![Destination {
            client,
            weight: 1,
            split: None,
        }])
    }

    /// `client` returns the client for an address.
    pub(super) fn services(
        services: &[WeightedService],
        assumed: Option<Scheme>,
        mut client: impl FnMut(Address) -> Arc<UpstreamClient>,
    ) -> Self {
        let mut names: Vec<&ServiceName> = services.iter().map(|entry| &entry.name).collect();
        names.sort();
        names.dedup();

        let destination = |name: &ServiceName| {
            let entries = services.iter().filter(|entry| entry.name == *name);
            let groups: Vec<_> = entries
                .map(|entry| (entry.selector.clone(), entry.weight))
                .collect();
            let selects_instances = groups.iter().any(|(selector, _)| !selector.is_empty());
            Destination {
                client: client(Address::Service(name.clone(), assumed)),
                weight: groups.iter().map(|(_, weight)| u64::from(*weight)).sum(),
                split: selects_instances.then(|| Split::new(&groups)),
            }
        };
        Self(names.into_iter().map(destination).collect())
    }

    /// Sends a request. Returns the response, and the client of the service that has sent it.
    pub(super) async fn send(
        &self,
        request: &mut Request<Body>,
        protocol: Protocol,
        deadline: Option<ResponseDeadline>,
    ) -> Result<(Response<Body>, &Arc<UpstreamClient>)> {
        let [only] = self.0.as_slice() else {
            // Boxed, so that the futures of routes with one service stay small.
            return Box::pin(self.send_by_weight(mem::take(request), protocol, deadline)).await;
        };
        let client = only.prepare(request);
        Ok((client.send(request, protocol, deadline).await?, client))
    }

    async fn send_by_weight(
        &self,
        request: Request<Body>,
        protocol: Protocol,
        deadline: Option<ResponseDeadline>,
    ) -> Result<(Response<Body>, &Arc<UpstreamClient>)> {
        let (head, body) = request.into_parts();
        let body = ReplayableBody::new(body);
        let mut untried: Vec<(&Destination, u64)> =
            self.0.iter().map(|it| (it, it.weight)).collect();
        let mut last_error = None;
        loop {
            let next = take_by_weight(&mut untried, &mut rand::rng());
            let Some((destination, body)) = next.and_then(|next| Some((next, body.replay()?)))
            else {
                return Err(last_error.unwrap_or_else(|| Error::of(&NO_INSTANCE)));
            };

            let mut request = Request::from_parts(head.clone(), Body::new(body));
            let client = destination.prepare(&mut request);
            match client.send(&mut request, protocol, deadline).await {
                // No instance has processed the request, or it is one that may be repeated.
                Err(error) if error.is(&NO_INSTANCE) || error.is(&BREAKER_OPEN) => {
                    last_error = Some(error);
                }
                result => return Ok((result?, client)),
            }
        }
    }
}

impl Destination {
    /// Adds the selection of instances to a request, and returns the client for it.
    fn prepare(&self, request: &mut Request<Body>) -> &Arc<UpstreamClient> {
        if let Some(split) = &self.split {
            request.extensions_mut().insert(split.clone());
        }
        &self.client
    }
}

/// Removes an item at random, in proportion to the weights. Items with weight 0 come last.
fn take_by_weight<T>(items: &mut Vec<(T, u64)>, rng: &mut impl RngExt) -> Option<T> {
    let indexes: Vec<usize> = (0..items.len()).collect();
    let chosen = indexes.choose_weighted(rng, |index| items[*index].1).ok();
    let (item, _weight) = items.remove(*chosen.or(indexes.first())?);
    Some(item)
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::SmallRng};

    use super::*;

    #[test]
    fn services_are_chosen_by_weight() {
        let mut rng = SmallRng::seed_from_u64(7);
        let mut first_is_heaviest = 0;
        for _ in 0..10_000 {
            let mut items = vec![("standby", 0), ("old", 8), ("new", 2)];
            let order = [(); 4].map(|()| take_by_weight(&mut items, &mut rng));
            assert_eq!(order[2..], [Some("standby"), None]);
            first_is_heaviest += usize::from(order[0] == Some("old"));
        }
        assert!(
            (7_800..8_200).contains(&first_is_heaviest),
            "{first_is_heaviest}"
        );
    }
}
