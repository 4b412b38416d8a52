//! [`Server`]: answers queries over UDP and TCP.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use catena_app::{App, StartError};
use catena_telemetry::metrics::prometheus::IntCounterVec;
use futures_util::{StreamExt, stream::FuturesUnordered};
use hickory_proto::op::Message;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    rate_limit::{RateLimit, Verdict},
    zone::{Zone, respond},
};
use crate::view::View;

/// A server that is cut off cannot tell whether the other regions have failed or have moved its clients
/// away. So it answers late: a resolver asks another server first (BIND after 0.8 s), and takes the late
/// answer only if there is no other.
const CUT_OFF_DELAY: Duration = Duration::from_millis(1200);

/// The most delayed responses, and the most TCP connections. Both leave file descriptors and memory to the
/// other work of the process.
const PENDING_MAX: usize = 512;

/// The longest life of a TCP connection. Resolvers connect again.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// A query has one name and a few options.
const QUERY_BYTES_MAX: usize = 4096;

/// The pause after a socket has failed, for example for lack of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

pub(crate) struct Server {
    udp: UdpSocket,
    tcp: TcpListener,
    region: String,
    view: watch::Receiver<Arc<View>>,
    zone: Mutex<Option<Zone>>,
    queries: IntCounterVec,
}

impl Server {
    pub(crate) async fn bind(
        app: &App,
        address: &str,
        region: &str,
        view: watch::Receiver<Arc<View>>,
    ) -> Result<Self, StartError> {
        let refused = |error: io::Error| StartError::Listen {
            address: address.to_owned(),
            reason: match error.kind() {
                io::ErrorKind::PermissionDenied => {
                    format!("{error}; ports below 1024 need the capability CAP_NET_BIND_SERVICE")
                }
                _ => format!("{error}; set --region-dns-listen to a free address of this machine"),
            },
        };

        let help = "DNS queries, by whether they were answered, or truncated or dropped by a limit, or invalid.";
        Ok(Self {
            udp: UdpSocket::bind(address).await.map_err(refused)?,
            tcp: TcpListener::bind(address).await.map_err(refused)?,
            region: region.to_owned(),
            view,
            zone: Mutex::default(),
            queries: app.metrics().counters(
                "catena_region_dns_queries_total",
                help,
                &["result"],
            )?,
        })
    }

    pub(crate) async fn run(self) {
        let follow = async {
            let mut view = self.view.clone();
            while view.changed().await.is_ok() {
                let view = view.borrow_and_update().clone();
                *self.zone.lock() = Zone::new(&self.region, &view.state);
                if view.state.plan.dns.is_none() {
                    tracing::warn!(
                        "DNS queries fail, because the document of the regions has no table `dns`"
                    );
                }
            }
        };
        tokio::join!(follow, self.serve_udp(), self.serve_tcp());
    }

    fn count(&self, result: &str) {
        self.queries.with_label_values(&[result]).inc();
    }

    /// The response, and the most bytes that the resolver takes over UDP.
    fn respond(&self, query: &[u8], source: IpAddr) -> Option<(Message, usize)> {
        let response = respond(self.zone.lock().as_ref(), query, source);
        if response.is_none() {
            self.count("invalid");
        }
        response.map(|(response, bytes_max)| (response, bytes_max.into()))
    }

    fn datagram(&self, query: &[u8], source: IpAddr, verdict: Verdict) -> Option<Vec<u8>> {
        if verdict == Verdict::Drop {
            self.count("dropped");
            return None;
        }

        let (response, bytes_max) = self.respond(query, source)?;
        let whole = response
            .to_vec()
            .ok()
            .filter(|it| verdict == Verdict::Answer && it.len() <= bytes_max);
        self.count(if whole.is_some() {
            "answered"
        } else {
            "truncated"
        });
        whole.or_else(|| response.truncate().to_vec().ok())
    }

    async fn serve_udp(&self) {
        let (mut buffer, mut limit) = (vec![0; QUERY_BYTES_MAX], RateLimit::new(Instant::now()));
        let mut delayed = FuturesUnordered::new();
        loop {
            let received = tokio::select! {
                received = self.udp.recv_from(&mut buffer) => received,
                Some(()) = delayed.next() => continue,
            };
            let Ok((length, peer)) = received else {
                sleep(ERROR_PAUSE).await;
                continue;
            };

            let (source, is_cut_off) = (peer.ip().to_canonical(), self.view.borrow().is_cut_off);
            let verdict = match delayed.len() {
                ..PENDING_MAX => limit.admit(source, Instant::now()),
                _ => Verdict::Drop,
            };
            match self.datagram(&buffer[..length], source, verdict) {
                Some(response) if is_cut_off => delayed.push(self.send(response, peer, true)),
                Some(response) => self.send(response, peer, false).await,
                None => {}
            }
        }
    }

    async fn send(&self, response: Vec<u8>, peer: SocketAddr, is_delayed: bool) {
        if is_delayed {
            sleep(CUT_OFF_DELAY).await;
        }
        let _resolver_asks_again = self.udp.send_to(&response, peer).await;
    }

    async fn serve_tcp(&self) {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = self.tcp.accept(), if connections.len() < PENDING_MAX => match accepted {
                    Ok((stream, peer)) => {
                        let served = self.serve_connection(stream, peer.ip().to_canonical());
                        connections.push(timeout(CONNECTION_TIMEOUT, served));
                    }
                    Err(_) => sleep(ERROR_PAUSE).await,
                },
                Some(_closed) = connections.next() => {}
            }
        }
    }

    /// Each message has its length before it (RFC 1035, section 4.2.2). Any failure closes the connection.
    async fn serve_connection(&self, mut stream: TcpStream, source: IpAddr) -> Option<()> {
        loop {
            let length = usize::from(stream.read_u16().await.ok()?);
            let mut query = (length <= QUERY_BYTES_MAX).then(|| vec![0; length])?;
            stream.read_exact(&mut query).await.ok()?;
            if self.view.borrow().is_cut_off {
                sleep(CUT_OFF_DELAY).await;
            }

            let response = self.respond(&query, source)?.0.to_vec().ok()?;
            let length = u16::try_from(response.len()).ok()?.to_be_bytes();
            stream
                .write_all(&[&length, &response[..]].concat())
                .await
                .ok()?;
            self.count("answered");
        }
    }
}
