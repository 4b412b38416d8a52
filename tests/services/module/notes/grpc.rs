//! The code for `notes.proto`. For a file in `proto/catena`, it is generated into `catena-api`.

use std::{
    convert::Infallible,
    path::Path,
    sync::{Arc, LazyLock},
    task::{Context, Poll},
};

use axum::http;
use futures_util::future::BoxFuture;
use tonic::{Request, Response, body::Body, server::Grpc};
use tonic_prost::ProstCodec;

pub(super) static DESCRIPTORS: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders =
        ["../../tests/services/module/notes", "../../proto"].map(|folder| package.join(folder));
    let mut compiler = protox::Compiler::new(folders).expect("the folders exist");
    compiler.include_imports(true).include_source_info(true);
    compiler
        .open_file("notes.proto")
        .expect("the file is valid");
    compiler.encode_file_descriptor_set()
});

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Note {
    #[prost(string, tag = "1")]
    pub(super) text: String,
}

/// Serves `Read` with a function.
#[derive(Clone)]
pub(super) struct NotesServer(pub(super) Arc<dyn Fn(Note) -> Note + Send + Sync>);

impl tonic::server::NamedService for NotesServer {
    const NAME: &'static str = "catena.notes.Notes";
}

impl tower::Service<http::Request<Body>> for NotesServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let read = self.0.clone();
        let method = tower::service_fn(move |request: Request<Note>| {
            std::future::ready(Ok(Response::new(read(request.into_inner()))))
        });
        Box::pin(async {
            Ok(Grpc::new(ProstCodec::default())
                .unary(method, request)
                .await)
        })
    }
}
