//! A gRPC client that sends arbitrary request bodies.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{HeaderMap, Request, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{net::TcpStream, time::timeout};
use tonic::Status;

/// Time limit for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection for sequential calls.
pub(crate) struct Caller {
    sender: http2::SendRequest<Full<Bytes>>,
}

/// The response to a call.
#[derive(Debug)]
pub(crate) struct Response {
    /// HTTP status.
    pub(crate) http: u16,
    /// gRPC status, if the response has one.
    pub(crate) status: Option<Status>,
}

impl Caller {
    /// Connects to `host:port`.
    pub(crate) async fn new(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        // Headers and body are separate packets. With Nagle's algorithm the second would wait for
        // the acknowledgement of the first.
        stream.set_nodelay(true)?;
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let (sender, connection) = handshake.await?;
        // The task ends when the sender is dropped.
        tokio::spawn(connection);
        Ok(Self { sender })
    }

    /// Calls a method such as `/etcdserverpb.KV/Range` with this request body.
    pub(crate) async fn call(
        &mut self,
        path: &str,
        headers: &[(&str, &[u8])],
        body: Vec<u8>,
    ) -> Result<Response> {
        let mut request = Request::post(format!("http://member{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }

        let request = request.body(Full::new(body.into()))?;
        self.sender.ready().await?;

        let answered = timeout(RESPONSE_TIMEOUT, async {
            let (head, body) = self.sender.send_request(request).await?.into_parts();
            let body = body.collect().await?;
            let trailers = body.trailers().unwrap_or(&head.headers);
            Ok(Response {
                http: head.status.as_u16(),
                status: status(trailers).or_else(|| status(&head.headers)),
            })
        });
        answered.await.context("no answer")?
    }
}

fn status(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers)
}
