//! The routes over HTTP.

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    response::{IntoResponse, Response},
    routing::post,
};
use catena_middleware::{Error, Result, reasons};
use http::{StatusCode, header};
use serde_json::{Value, json};

use super::{
    Export,
    compression::Compression,
    node::Node,
    otlp::{self, Signal},
    skywalking, zipkin,
};
use crate::traces::{
    ids::invalid,
    ingest::{Ingest, REQUEST_BYTES_MAX},
};

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

/// Patterns that cover all routes.
pub(in crate::traces) const HTTP_PATHS: [&str; 3] = ["/v1/{*rest}", "/v3/{*rest}", "/api/v2/spans"];

/// Adds the content of a message to an export.
pub(super) type Read = fn(Node<'_>, &mut Export);

#[derive(Clone, Copy)]
enum Answer {
    Otlp(Signal),
    SkyWalking,
    Zipkin,
}

#[rustfmt::skip]
const ROUTES: [(&str, Read, Answer); 9] = [
    ("/v1/traces", otlp::spans, Answer::Otlp(otlp::SPANS)),
    ("/v1/logs", otlp::logs, Answer::Otlp(otlp::LOG_RECORDS)),
    ("/v1/metrics", otlp::metrics, Answer::Otlp(otlp::DATA_POINTS)),
    ("/v3/segment", skywalking::segment, Answer::SkyWalking),
    ("/v3/segments", skywalking::segments, Answer::SkyWalking),
    ("/v3/logs", skywalking::logs, Answer::SkyWalking),
    ("/v3/management/reportProperties", |_, _| {}, Answer::SkyWalking),
    ("/v3/management/keepAlive", |_, _| {}, Answer::SkyWalking),
    ("/api/v2/spans", zipkin::spans, Answer::Zipkin),
];

pub(in crate::traces) fn http_routes(ingest: &Arc<Ingest>) -> Router {
    let mut router = Router::new();
    for (path, read, answer) in ROUTES {
        let ingest = ingest.clone();
        router = router.route(
            path,
            post(move |request| export(ingest, read, answer, request)),
        );
    }
    router
}

async fn export(ingest: Arc<Ingest>, read: Read, answer: Answer, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let text = |name| head.headers.get(name).and_then(|it| it.to_str().ok());
    let kind = text(header::CONTENT_TYPE).and_then(|it| it.split(';').next());
    let kind = kind.unwrap_or_default().trim().to_ascii_lowercase();

    // The middleware has undone gzip.
    let compression = Compression::of(head.headers.get(header::CONTENT_ENCODING));
    let is_json = kind != PROTOBUF;
    let decode = move |body: &[u8], export: &mut Export| {
        let deflated = compression.filter(|it| *it != Compression::None);
        let expanded = deflated
            .map(|it| it.expand(body, REQUEST_BYTES_MAX))
            .transpose()?;
        let body = expanded.as_deref().unwrap_or(body);
        if is_json {
            read_json(body, read, answer, export)
        } else {
            read_protobuf(body, read, export)
        }
    };

    let result = match compression.is_some() && (kind == JSON || kind == PROTOBUF) {
        true => ingest.accept_body(body, Box::new(decode)).await,
        false => Err(
            Error::of(&reasons::UNSUPPORTED_MEDIA_TYPE).with_message(format!(
                "expected {PROTOBUF} or {JSON}, uncompressed or with gzip or deflate"
            )),
        ),
    };
    response(result, answer, is_json)
}

fn read_json(body: &[u8], read: Read, answer: Answer, export: &mut Export) -> Result<()> {
    // As in protobuf, invalid UTF-8 in one text must not lose the other spans.
    let text = String::from_utf8_lossy(body);
    let request: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| invalid(format!("the request is not JSON: {error}")))?;

    match answer {
        Answer::Otlp(_) if !request.is_object() => {
            return Err(invalid("expected an object of JSON"));
        }
        Answer::Zipkin if !request.is_array() => return Err(invalid("expected an array of spans")),
        _ => read(Node::Json(&request), export),
    }
    Ok(())
}

pub(super) fn read_protobuf(message: &[u8], read: Read, export: &mut Export) -> Result<()> {
    let message = Node::protobuf(message).ok_or_else(|| invalid("the request is not protobuf"))?;
    read(message, export);
    Ok(())
}

fn response(result: Result<i64>, answer: Answer, is_json: bool) -> Response {
    let code = result.as_ref().map_or_else(Error::code, |_| 200);
    let body = match (
        result.map_err(|error| error.message().to_owned()),
        answer,
        is_json,
    ) {
        (Ok(_), Answer::Zipkin, _) => return StatusCode::ACCEPTED.into_response(),
        (Ok(rejected), Answer::Otlp(signal), false) => signal.answer(rejected),
        (Ok(rejected @ 1..), Answer::Otlp(signal), true) => {
            let partial =
                json!({signal.count: rejected.to_string(), "errorMessage": signal.reason});
            json!({"partialSuccess": partial}).to_string().into()
        }
        (Ok(_), ..) => "{}".into(),
        (Err(message), _, true) => json!({"message": message}).to_string().into(),
        // A `google.rpc.Status`. OTLP does not use its code.
        (Err(message), _, false) => {
            let mut status = Vec::new();
            prost::encoding::string::encode(2, &message, &mut status);
            status
        }
    };

    let status = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let kind = [(header::CONTENT_TYPE, if is_json { JSON } else { PROTOBUF })];
    let mut response = (status, kind, body).into_response();
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(header::RETRY_AFTER, 1.into());
    }
    response
}
