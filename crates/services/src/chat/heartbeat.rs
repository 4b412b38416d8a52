//! Finds clients that are gone although their connection seems to be open.
//!
//! HTTP/2 detects dead connections, but a proxy may keep a connection open on behalf of a client
//! that is gone, and a client can hang. So a stream without a deadline gets a `Ping` every 10 s.
//!
//! Not every client answers pings: those generated from the proto file alone do not. So a client is
//! lost after two intervals in which it sent nothing, and
//! - read nothing but pings, if it has answered a ping before;
//! - read nothing at all, if it has never answered one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use catena_api::example::{Message, Ping, message::Frame};
use catena_middleware::error::Error;
use tokio::time::sleep;

use super::{
    PEER_LOST,
    session::{Session, frame},
};

/// The time between two pings.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// A client is lost after this many intervals without activity.
const SILENT_INTERVALS_MAX: u32 = 2;

/// What a client has done since the last ping.
#[derive(Debug, Default)]
pub(super) struct Activity {
    has_sent: AtomicBool,
    has_read: AtomicBool,
    has_read_ping: AtomicBool,
    /// Whether the client has ever answered a ping.
    answers_pings: AtomicBool,
}

impl Activity {
    /// The client has sent a message.
    pub(super) fn on_message(&self, message: &Message) {
        self.has_sent.store(true, Relaxed);
        if matches!(message.frame, Some(Frame::Pong(_))) {
            self.answers_pings.store(true, Relaxed);
        }
    }

    /// The connection has taken a message for the client.
    pub(super) fn on_read(&self, message: &Message) {
        match message.frame {
            Some(Frame::Ping(_)) => self.has_read_ping.store(true, Relaxed),
            _ => self.has_read.store(true, Relaxed),
        }
    }

    /// Whether the client was active since the last call.
    fn take(&self) -> bool {
        let has_sent = self.has_sent.swap(false, Relaxed);
        let has_read = self.has_read.swap(false, Relaxed);
        let has_read_ping = self.has_read_ping.swap(false, Relaxed);
        has_sent || has_read || (has_read_ping && !self.answers_pings.load(Relaxed))
    }
}

impl Session {
    /// Sends pings until the client is lost.
    pub(super) async fn send_heartbeats(&self) -> Error {
        let mut silent = 0;
        sleep(PING_INTERVAL).await;
        self.activity.take();

        loop {
            // If the outbox is full, no ping is needed: reading any message counts as activity.
            let ping = frame(Frame::Ping(Ping {}));
            let _full = self.outbox.try_send(Ok(Arc::new(ping)));
            sleep(PING_INTERVAL).await;
            silent = match self.activity.take() {
                true => 0,
                false => silent + 1,
            };
            if silent == SILENT_INTERVALS_MAX {
                return Error::of(&PEER_LOST);
            }
        }
    }
}
