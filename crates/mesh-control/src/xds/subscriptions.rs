//! [`Subscriptions`]: the state-of-the-world protocol of xDS, without I/O.
//!
//! ```text
//!   proxy                                   server
//!     request: type, names          ─►
//!                                   ◄─      response: all named resources, version, nonce 1
//!     request: nonce 1              ─►      accepted
//!                                   ◄─      response after a change: nonce 2
//!     request: nonce 2, error       ─►      rejected: shown, and not sent again
//! ```

use std::sync::Arc;

use envoy_types::pb::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};

use super::{
    message::message,
    node::shortened,
    resource::{Kind, Resource},
};
use crate::ProxyState;

#[derive(Default)]
pub(super) struct Subscriptions {
    /// By [`Kind`].
    all: [Option<Subscription>; Kind::ALL.len()],
    responses: u64,
}

#[derive(Default)]
struct Subscription {
    /// Sorted. `None` stands for all resources.
    names: Option<Vec<String>>,
    /// The hashes of the resources that the proxy has got. `None` if it must get all of them again.
    sent: Option<Vec<u64>>,
    /// The nonce of the last response, until the proxy has answered it.
    unanswered: Option<String>,
    rejection: Option<String>,
}

impl Subscriptions {
    /// Returns whether a response may be due because of this request.
    pub(super) fn receive(&mut self, request: DiscoveryRequest) -> bool {
        let mut kinds = Kind::ALL.into_iter();
        let Some(kind) = kinds.find(|it| it.type_url() == request.type_url) else {
            return false;
        };

        let mut names = request.resource_names;
        names.sort_unstable();

        let slot = &mut self.all[kind as usize];
        let is_first = slot.is_none();
        let subscription = slot.get_or_insert_default();
        // An empty list means "all" only as long as the proxy has never named a resource.
        let is_all = names.is_empty() && subscription.names.is_none();
        let names = (!is_all).then_some(names);
        let has_new_names = subscription.names != names;
        if has_new_names {
            (subscription.names, subscription.sent) = (names, None);
        }

        let is_answer = |nonce: &mut String| *nonce == request.response_nonce;
        if subscription.unanswered.take_if(is_answer).is_none() {
            return is_first || has_new_names;
        }

        subscription.rejection = request.error_detail.map(|it| shortened(&it.message));
        if let Some(reason) = &subscription.rejection {
            tracing::warn!(?kind, reason, "a proxy has rejected an update");
        }
        has_new_names
    }

    /// The names that the proxy has requested, of all kinds.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        let all = self.all.iter().flatten();
        all.flat_map(|it| it.names.iter().flatten())
    }

    /// The responses that bring the proxy to these resources, in the order in which it needs them.
    pub(super) fn responses(&mut self, resources: &[&[Arc<Resource>]]) -> Vec<DiscoveryResponse> {
        let mut wanted = Kind::ALL.map(|_| (Vec::new(), Vec::new()));
        for resource in resources.iter().copied().flatten() {
            let is_wanted = match &self.all[resource.kind as usize] {
                Some(Subscription {
                    names: Some(names), ..
                }) => names.binary_search(&resource.name).is_ok(),
                subscription => subscription.is_some(),
            };
            if is_wanted {
                let (hashes, list) = &mut wanted[resource.kind as usize];
                hashes.push(resource.hash);
                list.push(resource);
            }
        }

        let mut responses = Vec::new();
        for (kind, (hashes, mut list)) in Kind::ALL.into_iter().zip(wanted) {
            let subscription = self.all[kind as usize].as_mut();
            let Some(subscription) = subscription.filter(|it| it.sent.as_ref() != Some(&hashes))
            else {
                continue;
            };
            let version = hashes.iter().fold(0_u64, |sum, it| sum.wrapping_add(*it));

            // A proxy keeps the endpoints and routes that a response omits. But only the answer to a
            // whole response shows that an earlier rejection is over.
            if let Some(sent) = subscription.sent.replace(hashes)
                && matches!(kind, Kind::Endpoints | Kind::Routes)
                && subscription.unanswered.is_none()
                && subscription.rejection.is_none()
            {
                list.retain(|it| !sent.contains(&it.hash));
            }

            self.responses += 1;
            subscription.unanswered = Some(self.responses.to_string());
            responses.push(message!(DiscoveryResponse {
                version_info: format!("{version:016x}"),
                resources: list.iter().map(|it| it.to_any()).collect(),
                type_url: kind.type_url().to_owned(),
                nonce: self.responses.to_string(),
            }));

            // Envoy neither uses nor acknowledges a changed cluster until it has its endpoints again.
            if kind == Kind::Clusters
                && let Some(endpoints) = &mut self.all[Kind::Endpoints as usize]
                && endpoints.rejection.is_none()
            {
                endpoints.sent = None;
            }
        }
        responses
    }

    pub(super) fn state(&self) -> ProxyState {
        let mut state = ProxyState::Current;
        for (kind, subscription) in Kind::ALL.iter().zip(&self.all) {
            let Some(subscription) = subscription else {
                continue;
            };
            if let Some(reason) = &subscription.rejection {
                let kind = format!("{kind:?}").to_lowercase();
                return ProxyState::Rejected(format!("its {kind}: {reason}"));
            }
            if subscription.unanswered.is_some() || subscription.sent.is_none() {
                state = ProxyState::Updating;
            }
        }
        state
    }
}
