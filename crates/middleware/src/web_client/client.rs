//! [`WebClient`].

use std::time::Duration;

use bytes::Bytes;
use catena_web_client::{Error, PartialBody, WebClient as Inner, WebOptions};
use futures_util::{TryFutureExt, future::BoxFuture};
use http::{Request, Response, StatusCode, Uri};

use super::proxy;

type Call<T, E = String> = BoxFuture<'static, Result<T, E>>;

/// A [`catena_web_client::WebClient`] whose errors are messages.
#[derive(Clone, Debug)]
pub struct WebClient(Inner);

impl WebClient {
    /// See [`Inner::new`].
    pub fn new(url: &Uri) -> Result<Self, String> {
        Self::with_options(url, WebOptions::default())
    }

    /// See [`Inner::with_options`].
    pub fn with_options(url: &Uri, options: WebOptions) -> Result<Self, String> {
        Inner::with_options(url, options)
            .map(Self)
            .map_err(|error| error.to_string())
    }

    /// A client for a server outside the cluster, which may be reachable only through `HTTPS_PROXY`.
    pub fn external(url: &Uri) -> Result<Self, String> {
        Self::external_with_options(url, WebOptions::default())
    }

    /// Like [`external`](Self::external).
    pub fn external_with_options(url: &Uri, options: WebOptions) -> Result<Self, String> {
        Inner::with_proxy(url, options, proxy::from_environment(url))
            .map(Self)
            .map_err(|error| error.to_string())
    }

    /// See [`Inner::get`].
    pub fn get(&self, url: Uri) -> Call<Response<Bytes>> {
        with_message(self.0.get(url))
    }

    /// See [`Inner::send`].
    pub fn send(&self, request: Request<Bytes>) -> Call<Response<Bytes>> {
        with_message(self.0.send(request))
    }

    /// See [`Inner::status`].
    pub fn status(&self, request: Request<Bytes>) -> Call<StatusCode> {
        with_message(self.0.status(request))
    }

    /// See [`Inner::head_of`].
    pub fn head_of(&self, request: Request<Bytes>) -> Call<Response<()>> {
        with_message(self.0.head_of(request))
    }

    /// See [`Inner::send_partial`].
    pub fn send_partial(
        &self,
        request: Request<Bytes>,
        body_time: Duration,
    ) -> Call<Response<PartialBody>> {
        with_message(self.0.send_partial(request, body_time))
    }
}

fn with_message<T: 'static>(call: Call<T, Error>) -> Call<T> {
    Box::pin(call.map_err(|error| error.to_string()))
}
