//! [`Peers`]: the keys that are locked out, and the certificates that were seen.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Stream;
use crate::Summary;

/// The most names that are remembered. Each becomes a sample of a metric.
const NAMES_MAX: usize = 1000;

/// What a member knows about the other ends of its connections.
#[derive(Debug, Default)]
pub struct Peers {
    locked_out: Mutex<BTreeSet<String>>,
    /// The length of `locked_out`, which never shrinks. Connections read it without the lock.
    lock_outs: AtomicUsize,
    /// The last certificate with each common name.
    seen: Mutex<BTreeMap<String, Summary>>,
}

impl Peers {
    /// Refuses a key from now on. Its open connections fail at their next read or write.
    pub fn lock_out(&self, key_id: &str) {
        let mut keys = self.locked_out.lock();
        keys.insert(key_id.to_owned());
        self.lock_outs.store(keys.len(), Relaxed);
    }

    /// Each common name with the end of its last certificate. Forgets those that are locked out, or have
    /// ended before `since`.
    pub fn expiries(&self, since: i64) -> Vec<(String, i64)> {
        let mut seen = self.seen.lock();
        seen.retain(|_, last| last.validity.end >= since && !self.is_locked_out(&last.key_id));
        seen.iter()
            .map(|(name, last)| (name.clone(), last.validity.end))
            .collect()
    }

    pub(super) fn is_locked_out(&self, key_id: &str) -> bool {
        self.locked_out.lock().contains(key_id)
    }

    /// Records the certificate of a new connection, and makes the connection end with a lock-out.
    pub(super) fn admit(
        self: &Arc<Self>,
        certificate: Summary,
        stream: Box<dyn Stream>,
    ) -> Box<dyn Stream> {
        let (key_id, name) = (
            certificate.key_id.clone(),
            certificate.names.common_name.clone(),
        );
        let mut seen = self.seen.lock();
        if seen.len() < NAMES_MAX || seen.contains_key(&name) {
            seen.insert(name, certificate);
        }
        Box::new(RevocableStream {
            stream,
            peers: self.clone(),
            key_id,
            checked_lock_outs: 0,
        })
    }
}

struct RevocableStream {
    stream: Box<dyn Stream>,
    peers: Arc<Peers>,
    key_id: String,
    checked_lock_outs: usize,
}

impl RevocableStream {
    fn checked(&mut self) -> io::Result<Pin<&mut Box<dyn Stream>>> {
        let lock_outs = self.peers.lock_outs.load(Relaxed);
        if lock_outs != self.checked_lock_outs && self.peers.is_locked_out(&self.key_id) {
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the key of the peer is locked out",
            ));
        }
        self.checked_lock_outs = lock_outs;
        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for RevocableStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.checked()?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for RevocableStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
