//! HTTP requests whose responses are read line by line.

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{
    HeaderMap, Request, Version,
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;

use crate::session::Session;

/// A response on a connection of its own. Dropping it closes the connection.
pub(super) struct Response {
    pub(super) status: u16,
    headers: HeaderMap,
    body: Incoming,
    unread: Vec<u8>,
    _connection: AbortOnDropHandle<hyper::Result<()>>,
}

/// `host:port` of the first member.
pub(super) fn address(s: &Session<'_>) -> String {
    s.cluster.members[0].address()
}

pub(super) fn base64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

/// Posts `body` to a path below `/v3/`.
pub(super) async fn post(s: &Session<'_>, path: &str, body: impl ToString) -> Result<Response> {
    send(&address(s), Request::post(format!("/v3/{path}")), body).await
}

/// Like [`post`], for a call that must succeed.
pub(super) async fn call(s: &Session<'_>, path: &str, body: impl ToString) -> Result<Value> {
    let mut response = post(s, path, body).await?;
    let json = response.json().await?;
    ensure!(response.status == 200, "{path}: {json}");
    Ok(json)
}

pub(super) async fn send(
    address: &str,
    request: hyper::http::request::Builder,
    body: impl ToString,
) -> Result<Response> {
    let mut request = request.body(Full::new(Bytes::from(body.to_string())))?;
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (response, connection) = if request.version() == Version::HTTP_2 {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        let connection = AbortOnDropHandle::new(tokio::spawn(connection));
        (sender.send_request(request).await?, connection)
    } else {
        let host = address.parse()?;
        request.headers_mut().entry("host").or_insert(host);
        let (mut sender, connection) = http1::handshake(stream).await?;
        let connection = AbortOnDropHandle::new(tokio::spawn(connection));
        (sender.send_request(request).await?, connection)
    };

    let (head, body) = response.into_parts();
    Ok(Response {
        status: head.status.as_u16(),
        headers: head.headers,
        body,
        unread: Vec::new(),
        _connection: connection,
    })
}

impl Response {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The next line with its line feed, if it has one; `None` at the end.
    pub(super) async fn line(&mut self) -> Result<Option<String>> {
        while !self.unread.contains(&b'\n')
            && let Some(frame) = self.body.frame().await
        {
            let data = frame?.into_data().unwrap_or_default();
            self.unread.extend_from_slice(&data);
        }
        let end = self.unread.iter().position(|byte| *byte == b'\n');
        let rest = self
            .unread
            .split_off(end.map_or(self.unread.len(), |end| end + 1));
        let line = String::from_utf8(std::mem::replace(&mut self.unread, rest))?;
        Ok(Some(line).filter(|line| !line.is_empty()))
    }

    /// The next line, parsed.
    pub(super) async fn json(&mut self) -> Result<Value> {
        let line = self.line().await?.context("the response has ended")?;
        serde_json::from_str(&line).with_context(|| format!("{} {line}", self.status))
    }
}
