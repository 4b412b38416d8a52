//! [`OpenStreams`]: finds the streams that a revocation ends.
//!
//! Here, a stream is any response that stays open: a gRPC stream, server-sent events or a
//! WebSocket.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{RevocableToken, RevocationId};

/// The open streams of authenticated requests, by the ids that revoke them.
///
/// A process can have thousands of open streams, and each logout is a revocation. So a revocation
/// wakes only the streams that it ends.
#[derive(Default)]
pub(super) struct OpenStreams(Mutex<Streams>);

#[derive(Default)]
struct Streams {
    /// The number of the next stream.
    next: u64,
    /// The generation and the cancellation of each stream, by revocation id and number of the stream.
    /// A stream has an entry for each stamp of its token.
    entries: BTreeMap<(RevocationId, u64), (u64, CancellationToken)>,
}

impl OpenStreams {
    /// Adds a stream. It is removed when the returned value is dropped.
    pub(super) fn add<'a>(&'a self, token: &'a RevocableToken) -> OpenStream<'a> {
        let revocation = CancellationToken::new();
        let mut streams = self.0.lock();
        let number = streams.next;

        streams.next += 1;
        for stamp in token.stamps() {
            streams
                .entries
                .insert((stamp.id, number), (stamp.generation, revocation.clone()));
        }

        OpenStream {
            streams: self,
            token,
            number,
            revocation,
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.lock().entries.len()
    }

    /// Ends the streams that these ids and generations revoke.
    pub(super) fn end(&self, ids: impl IntoIterator<Item = (RevocationId, u64)>) {
        let streams = self.0.lock();
        for (id, revoked_below) in ids {
            for (_key, (generation, revocation)) in streams.entries.range((id, 0)..=(id, u64::MAX))
            {
                if *generation < revoked_below {
                    revocation.cancel();
                }
            }
        }
    }
}

/// An entry in [`OpenStreams`].
pub(super) struct OpenStream<'a> {
    streams: &'a OpenStreams,
    token: &'a RevocableToken,
    number: u64,
    revocation: CancellationToken,
}

impl OpenStream<'_> {
    /// Waits until the token or the session of the stream is revoked.
    pub(super) async fn wait_until_revoked(&self) {
        self.revocation.cancelled().await;
    }
}

impl Drop for OpenStream<'_> {
    fn drop(&mut self) {
        let mut streams = self.streams.0.lock();
        for stamp in self.token.stamps() {
            streams.entries.remove(&(stamp.id, self.number));
        }
    }
}
