//! The settings of HTTP/2.

use std::time::Duration;

use hyper::server::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioTimer};

use super::ConnectionLimits;
use crate::admit::target::HeadLimits;

/// Flow control window of a stream: bytes that a client may send before the handler reads them.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// Flow control window of a connection: bytes that a client may send on all streams together before
/// the handlers read them. So 63 unread streams leave room for another one.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Bytes of a response that wait for a client that reads slowly.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// How often a client may cancel all of its streams before the server has seen them, as when calls time
/// out during a pause of this process. With more resets, the connection is closed (rapid reset,
/// CVE-2023-44487).
const RESET_ROUNDS_MAX: usize = 4;

/// Idle time after which an HTTP/2 connection is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// The time limit for the reply to a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn builder(limits: ConnectionLimits, sends_pings: bool) -> Builder<TokioExecutor> {
    let head = HeadLimits::current();
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(limits.streams_max)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_pending_accept_reset_streams(RESET_ROUNDS_MAX * limits.streams_max as usize)
        .max_header_list_size(u32::try_from(head.buffer_bytes()).unwrap_or(u32::MAX))
        .keep_alive_interval(sends_pings.then_some(PING_INTERVAL))
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}
