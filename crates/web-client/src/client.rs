//! [`WebClient`]: calls URLs outside the registry, over HTTP or HTTPS.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_tls::Trust;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Limited};
use tokio::time::timeout;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use crate::{
    Error,
    transport::{Proxy, Sent, Transport},
};

/// How long an unused body is read, so that its connection can be reused.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// A client for small requests and responses. It follows no redirects, and has no timeout.
/// Clones share their connections.
#[derive(Clone, Debug)]
pub struct WebClient {
    transport: Arc<Transport>,
    body_bytes_max: usize,
}

/// Options of a [`WebClient`].
#[derive(Clone, Debug)]
pub struct WebOptions {
    /// The authorities to trust. Default: those of the system.
    pub trust: Option<Trust>,
    /// The client's certificate, from [`catena_tls::read_identity`].
    pub identity: Option<Arc<SingleCertAndKey>>,
    /// The largest body that is read. Default: 1 MiB.
    pub body_bytes_max: usize,
}

impl Default for WebOptions {
    fn default() -> Self {
        Self {
            trust: None,
            identity: None,
            body_bytes_max: 1 << 20,
        }
    }
}

/// The start of a response's body.
#[derive(Debug, Default)]
pub struct PartialBody {
    /// The bytes that were read.
    pub bytes: Vec<u8>,
    /// Whether they are the whole body.
    pub is_complete: bool,
}

impl WebClient {
    /// A client for URLs with the scheme of `url`. For HTTPS, it reads the certificate authorities
    /// of the system, which blocks.
    pub fn new(url: &Uri) -> Result<Self, Error> {
        Self::with_options(url, WebOptions::default())
    }

    /// Like [`new`](Self::new). It blocks only if it needs the authorities of the system.
    pub fn with_options(url: &Uri, options: WebOptions) -> Result<Self, Error> {
        Self::with_proxy(url, options, None)
    }

    /// Like [`with_options`](Self::with_options), with a proxy for the case that no direct connection
    /// can be opened.
    pub fn with_proxy(url: &Uri, options: WebOptions, proxy: Option<Proxy>) -> Result<Self, Error> {
        Ok(Self {
            transport: Arc::new(Transport::new(url, &options, proxy)?),
            body_bytes_max: options.body_bytes_max,
        })
    }

    /// Sends a GET request with [`send`](Self::send).
    pub fn get(&self, url: Uri) -> BoxFuture<'static, Result<Response<Bytes>, Error>> {
        let mut request = Request::default();
        *request.uri_mut() = url;
        self.send(request)
    }

    /// Sends a request, and reads the whole response.
    pub fn send(
        &self,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, Result<Response<Bytes>, Error>> {
        let response = self.request(request);
        let bytes_max = self.body_bytes_max;

        Box::pin(async move {
            let response = response.await?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, bytes_max).collect().await;
            let body = body.map_err(Error::of_body)?;
            Ok(Response::from_parts(head, body.to_bytes()))
        })
    }

    /// Like [`send`](Self::send), for a caller that needs only the status. The body may be of any
    /// size, or never end.
    pub fn status(&self, request: Request<Bytes>) -> BoxFuture<'static, Result<StatusCode, Error>> {
        let response = self.head_of(request);
        Box::pin(async { Ok(response.await?.status()) })
    }

    /// Like [`status`](Self::status), but also returns the headers.
    pub fn head_of(
        &self,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, Result<Response<()>, Error>> {
        let response = self.send_partial(request, DRAIN_TIMEOUT);
        Box::pin(async { Ok(response.await?.map(drop)) })
    }

    /// Like [`send`](Self::send), but returns the start of a body that is too large, breaks off, or
    /// takes longer than `body_time`.
    pub fn send_partial(
        &self,
        request: Request<Bytes>,
        body_time: Duration,
    ) -> BoxFuture<'static, Result<Response<PartialBody>, Error>> {
        let response = self.request(request);
        let bytes_max = self.body_bytes_max;

        Box::pin(async move {
            let response = response.await?;
            let (head, mut stream) = response.into_parts();

            let mut body = PartialBody::default();
            let read = async {
                while let Some(frame) = stream.frame().await {
                    let data = frame.ok()?.into_data().unwrap_or_default();
                    body.bytes.extend_from_slice(&data);
                    (body.bytes.len() <= bytes_max).then_some(())?;
                }
                Some(())
            };
            body.is_complete = timeout(body_time, read).await == Ok(Some(()));
            Ok(Response::from_parts(head, body))
        })
    }

    fn request(&self, mut request: Request<Bytes>) -> BoxFuture<'static, Sent> {
        // Some firewalls refuse requests without a user agent.
        let agent = HeaderValue::from_static("catena");
        request
            .headers_mut()
            .entry(header::USER_AGENT)
            .or_insert(agent);

        let transport = self.transport.clone();
        Box::pin(async move { transport.send(request).await })
    }
}

#[cfg(test)]
mod tests {
    use catena_tls::parse_identity;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };
    use tokio_rustls::TlsAcceptor;

    use super::*;

    #[tokio::test]
    async fn errors_name_the_step_and_the_root_cause() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _request = stream.read(&mut [0; 4096]).await;
                let truncated = b"HTTP/1.0 200 OK\r\ncontent-length: 4\r\n\r\npo";
                stream.write_all(truncated).await.unwrap();
            }
        });
        let url = |scheme| Uri::try_from(format!("{scheme}://{address}/secret")).unwrap();
        let client = WebClient::new(&url("http")).unwrap();

        let error = client.get(url("https")).await.unwrap_err();
        assert!(matches!(error, Error::Connect(_)), "{error:?}");
        assert_eq!(error.to_string(), "the server does not use TLS");

        let error = client.get(url("http")).await.unwrap_err();
        assert!(matches!(error, Error::Exchange(_)), "{error:?}");
        assert!(!error.to_string().contains("secret"), "{error}");
    }

    #[tokio::test]
    async fn trust_identity_and_body_limit_apply() {
        let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let (certificate, key) = (issued.cert.pem(), issued.signing_key.serialize_pem());
        let trust = Trust::parse(certificate.as_bytes()).unwrap();
        let identity = parse_identity(certificate.as_bytes(), key.as_bytes()).unwrap();
        let server = trust.server_config().with_cert_resolver(identity.clone());
        let acceptor = TlsAcceptor::from(Arc::new(server));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = Uri::try_from(format!("https://{}", listener.local_addr().unwrap())).unwrap();

        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = acceptor.accept(stream).await.unwrap();
                let _request = stream.read(&mut [0; 1024]).await;
                let response = b"HTTP/1.0 200 OK\r\ncontent-length: 4\r\n\r\npong";
                stream.write_all(response).await.unwrap();
                stream.flush().await.unwrap();
            }
        });

        for (body_bytes_max, fits) in [(4, true), (3, false)] {
            let options = WebOptions {
                trust: Some(trust.clone()),
                identity: Some(identity.clone()),
                body_bytes_max,
            };
            let client = WebClient::with_options(&url, options).unwrap();
            match client.get(url.clone()).await {
                Ok(_) => assert!(fits),
                Err(error) => assert!(!fits && matches!(error, Error::TooLarge), "{error:?}"),
            }

            let request = Request::get(&url).body(Bytes::new()).unwrap();
            let partial = client.send_partial(request, Duration::MAX).await.unwrap();
            assert_eq!(partial.body().is_complete, fits);
        }
    }
}
