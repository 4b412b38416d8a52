//! Answers the other members.

use std::sync::Arc;

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, Service};

use super::{CUSTOM_METHOD_MIN, Shared};
use crate::{
    history::report,
    leadership::takeover,
    members, proposals,
    read_index::ReadIndexQueue,
    wire::{self, method},
};

/// Dispatches calls and streams by method. A removed member is refused, unless it transfers its
/// leadership. A member with another history may only send reports.
pub(crate) struct PeerService {
    pub(crate) shared: Arc<Shared>,
    pub(crate) reads: Arc<ReadIndexQueue>,
}

impl Service for PeerService {
    fn call(&self, from: u64, method: u32, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            // A removed leader still has to transfer its leadership. openraft checks that the
            // sender is the leader.
            if method != method::TRANSFER {
                self.shared.check_not_removed(from)?;
            }
            if method != method::REPORT {
                self.shared.check_same_history(from)?;
            }
            self.shared.incoming_call.record();

            match method {
                method::REPORT => report::answer(&self.shared, from, &body).await,
                method::VOTE | method::PRE_VOTE => {
                    report::wait_for_first_round(&self.shared).await;
                    self.shared.consensus.answer(from, method, body).await
                }
                method::PROPOSE => {
                    let answer = proposals::forwarded(&self.shared, from, body).await;
                    Ok(wire::encode_message(&answer))
                }
                method::READ_INDEX => {
                    let answer = self.reads.answer(&self.shared, from, &body).await;
                    Ok(wire::encode_message(&answer))
                }
                method::TAKEOVER => takeover::answer(&self.shared, from, &body).await,
                method::GET_VOTE => Ok(self.shared.current_vote()),
                method::MEMBERS => members::forwarded(&self.shared, &body).await,
                method::LEVEL => members::level::answer(&self.shared, &body).await,
                CUSTOM_METHOD_MIN.. => self.shared.call_handler(from, method, body).await,
                _ => self.shared.consensus.answer(from, method, body).await,
            }
        })
    }

    fn stream(&self, from: u64, method: u32, stream: Duplex) -> BoxFuture<'static, ()> {
        if self.shared.check_not_removed(from).is_err()
            || self.shared.check_same_history(from).is_err()
        {
            return Box::pin(std::future::ready(()));
        }

        match method {
            method::APPEND => self.shared.consensus.receive_entries(from, stream),
            method::SNAPSHOT => self.shared.consensus.receive_snapshot(from, stream),
            other => {
                tracing::warn!(
                    from = format_args!("{from:x}"),
                    other,
                    "unknown stream method"
                );
                Box::pin(std::future::ready(()))
            }
        }
    }
}
