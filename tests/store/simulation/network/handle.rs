//! The network as one process sees it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_raft::Introducer;
use catena_runtime::{BoxFuture, Duplex, NetError, Network, Service};
use futures_util::future::{self, Either};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{
    links::{ProcessId, SimNetwork},
    stream::Stream,
};
use crate::{
    clients::with_timeout,
    sim::{self, Event, count_event, digest},
};

/// The connection of one process to the network.
pub(super) struct NetworkHandle {
    pub(super) net: SimNetwork,
    pub(super) from: ProcessId,
    pub(super) introducer: Introducer,
    /// The processes with which this one has a connection.
    pub(super) introduced: Mutex<Vec<ProcessId>>,
}

fn unreachable(why: &str) -> NetError {
    NetError::Unreachable(why.to_owned())
}

pub(super) fn lost(why: &str) -> NetError {
    NetError::Lost(why.to_owned())
}

/// Methods that may be delivered twice: votes, pre-votes, heartbeats and takeovers.
const DUPLICATED_METHODS: [u32; 4] = [1, 2, 4, 14];

const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// Longest delay of a duplicate.
const DUPLICATE_MICROS_MAX: u64 = 3_000_000;

impl NetworkHandle {
    /// Exchanges reports with a process before the first message to it, as a new connection does.
    /// Returns the only process that may receive the message.
    async fn introduce(&self, to: u64) -> Result<Option<ProcessId>, NetError> {
        let peer = self.net.serving(to).map(|(peer, _)| peer);
        if peer.is_some_and(|peer| !self.introduced.lock().contains(&peer)) {
            let call = |method, body| self.exchange((to, peer), method, body);
            let introduced =
                with_timeout(CONNECT_TIMEOUT, self.introducer.introduce(to, false, call));
            match introduced.await {
                Some(Ok(())) => self.introduced.lock().extend(peer),
                Some(Err(refused @ NetError::Refused(_))) => return Err(refused),
                Some(Err(_)) | None => return Err(unreachable("no handshake")),
            }
        }
        Ok(peer)
    }

    /// Sends a request and waits for the response.
    async fn exchange(
        &self,
        (to, peer): (u64, Option<ProcessId>),
        method: u32,
        body: Bytes,
    ) -> Result<Bytes, NetError> {
        let (net, from) = (&self.net, self.from.member);
        let number = net.next_number();
        let trace_event = |what: &str, body: &Bytes| {
            sim::trace(|| {
                let (bytes, digest) = (body.len(), digest(body));
                format!(
                    "call {number} {from:x}>{to:x} method {method} {what}: {bytes} bytes {digest:08x}"
                )
            });
        };

        trace_event("asks", &body);
        if !net.connect(self.from, to).await {
            trace_event("is lost", &body);
            return future::pending().await;
        }
        net.record_arrival(from, to, number);

        let Some((end, service)) = net
            .accepting(from, to)
            .filter(|(end, _)| Some(*end) == peer)
        else {
            count_event(Event::CallUnreachable);
            return Err(unreachable("connection refused"));
        };

        trace_event("arrives", &body);
        self.duplicate((end, &service), method, &body);
        let (answer, answered) = oneshot::channel();
        net.run(end, async move {
            // The caller may have given up.
            let _gone = answer.send(service.call(from, method, body).await);
        });

        let answer = answered.await.unwrap_or(Err(lost("the peer crashed")));
        match net.transmit(end, from).await {
            true => {
                let nothing = Bytes::new();
                trace_event("is answered", answer.as_ref().unwrap_or(&nothing));
                answer
            }
            false if net.is_alive(end) => future::pending().await,
            false => Err(lost("the peer crashed")),
        }
    }

    /// Delivers a call a second time. Its response is dropped.
    fn duplicate(&self, (end, service): (ProcessId, &Arc<dyn Service>), method: u32, body: &Bytes) {
        let (net, from) = (&self.net, self.from.member);
        let once_in = net.link(from, end.member).duplicated_once_in;
        if !DUPLICATED_METHODS.contains(&method) || once_in == 0 || !net.rng.once_in(once_in) {
            return;
        }

        let (service, body) = (service.clone(), body.clone());
        let later = net.rng.micros(DUPLICATE_MICROS_MAX);
        net.run(end, async move {
            sim::sleep(later).await;
            sim::trace(|| {
                format!(
                    "a call {from:x}>{:x} method {method} arrives again",
                    end.member
                )
            });
            count_event(Event::MessageDuplicated);
            let _unheard = service.call(from, method, body).await;
        });
    }
}

impl Network for NetworkHandle {
    fn call(
        &self,
        to: u64,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            if !self.net.is_alive(self.from) {
                return Err(unreachable("this process has crashed"));
            }

            let exchange = std::pin::pin!(async {
                let peer = self.introduce(to).await?;
                self.exchange((to, peer), method, body).await
            });

            let timeout = std::pin::pin!(sim::sleep(timeout));
            match future::select(exchange, timeout).await {
                Either::Left((answer, _)) => answer,
                Either::Right(((), _)) => {
                    count_event(Event::CallTimeout);
                    Err(NetError::Timeout)
                }
            }
        })
    }

    fn stream(&self, to: u64, method: u32) -> BoxFuture<'_, Result<Duplex, NetError>> {
        Box::pin(async move {
            let net = &self.net;
            let peer = self.introduce(to).await?;
            if !net.connect(self.from, to).await || !net.transmit(self.from, to).await {
                return Err(unreachable("connection timed out"));
            }

            let Some((end, service)) = net
                .accepting(self.from.member, to)
                .filter(|(end, _)| Some(*end) == peer)
            else {
                return Err(unreachable("connection refused"));
            };

            let (ours, theirs) = Stream::open(net, (self.from, end), method);
            net.run(end, service.stream(self.from.member, method, theirs));
            Ok(ours)
        })
    }

    fn is_port_closed(&self, to: u64) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let net = &self.net;
            net.connect(self.from, to).await && net.accepting(self.from.member, to).is_none()
        })
    }
}
