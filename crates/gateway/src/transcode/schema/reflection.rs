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

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use bytes::Bytes;
use catena_middleware::Transport;
use futures_util::{StreamExt, stream};
use http::uri::PathAndQuery;
use prost_reflect::{
    DescriptorPool,
    prost::{self, Message},
    prost_types::FileDescriptorProto,
};
use tokio::sync::mpsc;
use tonic::{Code, Status};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, ServerReflectionResponse, server_reflection_request::MessageRequest,
    server_reflection_response::MessageResponse,
};

use super::descriptor_pool::with_files;
use crate::transcode::client::{self, Messages};

/// The methods of both versions of the reflection service, whose messages are the same. Servers
/// from 2023 and earlier have only `v1alpha`.
const METHODS: [&str; 2] = [
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// The most gRPC services whose descriptors are read.
const SERVICES_MAX: usize = 200;

/// The most files of one gRPC service, with all imports.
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

async fn read_with(transport: &Transport, method: &'static str) -> Result<DescriptorPool, Status> {
    // This pool has the files of `google/protobuf`.
    let mut pool = DescriptorPool::global();
    let services = Session::open(transport, method).services().await?;
    for service in services.into_iter().take(SERVICES_MAX) {
        // Some servers end the stream when they do not know a name, so each service gets its own
        // stream.
        let mut session = Session::open(transport, method);
        let files = match session.files(&pool, &service).await {
            Ok(files) => files,
            Err(status) if status.code() == Code::NotFound => {
                tracing::debug!(service, %status, "a gRPC service has no descriptor");
                continue;
            }
            Err(status) => return Err(status),
        };
        if let Err(error) = add_files(&mut pool, &files) {
            tracing::warn!(service, %error, "the descriptor of a gRPC service is invalid");
        }
    }
    Ok(pool)
}

/// A stream of the reflection service. All its requests go to the same instance.
struct Session {
    requests: mpsc::Sender<Bytes>,
    responses: Messages,
}

impl Session {
    fn open(transport: &Transport, method: &'static str) -> Self {
        let (requests, mut receiver) = mpsc::channel(1);
        let input = stream::poll_fn(move |cx| receiver.poll_recv(cx));
        let path = PathAndQuery::from_static(method);
        Self {
            requests,
            responses: client::stream(transport.clone(), path, input),
        }
    }

    /// Sends a request, and returns its response.
    async fn call(&mut self, request: MessageRequest) -> Result<MessageResponse, Status> {
        let request = ServerReflectionRequest {
            message_request: Some(request),
            ..ServerReflectionRequest::default()
        };
        // If this fails, the stream has ended, and `responses` returns the error.
        let _ended = self.requests.send(request.encode_to_vec().into()).await;
        let response = self.responses.next().await;
        let response = response.ok_or_else(|| invalid("the stream has ended"))??;
        let response = ServerReflectionResponse::decode(response).map_err(invalid)?;
        match response.message_response {
            Some(MessageResponse::ErrorResponse(error)) => {
                Err(Status::new(error.error_code.into(), error.error_message))
            }
            Some(response) => Ok(response),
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

    /// The file that defines a gRPC service, and all files that it needs and `known` does not have.
    async fn files(
        &mut self,
        known: &DescriptorPool,
        service: &str,
    ) -> Result<BTreeMap<String, Vec<u8>>, Status> {
        let mut files = BTreeMap::new();
        let mut missing = BTreeSet::new();
        let mut bytes = 0;
        let mut request = MessageRequest::FileContainingSymbol(service.to_owned());
        loop {
            let MessageResponse::FileDescriptorResponse(response) = self.call(request).await?
            else {
                return Err(invalid("a file is missing"));
            };
            for encoded in response.file_descriptor_proto {
                let file = FileDescriptorProto::decode(&encoded[..]).map_err(invalid)?;
                bytes += encoded.len();
                files.insert(file.name().to_owned(), encoded);
                missing.extend(file.dependency);
            }
            if files.len() > FILES_MAX || bytes > BYTES_MAX {
                return Err(invalid("the descriptors are too large"));
            }
            missing
                .retain(|name| !files.contains_key(name) && known.get_file_by_name(name).is_none());
            match missing.pop_first() {
                Some(name) => request = MessageRequest::FileByFilename(name),
                None => return Ok(files),
            }
        }
    }
}

fn invalid(cause: impl Display) -> Status {
    Status::internal(format!("gRPC reflection: {cause}"))
}

/// Adds files to the pool, or none if one of them is invalid.
fn add_files(pool: &mut DescriptorPool, files: &BTreeMap<String, Vec<u8>>) -> Result<(), String> {
    // A `google.protobuf.FileDescriptorSet`, whose field 1 has the files. Decoded files would lack
    // the annotations.
    let mut set = Vec::new();
    for (_, file) in files
        .iter()
        .filter(|(name, _)| pool.get_file_by_name(name).is_none())
    {
        prost::encoding::bytes::encode(1, file, &mut set);
    }
    if !set.is_empty() {
        *pool = with_files(pool, &set)?;
    }
    Ok(())
}
