//! Sends spans with OpenTelemetry's protocol, over gRPC or HTTP.

use std::{io::Write, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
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
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderValue, Request, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use prost::Message;
use tonic::{Code, Status, body::Body, codegen::Service};

use crate::{
    destination::Destination,
    server::{self, Failure},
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
    pub(crate) timeout: Duration,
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
    pub(crate) fn request(&self, spans: &[FinishedSpan]) -> ExportTraceServiceRequest {
        let mut origins: Vec<(&Arc<Origin>, Vec<_>)> = Vec::new();
        for FinishedSpan { origin, span } in spans {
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

/// The number of spans that a response rejects.
pub(crate) fn rejected(response: Option<ExportTraceServiceResponse>) -> u64 {
    let partial = response.and_then(|response| response.partial_success);
    partial.map_or(0, |partial| partial.rejected_spans.try_into().unwrap_or(0))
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

    fn request(&self, spans: &[FinishedSpan]) -> std::io::Result<Request<Bytes>> {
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
    async fn send(&self, spans: &[FinishedSpan]) -> Result<u64, Failure> {
        let request = self.request(spans).map_err(Failure::lasting)?;
        let answer = match &self.client {
            Client::Grpc(channel) => call(channel.clone(), request).await?,
            Client::Http(client) => {
                server::accepted(server::exchange(client, request, None).await?)?
            }
        };
        Ok(rejected(match self.settings.protocol {
            Protocol::Json => serde_json::from_slice(&answer).ok(),
            Protocol::Grpc | Protocol::Protobuf => Message::decode(answer).ok(),
        }))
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
    let body = Limited::new(body, 1 << 20)
        .collect()
        .await
        .map_err(Failure::temporary)?;
    let status = Status::from_header_map(body.trailers().unwrap_or(&head.headers));
    let status = status.ok_or_else(|| {
        Failure::lasting(format!(
            "the answer is not gRPC, but has the status {}",
            head.status
        ))
    })?;
    let cause = format!(
        "the gRPC status is {:?}: {}",
        status.code(),
        status.message()
    );
    match status.code() {
        Code::Ok => {
            let mut message = body.to_bytes();
            message.advance(message.len().min(5));
            Ok(message)
        }
        Code::Unavailable | Code::DeadlineExceeded | Code::Aborted => {
            Err(Failure::temporary(cause))
        }
        _ => Err(Failure::lasting(cause)),
    }
}
