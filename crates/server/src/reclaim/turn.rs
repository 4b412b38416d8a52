//! Lets one member at a time defragment, so that the disks of a quorum stay fast.
//!
//! A member first sets its own flag, and then asks all others for theirs. So of two members that begin
//! together, at least one sees the other's flag. A member that does not answer holds up nobody.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use catena_raft::{CUSTOM_METHOD_MIN, Handler};
use catena_runtime::{BoxFuture, NetError};
use catena_store::codec;
use catena_util::task::join_all;

use crate::server::Server;

/// Peer method that answers an empty request with whether the member defragments, or is about to.
const IS_DEFRAGMENTING: u32 = CUSTOM_METHOD_MIN + 40;

/// The longest random pause after a conflict. Members have the same data, so they often begin together.
const BACKOFF_MILLIS_MAX: u64 = 500;

/// This member's right to defragment.
pub(super) struct Turn<'a>(&'a Server);

impl<'a> Turn<'a> {
    /// Returns `None`, after a pause, if a defragmentation runs on any member.
    pub(super) async fn try_take(server: &'a Server) -> Option<Self> {
        server.wants_to_defragment.store(true, Ordering::SeqCst);
        let turn = Self(server);
        let members = server.reader.members();
        let answers = members
            .present
            .keys()
            .map(|&id| is_defragmenting(server, id));
        if !join_all(answers).await.contains(&true) {
            return Some(turn);
        }

        drop(turn);
        let millis = server.runtime.random.next_u64() % BACKOFF_MILLIS_MAX;
        server
            .runtime
            .clock
            .sleep(Duration::from_millis(millis))
            .await;
        None
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.wants_to_defragment.store(false, Ordering::SeqCst);
    }
}

async fn is_defragmenting(server: &Server, id: u64) -> bool {
    if id == server.node.member_id() {
        return server.metrics.is_defragmenting();
    }
    let limit = server.config.request_timeout();
    let answer = server
        .node
        .call_member(id, IS_DEFRAGMENTING, Bytes::new(), limit)
        .await;
    answer.is_ok_and(|answer| matches!(codec::decode(&answer), Ok(true)))
}

/// Answers the calls of other members from now on.
pub(crate) fn register_handler(server: &Arc<Server>) {
    let handler = TurnHandler(Arc::downgrade(server));
    server
        .node
        .register_handler(IS_DEFRAGMENTING, Arc::new(handler));
}

struct TurnHandler(Weak<Server>);

impl Handler for TurnHandler {
    fn call(&self, _from: u64, _body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        let is_busy = self.0.upgrade().is_some_and(|server| {
            server.wants_to_defragment.load(Ordering::SeqCst) || server.metrics.is_defragmenting()
        });
        Box::pin(std::future::ready(Ok(codec::encode(&is_busy))))
    }
}
