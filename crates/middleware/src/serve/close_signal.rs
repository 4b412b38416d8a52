//! [`CloseSignal`]: closes an upgraded connection from outside its handler.

use std::fmt;

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};

/// An extension of responses with status 101: the upgraded connection, such as a WebSocket, is
/// closed as soon as a future completes.
///
/// The future is dropped when the connection is closed for another reason.
#[derive(Clone)]
pub struct CloseSignal(Shared<BoxFuture<'static, ()>>);

impl CloseSignal {
    /// Closes the connection when `condition` completes.
    pub fn new(condition: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(condition.boxed().shared())
    }

    /// Waits until the connection must be closed.
    pub(super) async fn wait(&self) {
        self.0.clone().await;
    }
}

impl fmt::Debug for CloseSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CloseSignal").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, time::Duration};

    use axum::body::Body;
    use http::{Request, Response};
    use hyper_util::rt::TokioIo;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, copy, sink},
        net::{TcpListener, TcpStream},
        time::timeout,
    };
    use tokio_util::sync::CancellationToken;
    use tower::service_fn;

    use super::*;
    use crate::serve::{ConnectionLimits, serve};

    const STEP_TIMEOUT: Duration = Duration::from_secs(60);

    /// Sends a greeting over the upgraded connection, and reads until the connection is closed.
    async fn upgrade(mut request: Request<Body>, close_signal: CloseSignal) -> Response<Body> {
        let upgrade = hyper::upgrade::on(&mut request);
        catena_util::task::spawn(async move {
            let mut stream = TokioIo::new(upgrade.await.unwrap());
            stream.write_all(b"hi").await.unwrap();
            copy(&mut stream, &mut sink()).await
        });
        let response = Response::builder()
            .status(101)
            .header("connection", "upgrade")
            .header("upgrade", "greeting")
            .extension(close_signal);
        response.body(Body::empty()).unwrap()
    }

    #[tokio::test]
    async fn an_upgraded_connection_is_closed_when_the_future_completes() {
        let close = CancellationToken::new();
        let close_signal = CloseSignal::new(close.clone().cancelled_owned());
        let service = service_fn(move |request| {
            let response = upgrade(request, close_signal.clone());
            async { Ok::<_, Infallible>(response.await) }
        });

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = serve(listener, service, ConnectionLimits::HTTP).unwrap();
        let mut client = TcpStream::connect(server.address()).await.unwrap();
        let request = b"GET / HTTP/1.1\r\nconnection: upgrade\r\nupgrade: greeting\r\n\r\n";
        client.write_all(request).await.unwrap();

        let mut received = Vec::new();
        while !received.ends_with(b"\r\n\r\nhi") {
            received.push(client.read_u8().await.unwrap());
        }
        close.cancel();

        let end = timeout(STEP_TIMEOUT, client.read_u8()).await;
        assert!(end.expect("the connection is still open").is_err());
    }
}
