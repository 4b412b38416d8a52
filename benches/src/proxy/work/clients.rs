//! [`Clients`]: the exchanges of each kind of work, with a check of each response.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    net::{TcpSocket, TcpStream},
    time::timeout,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig,
        version::{TLS12, TLS13},
    },
};

use super::{
    Work,
    application::{EVENT, Head, READ_BYTES, TEXT, WEBSOCKET_KEY},
};

/// The exchanges that are in progress at the same time.
pub(super) const CONCURRENCY: usize = 8;

/// Time limit for all exchanges of a measurement.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The body that a stalled upload announces, and the part that it sends.
const ANNOUNCED_BYTES: usize = 900_000;
const SENT_BYTES: usize = 500_000;

/// The kernel's buffer of a client that stops reading.
const STALLED_BUFFER_BYTES: u32 = 16 * 1024;

type Connection = BufReader<TcpStream>;

/// The clients of one measurement.
pub(super) struct Clients {
    work: Work,
    size: usize,
    proxy: SocketAddr,
    /// One for each returning client, with that client's TLS sessions.
    connectors: Vec<TlsConnector>,
}

impl Clients {
    pub(super) fn new(
        work: Work,
        size: usize,
        proxy: SocketAddr,
        certificate: &Path,
    ) -> Result<Self> {
        let connector = |version| {
            let config = ClientConfig::builder_with_provider(Arc::new(catena_tls::ring_provider()))
                .with_protocol_versions(&[version])?
                .with_root_certificates(catena_tls::read_roots(certificate)?)
                .with_no_client_auth();
            anyhow::Ok(TlsConnector::from(Arc::new(config)))
        };
        let connectors = match work {
            Work::Tls12 => (0..size).map(|_| connector(&TLS12)).collect(),
            Work::Tls13 => (0..size).map(|_| connector(&TLS13)).collect(),
            _ => Ok(Vec::new()),
        };

        Ok(Self {
            work,
            size,
            proxy,
            connectors: connectors?,
        })
    }

    /// Does `count` exchanges, and returns the connections that stay open.
    pub(super) async fn run(&self, count: usize) -> Result<Vec<Connection>> {
        let lane = async |first| {
            let mut open = Vec::new();
            for number in (first..count).step_by(CONCURRENCY) {
                // Transfers keep their connection, as a browser does.
                let mut connection = match open.pop_if(|_| self.work.is_transfer()) {
                    Some(connection) => connection,
                    None => self.connect().await?,
                };
                self.exchange(&mut connection, number).await?;
                if self.connectors.is_empty() {
                    open.push(connection);
                }
            }
            anyhow::Ok(open)
        };

        let lanes = timeout(TIMEOUT, try_join_all((0..CONCURRENCY).map(lane))).await??;
        Ok(lanes.into_iter().flatten().collect())
    }

    async fn connect(&self) -> Result<Connection> {
        let socket = TcpSocket::new_v4()?;
        socket.set_nodelay(true)?;
        if self.work == Work::StalledDownload {
            socket.set_recv_buffer_size(STALLED_BUFFER_BYTES)?;
        }
        let stream = socket.connect(self.proxy).await?;
        Ok(BufReader::with_capacity(READ_BYTES, stream))
    }

    async fn exchange(&self, connection: &mut Connection, number: usize) -> Result<()> {
        let size = self.size;
        match self.work {
            Work::Tls12 | Work::Tls13 => {
                let stream = connection.get_mut();
                let stream =
                    self.connectors[number % size].connect("localhost".try_into()?, stream);
                let mut stream = BufReader::new(stream.await?);
                let head = call(&mut stream, &request("GET /api/small", ""), 200).await?;
                head.skip_body(&mut stream).await?;
                stream.shutdown().await?;
            }
            Work::EventStream => {
                let request = request("GET /api/events", "accept: text/event-stream\r\n");
                call(connection, &request, 200).await?;
                let mut chunk = String::new();
                while !chunk.contains(EVENT) {
                    let length = connection.read_line(&mut chunk).await?;
                    ensure!(length > 0, "the stream has ended");
                }
            }
            Work::WebSocket => {
                let headers = format!(
                    "connection: upgrade\r\nupgrade: websocket\r\n\
                     sec-websocket-version: 13\r\nsec-websocket-key: {WEBSOCKET_KEY}\r\n"
                );
                call(connection, &request("GET /api/socket", &headers), 101).await?;
            }
            Work::Gzip => {
                let request = request(
                    &format!("GET /api/text/{size}"),
                    "accept-encoding: gzip\r\n",
                );
                let head = call(connection, &request, 200).await?;
                let encoding = head.header("content-encoding");
                ensure!(encoding == Some("gzip"), "not compressed: {}", head.0);
                head.skip_body(connection).await?;
            }
            Work::Upload => {
                let head = call(connection, &upload(size, size), 200).await?;
                head.skip_body(connection).await?;
            }
            Work::Download => {
                let request = request(&format!("GET /api/text/{size}"), "");
                let head = call(connection, &request, 200).await?;
                let length = head.skip_body(connection).await?;
                ensure!(length == size as u64, "the body has {length} bytes");
            }
            Work::StalledUpload => {
                let request = upload(ANNOUNCED_BYTES, SENT_BYTES);
                connection.write_all(&request).await?;
            }
            Work::StalledDownload => {
                call(connection, &request("GET /api/endless", ""), 200).await?;
            }
        }
        Ok(())
    }
}

fn request(method_and_path: &str, headers: &str) -> Vec<u8> {
    format!("{method_and_path} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n").into_bytes()
}

fn upload(announced: usize, sent: usize) -> Vec<u8> {
    let head = request(
        "POST /api/small",
        &format!("content-length: {announced}\r\n"),
    );
    [&head, &TEXT[..sent]].concat()
}

/// Sends a request, and reads the head of a response that must have this status.
async fn call(
    connection: &mut BufReader<impl AsyncRead + AsyncWrite + Unpin>,
    request: &[u8],
    status: u16,
) -> Result<Head> {
    connection.write_all(request).await?;
    connection.flush().await?;
    let head = Head::read(connection).await?;
    let is_expected = head.0.starts_with(&format!("http/1.1 {status} "));
    ensure!(is_expected, "wrong response: {}", head.0);
    Ok(head)
}
