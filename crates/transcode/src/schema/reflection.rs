//! Reads the descriptors of a service by gRPC reflection.
//!
//! The service lists its gRPC services, and returns the file that defines each of them. Files that
//! it imports are requested by name, because many servers return only one file for each request:
//!
//! ```text
//!   list services                      ──► shop.Orders, grpc.health.v1.Health
//!   file containing shop.Orders        ──► shop.proto, which imports google/api/annotations.proto
//!   file google/api/annotations.proto  ──► …
//! ```
//!
//! [`files`](super::files) explains what happens if the service cannot supply an import.

use std::{collections::BTreeSet, fmt::Display};

use bytes::Bytes;
use catena_middleware::Transport;
use futures_util::stream;
use http::{HeaderMap, Uri};
use prost::Message;
use prost_reflect::DescriptorPool;
use tokio::sync::mpsc;
use tonic::{Code, Status};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, ServerReflectionResponse, server_reflection_request::MessageRequest,
    server_reflection_response::MessageResponse,
};

use super::files::Files;
use crate::client::Call;

/// The methods of both versions of the reflection service, whose messages are the same. Servers
/// from 2023 and earlier have only `v1alpha`.
const METHODS: [&str; 2] = [
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// The most gRPC services whose descriptors are read.
const SERVICES_MAX: usize = 200;

/// The most files of one gRPC service or type, with all imports. It also limits the requests for
/// missing files and types.
const FILES_MAX: usize = 500;

/// The largest total size of these files, in bytes.
const BYTES_MAX: usize = 8 << 20;

/// Returns the descriptors of all gRPC services that the transport reaches. Returns `None` if the
/// server does not support reflection.
pub(crate) async fn read(transport: &Transport) -> Result<Option<DescriptorPool>, Status> {
    for method in METHODS {
        match read_with(transport, method).await {
            Err(status) if status.code() == Code::Unimplemented => {}
            Err(status) => return Err(status),
            Ok(pool) => return Ok(Some(pool)),
        }
    }
    Ok(None)
}

/// Returns the file that defines a symbol, and the files that it needs and `known` does not have.
/// Returns `None` if the server does not know the symbol, or does not support reflection.
pub(super) async fn read_symbol(
    transport: &Transport,
    known: &DescriptorPool,
    symbol: &str,
) -> Result<Option<Files>, Status> {
    for method in METHODS {
        match Session::new(transport, method).files(known, symbol).await {
            Err(status) if status.code() == Code::Unimplemented => {}
            result => return result,
        }
    }
    Ok(None)
}

async fn read_with(transport: &Transport, method: &'static str) -> Result<DescriptorPool, Status> {
    // This pool has the files of `google/protobuf`.
    let mut pool = DescriptorPool::global();
    let services = Session::new(transport, method).services().await?;
    for service in services.into_iter().take(SERVICES_MAX) {
        // Some servers send a file only once in a stream, so each service gets its own stream.
        let Some(files) = Session::new(transport, method)
            .files(&pool, &service)
            .await?
        else {
            tracing::debug!(service, "a gRPC service has no descriptor");
            continue;
        };

        match files.add_to(&pool) {
            Ok(larger) => pool = larger,
            Err(error) => {
                tracing::warn!(service, %error, "the descriptor of a gRPC service is invalid")
            }
        }
    }
    Ok(pool)
}

/// Requests to the reflection service. They share a stream, so they go to the same instance.
struct Session<'a> {
    transport: &'a Transport,
    method: &'static str,
    /// `None` before the first request, and after an error.
    stream: Option<(mpsc::Sender<Bytes>, Call)>,
}

impl<'a> Session<'a> {
    fn new(transport: &'a Transport, method: &'static str) -> Self {
        Self {
            transport,
            method,
            stream: None,
        }
    }

    /// Sends a request, and returns its response.
    async fn call(&mut self, request: MessageRequest) -> Result<MessageResponse, Status> {
        // Some servers end the stream when they do not know a name, so it is kept only after success.
        let (requests, mut call) = self.stream.take().unwrap_or_else(|| {
            let (requests, mut receiver) = mpsc::channel(1);
            let input = stream::poll_fn(move |cx| receiver.poll_recv(cx));
            let path = Uri::from_static(self.method);
            (
                requests,
                Call::with_stream(self.transport, &path, HeaderMap::new(), input),
            )
        });

        let request = ServerReflectionRequest {
            message_request: Some(request),
            ..ServerReflectionRequest::default()
        };
        // If this fails, the stream has ended, and `call` returns the error.
        let _ended = requests.send(request.encode_to_vec().into()).await;

        let response = call.message().await?;
        let response = response.ok_or_else(|| invalid("the stream has ended"))?;
        let response = ServerReflectionResponse::decode(response).map_err(invalid)?;
        match response.message_response {
            Some(MessageResponse::ErrorResponse(error)) => {
                Err(Status::new(error.error_code.into(), error.error_message))
            }
            Some(response) => {
                self.stream = Some((requests, call));
                Ok(response)
            }
            None => Err(invalid("a response is empty")),
        }
    }

    /// The names of all gRPC services.
    async fn services(&mut self) -> Result<Vec<String>, Status> {
        let request = MessageRequest::ListServices(String::new());
        let MessageResponse::ListServicesResponse(list) = self.call(request).await? else {
            return Err(invalid("the list of services is missing"));
        };
        Ok(list.service.into_iter().map(|one| one.name).collect())
    }

    /// See [`read_symbol`].
    async fn files(
        &mut self,
        known: &DescriptorPool,
        symbol: &str,
    ) -> Result<Option<Files>, Status> {
        let mut files = Files::default();
        let request = MessageRequest::FileContainingSymbol(symbol.to_owned());
        if !self.add_files(request, &mut files).await? {
            return Ok(None);
        }
        let mut requested = BTreeSet::new();
        while let Some(request) = next_request(&files, known, &mut requested) {
            if requested.len() > FILES_MAX {
                return Err(invalid("the descriptors need too many files"));
            }
            self.add_files(request, &mut files).await?;
        }
        Ok(Some(files))
    }

    /// Adds the files in the response to a request. Returns false if the server does not have them.
    async fn add_files(
        &mut self,
        request: MessageRequest,
        files: &mut Files,
    ) -> Result<bool, Status> {
        let response = match self.call(request).await {
            Ok(MessageResponse::FileDescriptorResponse(response)) => response,
            Ok(_) => return Err(invalid("a file is missing")),
            Err(status) if status.code() == Code::NotFound => return Ok(false),
            Err(status) => return Err(status),
        };
        for encoded in response.file_descriptor_proto {
            files.insert(encoded).map_err(invalid)?;
        }
        match files.count() > FILES_MAX || files.bytes() > BYTES_MAX {
            true => Err(invalid("the descriptors are too large")),
            false => Ok(true),
        }
    }
}

/// The request for a missing import, or else for a missing type. Each name is requested once.
fn next_request(
    files: &Files,
    known: &DescriptorPool,
    requested: &mut BTreeSet<String>,
) -> Option<MessageRequest> {
    let mut first_new = |names: BTreeSet<&str>| {
        let mut names = names.into_iter().map(str::to_owned);
        names.find(|name| requested.insert(name.clone()))
    };
    let import = first_new(files.missing_imports(known)).map(MessageRequest::FileByFilename);
    import
        .or_else(|| first_new(files.missing_types(known)).map(MessageRequest::FileContainingSymbol))
}

fn invalid(cause: impl Display) -> Status {
    Status::internal(format!("gRPC reflection: {cause}"))
}
