//! [`Gateway`]: the only server that the API page sends to.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_app::module::ModuleSettings;
use catena_middleware::Result;
use catena_tls::Trust;
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use crate::{
    console::unavailable,
    module::{GATEWAY, GATEWAY_CA, OWN_GATEWAY},
    view::t,
};

/// A body is read until it has this size, or for this time. Event streams never end.
const BODY_BYTES_MAX: usize = 2 << 20;
const BODY_TIME: Duration = Duration::from_secs(3);

trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

pub(crate) struct Gateway {
    url: Option<String>,
    authority: Option<Trust>,
}

/// The start of a response's body.
#[derive(Default)]
pub(crate) struct Body {
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_complete: bool,
}

pub(crate) fn check_url(text: &str) -> Result<String, String> {
    let is_valid = |url: Uri| {
        let has_valid_port =
            |it: &http::uri::Authority| it.port().is_some() || it.as_str() == it.host();
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.authority().is_some_and(has_valid_port)
            && url.path_and_query().is_some_and(|path| path == "/")
    };
    match text.is_empty() || (!text.contains('@') && text.parse().is_ok_and(is_valid)) {
        true => Ok(text.trim_end_matches('/').to_owned()),
        false => Err("expected a URL without a path, such as http://127.0.0.1:8080".to_owned()),
    }
}

impl Gateway {
    pub(crate) fn new(settings: &ModuleSettings) -> Result<Self, String> {
        let url = settings.get(&GATEWAY);
        let file = settings.get(&GATEWAY_CA);
        if file.is_some() && url.as_ref().is_some_and(|url| url.starts_with("http:")) {
            return Err("--console-gateway-ca needs an https URL in --console-gateway".to_owned());
        }
        let authority = file.map(|file| Trust::read(Path::new(&file))).transpose();
        let authority = authority.map_err(|error| format!("--console-gateway-ca: {error}"))?;
        Ok(Self { url, authority })
    }

    pub(crate) fn url(&self) -> Result<&str> {
        let url = self.url.as_ref().or(OWN_GATEWAY.get());
        let text = t(
            "no gateway is known: set --console-gateway",
            "未指定网关：请设置 --console-gateway",
        );
        url.map(String::as_str).ok_or_else(|| unavailable(text))
    }

    /// Sends a request whose URI is a path. It follows no redirects.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>> {
        let url = self.url()?;
        let failed = |cause| unavailable(format!("{url}: {cause}"));
        self.exchange(url, request).await.map_err(failed)
    }

    async fn exchange(
        &self,
        url: &str,
        mut request: Request<Bytes>,
    ) -> Result<Response<Body>, Cause> {
        let url: Uri = url.parse()?;
        let host = HeaderValue::from_str(url.authority().map_or("", |it| it.as_str()))?;
        request.headers_mut().insert(header::HOST, host);
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(self.connect(&url).await?)).await?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        let (head, mut stream) = sender
            .send_request(request.map(Full::new))
            .await?
            .into_parts();
        let mut body = Body::default();
        let read = async {
            while let Some(frame) = stream.frame().await {
                body.bytes
                    .extend(frame.ok()?.into_data().unwrap_or_default());
                (body.bytes.len() <= BODY_BYTES_MAX).then_some(())?;
            }
            Some(())
        };
        body.is_complete = timeout(BODY_TIME, read).await == Ok(Some(()));
        Ok(Response::from_parts(head, body))
    }

    async fn connect(&self, url: &Uri) -> Result<Box<dyn Connection>, Cause> {
        let is_https = url.scheme_str() == Some("https");
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_u16().unwrap_or(if is_https { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await?;
        let config = match &self.authority {
            _ if !is_https => return Ok(Box::new(stream)),
            Some(authority) => authority.client_config(),
            None => tokio::task::spawn_blocking(Trust::system)
                .await??
                .client_config(),
        };
        let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
        let name = ServerName::try_from(host.to_owned())?;
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}

type Cause = Box<dyn std::error::Error + Send + Sync>;
