//! [`OpenLimit`]: limits how many responses are open at the same time.
//!
//! A request takes a [`Place`] in each limit before it runs. It keeps them until its response has
//! ended, or its WebSocket has closed.

use std::{
    collections::{HashMap, hash_map::Entry},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::body::Body;
use bytes::Bytes;
use http::Request;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;

use super::ClientKey;
use crate::policies::settings::OpenLimitSettings;

/// The open responses of each client that has any.
type Counts = Arc<Mutex<HashMap<ClientKey, u32>>>;

/// One entry of `open-responses`, with its state.
pub(crate) struct OpenLimit {
    settings: OpenLimitSettings,
    counts: Counts,
}

impl OpenLimit {
    /// Creates the limits of a policy. The responses that were open under `previous` still count,
    /// also if the maximum has changed.
    pub(crate) fn all(settings: &[OpenLimitSettings], previous: &[Self]) -> Vec<Self> {
        let mut limits: Vec<Self> = Vec::new();
        for settings in settings {
            // Two limits with the same counts would count each response twice.
            if let Some(same) = limits
                .iter_mut()
                .find(|limit| limit.settings.by == settings.by)
            {
                same.settings.max = same.settings.max.min(settings.max);
                continue;
            }

            let known = previous
                .iter()
                .find(|limit| limit.settings.by == settings.by);
            limits.push(Self {
                settings: settings.clone(),
                counts: known.map(|limit| limit.counts.clone()).unwrap_or_default(),
            });
        }
        limits
    }

    /// Takes a place for the client of a request. `None` if that client has none left.
    pub(crate) fn take_place(&self, request: &Request<Body>) -> Option<Place> {
        let client = self.settings.by.local_client(request);
        let mut counts = self.counts.lock();
        let count = counts.entry(client).or_default();
        if *count >= self.settings.max.get() {
            return None;
        }

        *count += 1;
        Some(Place {
            counts: self.counts.clone(),
            client,
        })
    }
}

/// Counts one response as open, until it is dropped.
pub(crate) struct Place {
    counts: Counts,
    client: ClientKey,
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.counts.lock().entry(self.client) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

/// The places of one request. Its body and its WebSocket each hold a reference.
pub(crate) type Places = Arc<Vec<Place>>;

/// Keeps the places until a body has ended.
pub(crate) fn hold_during(body: Body, places: Places) -> Body {
    Body::new(OpenBody {
        body,
        places: Some(places),
    })
}

struct OpenBody {
    body: Body,
    places: Option<Places>,
}

impl http_body::Body for OpenBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));

        // A client can send its next request as soon as it has the last frame.
        let has_more = matches!(&frame, Some(Ok(frame)) if frame.is_data());
        if !has_more || self.body.is_end_stream() {
            self.places = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
