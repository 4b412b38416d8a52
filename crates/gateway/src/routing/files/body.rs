//! The body with the bytes of a file.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    ops::Range,
    os::unix::fs::FileExt,
    pin::Pin,
    task::{Context, Poll},
};

use axum::body::Body;
use bytes::Bytes;
use catena_util::task::spawn_blocking;
use flate2::{Compression, read::GzEncoder};
use futures_util::stream;
use http_body::{Frame, SizeHint};

/// Larger files are read in parts of this size, on other threads.
const PART_BYTES: u64 = 128 << 10;

pub(in crate::routing) fn body(
    mut file: File,
    range: Range<u64>,
    compresses: bool,
) -> io::Result<Body> {
    let length = range.end - range.start;
    if length <= PART_BYTES && !compresses {
        let mut bytes = vec![0; length as usize];
        file.read_exact_at(&mut bytes, range.start)?;
        return Ok(bytes.into());
    }
    file.seek(SeekFrom::Start(range.start))?;

    let source = ExactReader(file.take(length));
    if compresses {
        return Ok(streamed(Box::new(GzEncoder::new(
            source,
            Compression::fast(),
        ))));
    }

    Ok(Body::new(CountedBody {
        body: streamed(Box::new(source)),
        left: length,
    }))
}

fn streamed(source: Box<dyn Read + Send>) -> Body {
    Body::from_stream(stream::try_unfold(source, |mut source| async {
        let read = move || -> io::Result<_> {
            let mut part = Vec::with_capacity(PART_BYTES as usize);
            (&mut source).take(PART_BYTES).read_to_end(&mut part)?;
            Ok((!part.is_empty()).then_some((part, source)))
        };
        spawn_blocking(read).await?
    }))
}

/// Fails if the file is shortened while it is read, so that no client takes a part for the whole.
struct ExactReader(io::Take<File>);

impl Read for ExactReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if self.0.limit() > 0 && !buffer.is_empty() => {
                Err(io::ErrorKind::UnexpectedEof.into())
            }
            bytes => Ok(bytes),
        }
    }
}

/// Reports its end with its last byte. hyper stops polling there, and the log would show a lost client.
struct CountedBody {
    body: Body,
    left: u64,
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx).map_ok(|frame| {
            self.left -= frame.data_ref().map_or(0, |data| data.len() as u64);
            frame
        })
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
