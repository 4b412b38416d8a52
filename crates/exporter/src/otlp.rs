//! Sends spans with OpenTelemetry's protocol, over gRPC or HTTP.

use std::{
    io::{Read, Write},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use catena_registry::{
    Scheme,
    channel::{Channel, HttpClient, TlsOptions},
};
use catena_telemetry::trace::{
    FinishedSpan, Origin, Recorder, attribute,
    otlp::{
        collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse},
        common::v1::{InstrumentationScope, KeyValue},
        resource::v1::Resource,
        trace::v1::{ResourceSpans, ScopeSpans},
    },
};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use http::{HeaderMap, HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use prost::Message;
use serde_json::Value;
use tonic::{Code, Status, body::Body, codegen::Service};
use tonic_types::StatusExt;

use crate::{
    destination::{Destination, Rejected},
    server::{self, ANSWER_BYTES_MAX, Failure},
};

pub(crate) const PROTOBUF: &str = "application/x-protobuf";

const GRPC_METHOD: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Grpc,
    Protobuf,
    Json,
}

#[derive(Clone)]
pub(crate) struct OtlpSettings {
    pub(crate) url: Uri,
    pub(crate) protocol: Protocol,
    pub(crate) headers: HeaderMap,
    pub(crate) timeout: Option<Duration>,
    pub(crate) is_compressed: bool,
    pub(crate) tls: TlsOptions,
}

/// How the services of the process are described to a destination.
#[derive(Clone)]
pub(crate) struct Resources {
    /// Replaces the name of the service, if the process has only one.
    pub(crate) service_name: Option<(String, Arc<Recorder>)>,
    /// They replace the attributes of the same names.
    pub(crate) attributes: Vec<KeyValue>,
}

impl Resources {
    pub(crate) fn request(&self, spans: &[Arc<FinishedSpan>]) -> ExportTraceServiceRequest {
        let mut origins: Vec<(&Arc<Origin>, Vec<_>)> = Vec::new();
        for FinishedSpan { origin, span } in spans.iter().map(Arc::as_ref) {
            match origins.iter_mut().find(|(it, _)| Arc::ptr_eq(it, origin)) {
                Some((_, spans)) => spans.push(span.clone()),
                None => origins.push((origin, vec![span.clone()])),
            }
        }

        let resource_spans = origins.into_iter().map(|(origin, spans)| ResourceSpans {
            resource: Some(self.resource(origin)),
            scope_spans: vec![ScopeSpans {
                scope: Some(InstrumentationScope {
                    name: "catena".to_owned(),
                    version: env!("CARGO_PKG_VERSION").to_owned(),
                    ..InstrumentationScope::default()
                }),
                spans,
                ..ScopeSpans::default()
            }],
            ..ResourceSpans::default()
        });

        let resource_spans = resource_spans.collect();
        ExportTraceServiceRequest { resource_spans }
    }

    fn resource(&self, origin: &Origin) -> Resource {
        let name = match &self.service_name {
            Some((name, recorder)) if recorder.origins().len() == 1 => name,
            Some(_) | None => origin.service(),
        };
        let mut attributes = vec![
            attribute("service.name", name.into()),
            attribute("service.instance.id", origin.instance().into()),
        ];
        for added in &self.attributes {
            attributes.retain(|known| known.key != added.key);
            attributes.push(added.clone());
        }

        Resource {
            attributes,
            ..Resource::default()
        }
    }
}

/// The partial success in a response. It has the same form for spans and for log lines.
pub(crate) fn rejected(answer: &[u8]) -> Rejected {
    let response = ExportTraceServiceResponse::decode(answer).unwrap_or_default();
    let partial = response.partial_success.unwrap_or_default();
    Rejected {
        count: partial.rejected_spans.try_into().unwrap_or(0),
        reason: partial.error_message,
    }
}

/// Protobuf's JSON has the count as a text or as a number.
fn rejected_in_json(answer: &[u8]) -> Rejected {
    let response: Value = serde_json::from_slice(answer).unwrap_or_default();
    let partial = &response["partialSuccess"];
    let count = &partial["rejectedSpans"];
    let count = count.as_u64().or_else(|| count.as_str()?.parse().ok());
    Rejected {
        count: count.unwrap_or(0),
        reason: partial["errorMessage"]
            .as_str()
            .unwrap_or_default()
            .to_owned(),
    }
}

/// An OTLP endpoint.
pub(crate) struct Otlp {
    settings: OtlpSettings,
    resources: Resources,
    client: Client,
}

enum Client {
    Grpc(Channel),
    Http(HttpClient),
}

impl Otlp {
    pub(crate) fn new(settings: OtlpSettings, resources: Resources) -> Result<Self, String> {
        let is_grpc = settings.protocol == Protocol::Grpc;
        let scheme = if is_grpc { Scheme::Grpc } else { Scheme::Http };
        let (name, changes, options) = server::at_url(
            &settings.url,
            scheme,
            settings.tls.clone(),
            settings.timeout,
        )?;

        let client = match is_grpc {
            true => Client::Grpc(Channel::new(name, changes, None, options)),
            false => Client::Http(HttpClient::new(name, changes, None, options)),
        };
        Ok(Self {
            settings,
            resources,
            client,
        })
    }

    fn request(&self, spans: &[Arc<FinishedSpan>]) -> std::io::Result<Request<Bytes>> {
        let (settings, message) = (&self.settings, self.resources.request(spans));
        let (content_type, mut body) = match settings.protocol {
            Protocol::Grpc => ("application/grpc", message.encode_to_vec()),
            Protocol::Protobuf => (PROTOBUF, message.encode_to_vec()),
            Protocol::Json => ("application/json", serde_json::to_vec(&message)?),
        };
        if settings.is_compressed {
            let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
            gzip.write_all(&body)?;
            body = gzip.finish()?;
        }

        let (mut url, mut encoding) = (settings.url.clone(), header::CONTENT_ENCODING.as_str());
        let mut headers = settings.headers.clone();
        if settings.protocol == Protocol::Grpc {
            let length = (body.len() as u32).to_be_bytes();
            body = [&[settings.is_compressed.into()], &length[..], &body].concat();
            (url, encoding) = (Uri::from_static(GRPC_METHOD), "grpc-encoding");
            headers.insert(header::TE, HeaderValue::from_static("trailers"));
        }
        if settings.is_compressed {
            headers.insert(encoding, HeaderValue::from_static("gzip"));
        }

        let mut request = server::post(url, content_type, body.into());
        request.headers_mut().extend(headers);
        Ok(request)
    }
}

#[tonic::async_trait]
impl Destination for Otlp {
    async fn send(&self, spans: &[Arc<FinishedSpan>]) -> Result<Rejected, Failure> {
        let request = self.request(spans).map_err(Failure::lasting)?;
        let answer = match &self.client {
            Client::Grpc(channel) => call(channel.clone(), request).await?,
            Client::Http(client) => {
                server::accepted(server::exchange(client, request, None).await?)?
            }
        };
        Ok(match self.settings.protocol {
            Protocol::Json => rejected_in_json(&answer),
            Protocol::Grpc | Protocol::Protobuf => rejected(&answer),
        })
    }
}

/// Makes a unary call. The generated client would compress only with a feature of tonic that all
/// other clients and servers would then compile too.
async fn call(mut channel: Channel, request: Request<Bytes>) -> Result<Bytes, Failure> {
    let response = channel
        .call(request.map(|body| Body::new(Full::new(body))))
        .await;
    let (head, body) = response
        .map_err(|it| Failure::temporary(it.message()))?
        .into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX)
        .collect()
        .await
        .map_err(Failure::temporary)?;

    let status = Status::from_header_map(body.trailers().unwrap_or(&head.headers));
    match status {
        Some(status) if status.code() == Code::Ok => Ok(message(&body.to_bytes())),
        Some(status) => Err(failure(&status)),
        // A proxy has answered.
        None => server::accepted(Response::from_parts(head, Bytes::new()))
            .and(Err(Failure::lasting("the answer is not gRPC"))),
    }
}

/// A message has a flag for compression and its length before it. Servers may compress it like the request.
fn message(body: &[u8]) -> Bytes {
    let (given, mut message) = (body.get(5..).unwrap_or_default(), Vec::new());
    let mut gzip = GzDecoder::new(given).take(ANSWER_BYTES_MAX as u64);
    match body.first() == Some(&1) && gzip.read_to_end(&mut message).is_ok() {
        true => message.into(),
        false => Bytes::copy_from_slice(given),
    }
}

/// The specification of OTLP lists the codes after which a request is repeated.
fn failure(status: &Status) -> Failure {
    let (code, retry) = (status.code(), status.get_details_retry_info());
    let cause = format!("the gRPC status is {code:?}: {}", status.message());
    let is_temporary = match code {
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unavailable
        | Code::DataLoss => true,
        Code::ResourceExhausted => retry.is_some(),
        _ => false,
    };

    match is_temporary {
        true => Failure::temporary(cause).after(retry.and_then(|it| it.retry_delay)),
        false => Failure::lasting(cause),
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    #[test]
    fn answers_say_whether_and_when_to_send_again() {
        let pause = Some(Duration::from_secs(12));
        let grpc = |code, details| failure(&Status::with_error_details(code, "", details));
        let http = |status| {
            let response = Response::builder()
                .status(status)
                .header("retry-after", "12");
            server::accepted(response.body(Bytes::new()).unwrap()).unwrap_err()
        };

        for (failure, expected) in [
            (
                grpc(
                    Code::ResourceExhausted,
                    ErrorDetails::with_retry_info(pause),
                ),
                (true, pause),
            ),
            (
                grpc(Code::ResourceExhausted, ErrorDetails::new()),
                (false, None),
            ),
            (grpc(Code::Cancelled, ErrorDetails::new()), (true, None)),
            (http(429_u16), (true, pause)),
            (http(500), (false, None)),
        ] {
            assert_eq!(
                (failure.is_temporary, failure.retry_after),
                expected,
                "{failure:?}"
            );
        }
    }

    #[test]
    fn the_count_of_a_partial_success_is_a_text_or_a_number() {
        for count in ["\"2\"", "2"] {
            let answer = format!(
                r#"{{"partialSuccess":{{"rejectedSpans":{count},"errorMessage":"full"}}}}"#
            );
            let rejected = rejected_in_json(answer.as_bytes());
            assert_eq!((rejected.count, &*rejected.reason), (2, "full"));
        }
    }
}
