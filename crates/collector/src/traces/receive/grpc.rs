//! The methods of gRPC.
//!
//! They are plain routes. Generated servers would take long to compile, and would decompress only with a
//! feature of tonic that all other clients and servers would then compile too.

use std::{
    convert::Infallible,
    future::ready,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    Router,
    body::Body,
    extract::Request,
    response::{IntoResponse, Response},
    routing::{future::RouteFuture, post},
};
use bytes::Bytes;
use catena_middleware::{Error, Result, admit::body::body_error, protocol::Protocol, reasons};
use futures_util::FutureExt;
use http::{HeaderMap, HeaderValue, header};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{codegen::Service, server::NamedService};

use super::{
    Export,
    compression::Compression,
    http::{Read, read_protobuf},
    otlp::{self, Signal},
    skywalking,
};
use crate::traces::{
    ids::invalid,
    ingest::{Ingest, Pending, REQUEST_BYTES_MAX},
};

/// The start of SkyWalking's methods. Some agents keep a stream open as long as they run.
pub(in crate::traces) const SKYWALKING: &str = "/skywalking.";

/// The messages of a stream that have arrived are stored together, up to this size.
const GROUP_BYTES_MAX: usize = 1 << 20;

/// The longest pause within a message, whose start takes room.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// A message has a flag for compression and its length before it.
const HEAD_BYTES: usize = 5;

#[rustfmt::skip]
const METHODS: [(&str, Read, Option<Signal>); 6] = [
    ("/opentelemetry.proto.collector.trace.v1.TraceService/Export", otlp::spans, Some(otlp::SPANS)),
    ("/opentelemetry.proto.collector.logs.v1.LogsService/Export", otlp::logs, Some(otlp::LOG_RECORDS)),
    ("/opentelemetry.proto.collector.metrics.v1.MetricsService/Export", otlp::metrics, Some(otlp::DATA_POINTS)),
    ("/skywalking.v3.TraceSegmentReportService/collect", skywalking::segment, None),
    ("/skywalking.v3.TraceSegmentReportService/collectInSync", skywalking::segments, None),
    ("/skywalking.v3.LogReportService/collect", skywalking::log, None),
];

/// SkyWalking's agents call these by default, and log an error or reconnect if that fails. They get an
/// empty list of commands.
const IGNORED: [&str; 11] = [
    "/skywalking.v3.ManagementService/reportInstanceProperties",
    "/skywalking.v3.ManagementService/keepAlive",
    "/skywalking.v3.ConfigurationDiscoveryService/fetchConfigurations",
    "/skywalking.v3.EventService/collect",
    "/skywalking.v3.JVMMetricReportService/collect",
    "/skywalking.v3.CLRMetricReportService/collect",
    "/skywalking.v3.MeterReportService/collect",
    "/skywalking.v3.MeterReportService/collectBatch",
    "/skywalking.v3.ProfileTask/getProfileTaskCommands",
    "/skywalking.v10.AsyncProfilerTask/getAsyncProfilerTaskCommands",
    "/skywalking.v10.PprofTask/getPprofTaskCommands",
];

fn methods() -> impl Iterator<Item = (&'static str, Read, Option<Signal>)> {
    let ignore: Read = |_, _| {};
    METHODS
        .into_iter()
        .chain(IGNORED.map(|path| (path, ignore, None)))
}

pub(in crate::traces) fn grpc_paths() -> impl Iterator<Item = &'static str> {
    methods().map(|(path, ..)| path)
}

/// Streams that wait for a message end with `closing`, so that they do not delay the shutdown.
pub(in crate::traces) fn grpc_routes(ingest: &Arc<Ingest>, closing: &CancellationToken) -> Router {
    let mut router = Router::new();
    for (path, read, signal) in methods() {
        let (ingest, closing) = (ingest.clone(), closing.clone());
        router = router.route(
            path,
            post(move |request| export(ingest, closing, read, signal, request)),
        );
    }
    router
}

/// Makes the server accept gRPC. The other services are routes of HTTP, which need no type each.
#[derive(Clone)]
pub(in crate::traces) struct TraceService(pub(in crate::traces) Router);

impl NamedService for TraceService {
    const NAME: &'static str = "opentelemetry.proto.collector.trace.v1.TraceService";
}

impl Service<http::Request<tonic::body::Body>> for TraceService {
    type Response = Response;
    type Error = Infallible;
    type Future = RouteFuture<Infallible>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Self::Future {
        self.0.call(request)
    }
}

async fn export(
    ingest: Arc<Ingest>,
    closing: CancellationToken,
    read: Read,
    signal: Option<Signal>,
    request: Request,
) -> Response {
    let result = match Compression::of(request.headers().get("grpc-encoding")) {
        Some(compression) => {
            accept_messages(&ingest, &closing, read, compression, request.into_body()).await
        }
        None => Err(Error::of(&reasons::UNIMPLEMENTED)
            .with_message("the compressions are gzip and deflate")),
    };
    let mut response = match result {
        Ok(rejected) => grpc_response(&signal.map(|it| it.answer(rejected)).unwrap_or_default()),
        Err(error) => Protocol::Grpc.error_response(error),
    };

    let accepted = HeaderValue::from_static("gzip,deflate");
    response
        .headers_mut()
        .insert("grpc-accept-encoding", accepted);
    response
}

/// A successful response with one message.
pub(crate) fn grpc_response(message: &[u8]) -> Response {
    let length = (message.len() as u32).to_be_bytes();
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    let body = Full::new(Bytes::from([&[0], &length[..], message].concat()));
    let body = Body::new(body.with_trailers(ready(Some(Ok(trailers)))));
    ([(header::CONTENT_TYPE, "application/grpc")], body).into_response()
}

/// Stores messages as they arrive, and returns the number of rejected items.
async fn accept_messages(
    ingest: &Arc<Ingest>,
    closing: &CancellationToken,
    read: Read,
    compression: Compression,
    mut body: Body,
) -> Result<i64> {
    // The first `whole` bytes are whole messages.
    let (mut pending, mut whole, mut rejected) = (Pending::default(), 0, 0);

    // Each group has its own export, but the service of log records holds for the whole stream.
    let log_service = Arc::new(Mutex::new(None));
    loop {
        let next = match (whole, pending.bytes().len()) {
            (0, 0) => tokio::select! {
                biased;
                frame = body.frame() => Some(frame),
                () = closing.cancelled() => return Err(Error::of(&reasons::UNAVAILABLE)),
            },
            (0, _) => Some(
                timeout(PAUSE_MAX, body.frame())
                    .await
                    .map_err(|_| Error::of(&reasons::REQUEST_TIMEOUT))?,
            ),
            (..GROUP_BYTES_MAX, _) => body.frame().now_or_never(),
            _ => None,
        };

        let has_ended = matches!(next, Some(None));
        if let Some(Some(frame)) = next {
            let data = frame.map_err(body_error)?.into_data().unwrap_or_default();
            ingest.append(&mut pending, &data)?;
            while let Some((_, message)) = first_message(&pending.bytes()[whole..]) {
                whole += HEAD_BYTES + message.len();
            }
        } else if whole > 0 {
            let group = pending.split_to(std::mem::take(&mut whole));
            let log_service = log_service.clone();
            let decode = move |bytes: &[u8], export: &mut Export| {
                export.log_service = log_service.lock().take();
                let result = read_messages(bytes, read, compression, export);
                *log_service.lock() = export.log_service.take();
                result
            };
            rejected += ingest.clone().accept(group, Box::new(decode)).await?;
        }

        match has_ended {
            true if pending.bytes().is_empty() => return Ok(rejected),
            true => return Err(invalid("the request ends within a message of gRPC")),
            false => {}
        }
    }
}

/// Whether the first message is compressed, and its bytes. `None` if it is not complete.
fn first_message(bytes: &[u8]) -> Option<(bool, &[u8])> {
    let ([flag, length @ ..], rest) = bytes.split_first_chunk::<HEAD_BYTES>()?;
    Some((
        *flag != 0,
        rest.get(..u32::from_be_bytes(*length) as usize)?,
    ))
}

fn read_messages(
    mut bytes: &[u8],
    read: Read,
    compression: Compression,
    export: &mut Export,
) -> Result<()> {
    let mut room = REQUEST_BYTES_MAX;
    while let Some((is_compressed, message)) = first_message(bytes) {
        bytes = &bytes[HEAD_BYTES + message.len()..];
        let mut plain = Vec::new();
        if is_compressed {
            plain = compression.expand(message, room)?;
            room -= plain.len();
        }
        read_protobuf(if is_compressed { &plain } else { message }, read, export)?;
    }
    Ok(())
}
