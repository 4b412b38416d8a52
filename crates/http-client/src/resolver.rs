//! Resolves host names, and uses their last known addresses while DNS fails (as in RFC 8767).
//!
//! The system's resolver does not say whether a name is gone or its server is down, so both count
//! as a failure. The addresses are shared by the whole process, like the resolver itself.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{Arc, LazyLock},
    task::{Context, Poll},
    time::Duration,
};

use catena_util::task::spawn;
use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use tokio::{
    net::{TcpStream, lookup_host},
    time::{Instant, timeout},
};

/// How long a connection waits for DNS if it has earlier addresses. A later answer serves the next
/// connection.
const REFRESH_WAIT: Duration = Duration::from_millis(250);

/// How long the last answer for a name is used.
const STALE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The most names that are remembered. The oldest answer makes room.
const NAMES_MAX: usize = 10_000;

static KNOWN: LazyLock<Mutex<HashMap<String, Arc<Answer>>>> = LazyLock::new(Mutex::default);

struct Answer {
    addresses: Vec<SocketAddr>,
    at: Instant,
    /// Held while the name is resolved again. A lookup that hangs occupies a thread, so only one runs.
    refresh: Arc<tokio::sync::Mutex<()>>,
}

/// Opens a TCP connection to `host`, at its last known addresses if DNS fails.
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    if host.parse::<std::net::IpAddr>().is_ok() {
        return TcpStream::connect((host, port)).await;
    }
    let mut addresses = resolve(host, ask_system(host.to_owned())).await?;
    for address in &mut addresses {
        address.set_port(port);
    }
    TcpStream::connect(addresses.as_slice()).await
}

/// The resolver for hyper's connector.
#[derive(Clone, Debug)]
pub(crate) struct Resolver;

impl tower::Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move {
            let lookup = ask_system(name.to_string());
            Ok(resolve(name.as_str(), lookup).await?.into_iter())
        })
    }
}

async fn ask_system(host: String) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host((host, 0)).await?.collect())
}

async fn resolve(
    host: &str,
    lookup: impl Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
) -> io::Result<Vec<SocketAddr>> {
    let name = host.to_owned();
    let lookup = async move { lookup.await.inspect(|addresses| remember(name, addresses)) };
    let Some(last) = last_answer(host) else {
        return lookup.await;
    };

    if let Ok(refreshing) = last.refresh.clone().try_lock_owned() {
        let host = host.to_owned();
        // The task ends with its lookup, which nothing can cancel.
        spawn(async move {
            if let Err(error) = lookup.await {
                tracing::debug!(host, %error, "cannot resolve a name, using its last addresses");
            }
            drop(refreshing);
        });
    }
    drop(timeout(REFRESH_WAIT, last.refresh.lock()).await);
    Ok(last_answer(host).unwrap_or(last).addresses.clone())
}

fn last_answer(host: &str) -> Option<Arc<Answer>> {
    let answer = KNOWN.lock().get(host).cloned()?;
    (answer.at.elapsed() < STALE_MAX).then_some(answer)
}

fn remember(host: String, addresses: &[SocketAddr]) {
    let answer = Answer {
        addresses: addresses.to_vec(),
        at: Instant::now(),
        refresh: Arc::default(),
    };

    let mut known = KNOWN.lock();
    known.insert(host, Arc::new(answer));
    if known.len() > NAMES_MAX {
        let oldest = known.values().map(|answer| answer.at).min();
        known.retain(|_, answer| Some(answer.at) != oldest);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use tokio::time::sleep;

    use super::*;

    /// Each event is the delay of DNS in seconds, and the last byte of its answer, if it has one.
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn follow(events: Vec<(u64, Option<u8>)>) {
        KNOWN.lock().remove("shop.test");
        let mut latest = None;
        for (delay, byte) in events {
            let answer = byte.map(|byte| vec![SocketAddr::from(([10, 0, 0, byte], 0))]);
            let lookup = answer.clone().ok_or(io::Error::other("DNS is down"));
            let found = resolve("shop.test", async move {
                sleep(Duration::from_secs(delay)).await;
                lookup
            });

            let before = latest.clone();
            latest = answer.or(latest);
            let is_too_slow = delay > 0 && before.is_some();
            let expected = if is_too_slow { &before } else { &latest };
            assert_eq!(&found.await.ok(), expected);
            sleep(Duration::from_secs(30)).await;
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 100,
            rng_seed: RngSeed::Fixed(87),
            ..ProptestConfig::default()
        })]

        /// I1
        #[test]
        fn name_keeps_its_latest_address_while_dns_fails_or_hangs(
            events in prop::collection::vec((0..3_u64, any::<Option<u8>>()), 1..12),
        ) {
            follow(events);
        }
    }
}
