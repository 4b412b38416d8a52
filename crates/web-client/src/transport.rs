//! [`Transport`]: sends a request directly, or else through a proxy.
//!
//! Many machines have a proxy in their environment that cannot reach internal servers. So the proxy is
//! used only if no direct connection can be opened, and then for as long as it works.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{
        Client,
        connect::{capture_connection, proxy::Tunnel},
    },
    rt::TokioExecutor,
};
use tokio::time::timeout;

use crate::{
    Error, WebOptions,
    connector::{Connector, connector, with_tls},
};

/// After this time without a connection, the other way is tried, because a firewall may drop all
/// packets. The second round is for a slow name server.
const CONNECT_TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(7)];

pub(crate) type Sent = Result<Response<BoxBody<Bytes, io::Error>>, Error>;
type ProxyClient = Client<HttpsConnector<Tunnel<Connector>>, Full<Bytes>>;

/// The value of `HTTPS_PROXY`.
#[derive(Debug)]
pub enum Proxy {
    /// A proxy that takes the method CONNECT.
    Tunnel {
        /// Without credentials.
        url: Uri,
        /// The header `Proxy-Authorization`.
        authorization: Option<HeaderValue>,
    },
    /// It fails only the requests that need it.
    Invalid,
}

#[derive(Debug)]
pub(crate) struct Transport {
    direct: Client<Connector, Full<Bytes>>,
    has_proxy: bool,
    /// `None` without a valid proxy.
    proxied: Option<ProxyClient>,
    prefers_proxy: AtomicBool,
}

impl Transport {
    pub(crate) fn new(
        url: &Uri,
        options: &WebOptions,
        proxy: Option<Proxy>,
    ) -> Result<Self, Error> {
        let builder = Client::builder(TokioExecutor::new());
        let mut transport = Self {
            direct: builder.build(connector(url, options)?),
            has_proxy: proxy.is_some(),
            proxied: None,
            prefers_proxy: AtomicBool::new(false),
        };

        if let Some(Proxy::Tunnel {
            url: proxy_url,
            authorization,
        }) = proxy
        {
            let to_proxy = connector(&proxy_url, &WebOptions::default())?;
            let mut tunnel = Tunnel::new(proxy_url, to_proxy);
            if let Some(authorization) = authorization {
                tunnel = tunnel.with_auth(authorization);
            }
            transport.proxied = Some(builder.build(with_tls(tunnel, url, options)?));
        }
        Ok(transport)
    }

    /// The server gets the request at most once.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Sent {
        if !self.has_proxy {
            return self.send_by(false, request).await;
        }

        let preferred = self.prefers_proxy.load(Relaxed);
        let mut causes = [String::new(), String::new()];
        for limit in CONNECT_TIMEOUTS {
            for uses_proxy in [preferred, !preferred] {
                match self
                    .send_unless_slow(uses_proxy, request.clone(), limit)
                    .await
                {
                    Err(error @ Error::Connect(_)) => {
                        causes[usize::from(uses_proxy)] = error.to_string()
                    }
                    sent => {
                        self.prefers_proxy.store(uses_proxy, Relaxed);
                        return sent;
                    }
                }
            }
        }

        let [direct, proxied] = causes;
        Err(Error::Connect(
            format!("{direct}; through HTTPS_PROXY: {proxied}").into(),
        ))
    }

    async fn send_unless_slow(
        &self,
        uses_proxy: bool,
        mut request: Request<Bytes>,
        limit: Duration,
    ) -> Sent {
        let mut connection = capture_connection(&mut request);
        let connected = async move { drop(connection.wait_for_connection_metadata().await) };

        tokio::select! {
            biased;
            sent = self.send_by(uses_proxy, request) => sent,
            Err(_elapsed) = timeout(limit, connected) => {
                Err(Error::Connect(format!("no connection within {limit:?}").into()))
            }
        }
    }

    async fn send_by(&self, uses_proxy: bool, request: Request<Bytes>) -> Sent {
        let request = request.map(Full::new);
        let response = match &self.proxied {
            _ if !uses_proxy => self.direct.request(request),
            Some(proxied) => proxied.request(request),
            None => {
                return Err(Error::Connect(
                    "expected http://HOST:PORT in that variable".into(),
                ));
            }
        };

        let response = response.await.map_err(Error::of_request)?;
        Ok(response.map(|body| body.map_err(io::Error::other).boxed()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    /// Answers the requests of each connection with these statuses.
    async fn server(statuses: &'static [u16]) -> Uri {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                for status in statuses {
                    let _request = stream.read(&mut [0; 4096]).await;
                    stream
                        .write_all(format!("HTTP/1.1 {status} X\r\n\r\n").as_bytes())
                        .await
                        .unwrap();
                }
            }
        });
        url.parse().unwrap()
    }

    async fn get(url: &Uri, proxy: Uri) -> Result<u16, Error> {
        let proxy = Proxy::Tunnel {
            url: proxy,
            authorization: None,
        };
        let transport = Transport::new(url, &WebOptions::default(), Some(proxy))?;
        let response = transport
            .send(Request::get(url).body(Bytes::new()).unwrap())
            .await?;
        Ok(response.status().as_u16())
    }

    #[tokio::test]
    async fn proxy_is_used_only_for_a_server_that_cannot_be_reached() {
        let closed = Uri::from_static("http://127.0.0.1:1");
        let proxy = server(&[200, 202]).await;

        assert_eq!(
            get(&server(&[201]).await, proxy.clone()).await.unwrap(),
            201
        );
        assert_eq!(get(&closed, proxy).await.unwrap(), 202);

        let error = get(&closed, server(&[407]).await)
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("HTTPS_PROXY") && error.contains("authorization"),
            "{error}"
        );
    }
}
