//! Reads a request body of unknown length, so that the upstream gets it with a `Content-Length`.
//!
//! Many servers ignore a body without that header. Django under WSGI reads it as empty, and still
//! answers 200. nginx reads such bodies first too.

use std::{io, mem};

use axum::body::Body;
use catena_middleware::{
    admit::body::body_error,
    error::{Error, Result},
};
use catena_util::task::spawn_blocking;
use futures_util::TryStreamExt;
use http::{Request, header};
use http_body::Body as _;
use tokio::{fs::File, io::AsyncWriteExt};

use crate::routing::files;

/// A longer body goes to a temporary file, so that slow uploads take little memory.
const MEMORY_BYTES_MAX: usize = 16 << 10;

/// Whether the length of a request's body is unknown.
pub(super) fn is_needed(request: &Request<Body>) -> bool {
    let body = request.body();
    !body.is_end_stream() && body.size_hint().exact().is_none()
}

/// Reads the whole body, and states its length. The middleware limits its size and its pauses.
/// Trailers are dropped, as by nginx, because HTTP/1.1 has none in a message with a length.
pub(super) async fn read(request: &mut Request<Body>) -> Result<()> {
    let mut parts = mem::take(request.body_mut()).into_data_stream();
    let mut spool = Spool::default();
    while let Some(part) = parts.try_next().await.map_err(body_error)? {
        spool.append(&part).await.map_err(file_error)?;
    }

    let headers = request.headers_mut();
    headers.remove(header::TRANSFER_ENCODING);
    headers.remove(header::TRAILER);
    headers.insert(header::CONTENT_LENGTH, spool.length.into());
    *request.body_mut() = spool.into_body().await.map_err(file_error)?;
    Ok(())
}

/// The bytes of a body: those in the file, and then those in memory.
#[derive(Default)]
struct Spool {
    /// It has no name, so it disappears when it is closed.
    file: Option<File>,
    memory: Vec<u8>,
    length: u64,
}

impl Spool {
    async fn append(&mut self, part: &[u8]) -> io::Result<()> {
        self.length += part.len() as u64;
        if self.memory.len() + part.len() <= MEMORY_BYTES_MAX {
            self.memory.extend_from_slice(part);
            return Ok(());
        }

        let file = match &mut self.file {
            Some(file) => file,
            empty => empty.insert(spawn_blocking(tempfile::tempfile).await??.into()),
        };
        file.write_all(&self.memory).await?;
        self.memory.clear();
        file.write_all(part).await
    }

    async fn into_body(self) -> io::Result<Body> {
        let Some(mut file) = self.file else {
            return Ok(self.memory.into());
        };
        file.write_all(&self.memory).await?;
        // Only this reports a failure of the last write.
        file.flush().await?;
        files::body(file.into_std().await, 0..self.length, false)
    }
}

fn file_error(error: io::Error) -> Error {
    Error::internal(format!(
        "cannot keep the body of the request in a file in {}: {error}; set TMPDIR to a writable \
         directory with free space, or give the route `buffer-requests: false`",
        std::env::temp_dir().display()
    ))
}
