//! Detects clients that have disappeared, by HTTP/2 pings (gRPC keepalive).

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use catena_runtime::Clock;
use h2::{Ping, PingPong};

/// Whether anything was received on a connection since the last check. Clones share the flag.
#[derive(Clone, Default)]
pub(crate) struct ActivityFlag(Arc<AtomicBool>);

impl ActivityFlag {
    /// Records that something was received.
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

/// When a client is pinged, and how long it has to answer.
pub(crate) struct Keepalive {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) activity: ActivityFlag,
    /// Pings the client after this long without traffic from it; zero = never.
    pub(crate) interval: Duration,
    /// Closes the connection if nothing is received for this long after a ping; zero = the client
    /// is not pinged.
    pub(crate) timeout: Duration,
}

impl Keepalive {
    /// Completes when the client is considered gone. Any received data proves that it is alive: the
    /// answer to a ping may be queued behind much other data.
    pub(super) async fn wait_until_unresponsive(self, mut pings: PingPong) {
        if self.interval.is_zero() || self.timeout.is_zero() {
            return std::future::pending().await;
        }

        loop {
            self.clock.sleep(self.interval).await;
            if self.activity.take() {
                continue;
            }

            // Fails if the previous ping has not been answered yet. Then this waits for that
            // answer.
            let _pending_ping = pings.send_ping(Ping::opaque());

            tokio::select! {
                biased;
                // An error ends the connection, which is handled elsewhere.
                _answered = poll_fn(|cx| pings.poll_pong(cx)) => {}
                () = self.clock.sleep(self.timeout) => {
                    if !self.activity.take() {
                        return;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use catena_runtime::SystemClock;
    use tokio::{io::DuplexStream, time::timeout};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::connection::http2;

    const INTERVAL: Duration = Duration::from_secs(60);
    const TIMEOUT: Duration = Duration::from_secs(20);

    /// Serves a client that sends no requests. `activity` can be set by the test.
    async fn serve(stream: DuplexStream, activity: ActivityFlag, timeout: Duration) {
        let keepalive = Keepalive {
            clock: Arc::new(SystemClock::new()),
            activity,
            interval: INTERVAL,
            timeout,
        };
        let settings = h2::server::Builder::new();
        let stopping = CancellationToken::new();
        let served = http2::serve(stream, &settings, keepalive, stopping, |_, _| async {});
        served.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_answers_pings_stays_connected() {
        let (ours, theirs) = tokio::io::duplex(4096);
        let (_requests, client) = h2::client::handshake(theirs).await.unwrap();
        let mut client = Box::pin(client);
        let mut served = Box::pin(serve(ours, ActivityFlag::default(), TIMEOUT));
        let both = async { tokio::join!(&mut served, &mut client) };
        assert!(
            timeout(10 * INTERVAL, both).await.is_err(),
            "the client answers pings"
        );
        let gone = timeout(INTERVAL + 2 * TIMEOUT, served).await;
        assert!(gone.is_ok(), "the client no longer answers pings");
    }

    #[tokio::test(start_paused = true)]
    async fn zero_timeout_disables_the_check() {
        let (ours, theirs) = tokio::io::duplex(4096);
        let (_requests, client) = h2::client::handshake(theirs).await.unwrap();
        let served = serve(ours, ActivityFlag::default(), Duration::ZERO);
        assert!(timeout(10 * INTERVAL, served).await.is_err());
        drop(client);
    }

    /// The client is slow to answer, and then disappears. The unanswered ping must not count as an
    /// answer.
    #[tokio::test(start_paused = true)]
    async fn client_that_disappears_after_activity_is_detected() {
        let (ours, theirs) = tokio::io::duplex(4096);
        let (_requests, client) = h2::client::handshake(theirs).await.unwrap();
        let mut client = Box::pin(client);

        let activity = ActivityFlag::default();
        let mut served = Box::pin(serve(ours, activity.clone(), TIMEOUT));
        let both = async { tokio::join!(&mut served, &mut client) };
        assert!(timeout(INTERVAL / 2, both).await.is_err());
        assert!(
            timeout((INTERVAL + TIMEOUT) / 2, &mut served)
                .await
                .is_err(),
            "the ping is unanswered"
        );

        activity.set();
        assert!(
            timeout(TIMEOUT, &mut served).await.is_err(),
            "the client was active"
        );

        let gone = timeout(2 * (INTERVAL + TIMEOUT), served).await;
        assert!(gone.is_ok(), "the client has been silent since");
    }
}
