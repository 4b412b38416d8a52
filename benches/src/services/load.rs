//! Clients that call a server in a closed loop: each sends its next request after the response.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use catena_api::example::{UserRequest, user_service_client::UserServiceClient};
use http_body_util::{BodyExt, Empty};
use hyper::{
    Request,
    client::conn::http1,
    header::{AUTHORIZATION, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpStream,
    runtime,
    task::{JoinSet, LocalSet},
};
use tonic::transport::{Channel, Endpoint};

use crate::{histogram::Histogram, load::connections};

/// The request that all clients send.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// `GET /ping`, with this value of `Authorization` if the server requires a token.
    Ping(Option<HeaderValue>),
    /// `example.UserService/GetUser`.
    GetUser,
}

/// The number of clients and the duration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// Number of clients, each with one request in flight.
    pub(crate) clients: usize,
    /// How long the clients send requests.
    pub(crate) length: Duration,
}

impl Load {
    /// Sends requests to a server; returns the latencies. Fails if any response is an error.
    pub(crate) fn run(self, call: &Call, address: SocketAddr) -> Result<Histogram> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;

        // All clients run on this thread.
        let local = LocalSet::new();
        runtime.block_on(local.run_until(async {
            let mut clients = JoinSet::new();
            let channels = match call {
                Call::Ping(_) => Vec::new(),
                Call::GetUser => self.channels(address).await?,
            };

            let end = Instant::now() + self.length;
            for number in 0..self.clients {
                match call {
                    Call::Ping(token) => clients.spawn_local(ping(address, token.clone(), end)),
                    Call::GetUser => {
                        let channel = channels[number % channels.len()].clone();
                        clients.spawn_local(get_user(channel, end))
                    }
                };
            }

            let mut latencies = Histogram::default();
            while let Some(ended) = clients.join_next().await {
                for latency in ended?? {
                    latencies.record(latency);
                }
            }
            ensure!(latencies.len() > 0, "no response was received");
            Ok(latencies)
        }))
    }

    /// Opens the connections that gRPC clients share.
    async fn channels(self, address: SocketAddr) -> Result<Vec<Channel>> {
        let mut channels = Vec::new();
        for _ in 0..connections(self.clients) {
            let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
            channels.push(endpoint.connect().await?);
        }
        Ok(channels)
    }
}

/// Repeats a call until `end`; returns the latencies.
async fn repeat(end: Instant, mut call: impl AsyncFnMut() -> Result<()>) -> Result<Vec<Duration>> {
    let mut latencies = Vec::new();
    loop {
        let start = Instant::now();
        if start >= end {
            return Ok(latencies);
        }
        call().await?;
        latencies.push(start.elapsed());
    }
}

async fn ping(
    address: SocketAddr,
    token: Option<HeaderValue>,
    end: Instant,
) -> Result<Vec<Duration>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let connection = async {
        connection.await?;
        // The other branch owns the sender. The connection stays open until that branch ends.
        std::future::pending::<Result<Vec<Duration>>>().await
    };

    let calls = repeat(end, async || {
        sender.ready().await?;
        let mut request = Request::get("/ping").body(Empty::<Bytes>::new())?;
        let headers = request.headers_mut();
        headers.insert(HOST, HeaderValue::from_static("localhost"));
        if let Some(token) = &token {
            headers.insert(AUTHORIZATION, token.clone());
        }
        let response = sender.send_request(request).await?;
        let status = response.status();
        response.into_body().collect().await?;
        ensure!(status == 200, "the server returned status {status}");
        Ok(())
    });

    tokio::select! {
        ended = connection => ended,
        latencies = calls => latencies,
    }
}

async fn get_user(channel: Channel, end: Instant) -> Result<Vec<Duration>> {
    let mut client = UserServiceClient::new(channel);
    repeat(end, async || {
        let user_id = "1".to_owned();
        client.get_user(UserRequest { user_id }).await?;
        Ok(())
    })
    .await
}
