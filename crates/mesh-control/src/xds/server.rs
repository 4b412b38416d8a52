//! [`Server`]: the sessions of all proxies.

use std::sync::{Arc, Weak};

use axum::body::Bytes;
use catena_app::{
    UpstreamSettings,
    module::{Context, DocumentResult, Reader},
};
use catena_config::StoreOptions;
use catena_mesh::{CONTROL_PLANE, Followed, Rules};
use envoy_types::pb::envoy::service::discovery::v3::DiscoveryResponse;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming, body::Body, codec::BufferSettings};
use tonic_prost::ProstDecoder;

use super::{session::Session, targets::Targets};
use crate::{Proxy, ads::Messages, status};

/// The flag for compression and the length, before each message of gRPC.
const PREFIX_BYTES: usize = 5;

/// The first size of a stream's buffer for requests. Most of them are acknowledgements.
const REQUEST_BUFFER_BYTES: usize = 1024;

#[derive(Clone)]
pub(crate) struct Server(Arc<Inner>);

struct Inner {
    /// Separate from `upstreams`, so that a mistake in one table does not keep the other from changing.
    rules: Followed<Rules>,
    upstreams: Followed<UpstreamSettings>,
    targets: Arc<Targets>,
    proxies: Mutex<Vec<Weak<Mutex<Proxy>>>>,
    closing: CancellationToken,
}

fn read_upstreams(documents: &Reader<'_>) -> DocumentResult<UpstreamSettings> {
    Ok(documents.get::<Option<_>>("upstreams")?.unwrap_or_default())
}

impl Server {
    pub(crate) fn start(context: &Context<'_>) -> Self {
        let (app, keys) = (context.app(), context.keyring());
        // This application has no documents of its own, so only those of `_shared` are parsed.
        let shared = StoreOptions::new(app.kv(), app.namespace(), CONTROL_PLANE, "reader");
        let upstreams = Followed::start(shared, keys.clone(), read_upstreams);
        Self(Arc::new(Inner {
            rules: Followed::start(status::documents(app), keys.clone(), Rules::read),
            targets: Targets::new(app.registry(), upstreams.value.clone()),
            upstreams,
            proxies: Mutex::default(),
            closing: app.closing(),
        }))
    }

    /// The responses to a proxy whose certificate is one of `service`.
    pub(crate) fn open(&self, service: String, requests: Body) -> Messages {
        let buffer = BufferSettings::new(REQUEST_BUFFER_BYTES, REQUEST_BUFFER_BYTES);
        let requests = Streaming::new_request(ProstDecoder::new(buffer), requests, None, None);
        let server = self.clone();
        let responses = stream::once(Box::pin(async move {
            let (targets, rules) = (server.0.targets.clone(), server.0.rules.value.clone());
            let session = Session::open(service, requests, targets, rules).await?;
            server.list(&session);
            let next = async |mut session: Box<Session>| {
                Ok(session.next().await?.map(|it| (frame(&it), session)))
            };
            Ok::<_, Status>(stream::try_unfold(Box::new(session), next))
        }));

        // The proxies then connect to another control plane.
        let closing = self.0.closing.clone().cancelled_owned();
        responses.try_flatten().take_until(closing).boxed()
    }

    pub(crate) fn status(&self) -> status::Status {
        let proxies = Vec::from_iter(self.0.proxies.lock().iter().filter_map(Weak::upgrade));
        let mut problems = self.0.targets.problems();
        problems.extend(self.0.rules.problems.borrow().clone());
        problems.extend(self.0.upstreams.problems.borrow().clone());
        status::Status {
            proxies: proxies.iter().map(|it| it.lock().clone()).collect(),
            problems,
        }
    }

    fn list(&self, session: &Session) {
        let mut proxies = self.0.proxies.lock();
        if proxies.len() == proxies.capacity() {
            proxies.retain(|it| it.strong_count() > 0);
        }
        proxies.push(Arc::downgrade(&session.shown));
    }
}

fn frame(response: &DiscoveryResponse) -> Bytes {
    let mut frame = vec![0; PREFIX_BYTES];
    // A vector grows as needed, so this cannot fail.
    let _fits = response.encode(&mut frame);
    let length = u32::try_from(frame.len() - PREFIX_BYTES).unwrap_or(u32::MAX);
    frame[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    frame.into()
}
