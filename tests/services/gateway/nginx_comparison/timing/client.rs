//! A client that follows a script.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use axum::body::Body;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::{
    Request, Response,
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{net::TcpStream, sync::Notify, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{
    script::{Cancellation, Ending, Framing, Script},
    service::Progress,
};
use crate::fixture::http_client::Version;

/// The pause before each part of an upload, so that the parts arrive one by one.
const PAUSE: Duration = Duration::from_millis(1);

/// What a client has got.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    /// The status 200, and the whole body that the service has.
    Everything,
    /// The status 200, and a body that seems complete, but is shorter.
    Part,
    Error(u16),
    /// The client has cancelled the exchange, or knows that it has broken off.
    NothingComplete,
}

pub(super) async fn send(
    script: &Script,
    path: &str,
    progress: &Progress,
    proxy: SocketAddr,
) -> Received {
    let request = request(script, path);
    let stream = TcpStream::connect(proxy).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let io = TokioIo::new(stream);

    let exchange = async {
        let response = match script.version {
            Version::Http1 => {
                let (mut sender, connection) = http1::handshake(io).await?;
                let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
                return receive(sender.send_request(request).await?, script, progress).await;
            }
            Version::Http2 => {
                let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
                // The connection stays open, so a cancellation is only the reset of its stream.
                let response = sender.send_request(request);
                tokio::spawn(async move { (connection.await, sender) });
                response.await?
            }
        };
        receive(response, script, progress).await
    };

    let cancels_when_arrived = script.cancellation == Cancellation::BeforeResponse;
    tokio::select! {
        received = exchange => received.unwrap_or(Received::NothingComplete),
        _state = progress.wait_for(|state| !state.bodies.is_empty()), if cancels_when_arrived => Received::NothingComplete,
    }
}

fn request(script: &Script, path: &str) -> Request<Body> {
    let mut request = match script.version {
        Version::Http1 => Request::builder().uri(path).header("host", "localhost"),
        Version::Http2 => Request::builder().uri(format!("http://localhost{path}")),
    };
    request = request.method(script.method);
    if script.request.length == 0 {
        return request.body(Body::empty()).unwrap();
    }
    if script.request.framing == Framing::Length {
        request = request.header("content-length", script.request.length);
    }
    if script.expects_continue {
        request = request.header("expect", "100-continue");
    }

    let may_begin = Arc::new(Notify::new());
    if !script.expects_continue || script.version == Version::Http2 {
        may_begin.notify_one();
    }
    let mut request = request.body(upload(script, may_begin.clone())).unwrap();
    hyper::ext::on_informational(&mut request, move |_continue| may_begin.notify_one());
    request
}

fn upload(script: &Script, may_begin: Arc<Notify>) -> Body {
    let mut parts: Vec<_> = script.request.parts().into_iter().map(Ok).collect();
    if script.cancellation == Cancellation::InUpload {
        parts[1] = Err(io::Error::other("cancelled"));
    }

    let is_slow = script.ending != Ending::StallBeforeHead;
    let parts = stream::iter(parts).then(move |part| async move {
        if is_slow {
            sleep(PAUSE).await;
        }
        part
    });
    let start = stream::once(async move {
        may_begin.notified().await;
        parts
    });
    Body::from_stream(start.flatten())
}

async fn receive(
    response: Response<Incoming>,
    script: &Script,
    progress: &Progress,
) -> hyper::Result<Received> {
    if response.status() != 200 {
        return Ok(Received::Error(response.status().as_u16()));
    }

    let (mut body, mut bytes) = (response.into_body(), Vec::new());
    while let Some(frame) = body.frame().await {
        bytes.extend(frame?.into_data().unwrap_or_default());
        progress.update(|state| state.has_client_got_data = true);
        if script.cancellation == Cancellation::InResponse {
            return Ok(Received::NothingComplete);
        }
    }

    let expected = script.response.bytes();
    assert!(
        expected.starts_with(&bytes),
        "the body has changed: {script:?}"
    );
    Ok(if bytes == expected {
        Received::Everything
    } else {
        Received::Part
    })
}
