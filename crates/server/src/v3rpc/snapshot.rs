//! The snapshot stream of `Maintenance.Snapshot`: a database file in bbolt's format, which etcd's
//! tools can read, followed by its SHA-256.
//!
//! The file is never written to disk. Chunks of it are built from an immutable snapshot of the
//! state while the client reads.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_runtime::{BoxFuture, Tasks};
use catena_store::{
    Fatal, Snapshot,
    backend::{Bucket, View, Visit},
    bbolt::{self, Source, Writer},
};
use futures_util::{StreamExt, stream, stream::BoxStream};
use tonic::Status;

use crate::server::{CLUSTER_VERSION, Server};

/// Bytes of the file per message, as in etcd.
const MESSAGE_BYTES: usize = 32 << 10;

/// Bytes of the file that are built at a time on a blocking thread.
const CHUNK_BYTES: usize = 1 << 20;

/// The key under which etcd's tools expect the storage version of the file.
const STORAGE_VERSION_KEY: &[u8] = b"storageVersion";

/// A snapshot with the storage version added. The version is not in the store, since it is the same
/// for all members.
struct VersionedSnapshot {
    /// `None` only in `drop`.
    snapshot: Option<Snapshot>,
    tasks: Arc<dyn Tasks>,
}

impl VersionedSnapshot {
    fn new(snapshot: Snapshot, tasks: Arc<dyn Tasks>) -> Self {
        Self {
            snapshot: Some(snapshot),
            tasks,
        }
    }
}

/// If the storage engine was defragmented meanwhile, dropping the snapshot closes the old database
/// file. That takes time, so it happens on a thread for blocking tasks.
impl Drop for VersionedSnapshot {
    fn drop(&mut self) {
        let snapshot = self.snapshot.take();
        let close = Box::new(move || drop(snapshot));
        let _not_awaited = self.tasks.blocking("close snapshot", close);
    }
}

impl Source for VersionedSnapshot {
    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), Fatal> {
        let snapshot = self.snapshot.as_ref();
        let snapshot = snapshot.expect("the snapshot is taken only in drop");
        let mut is_version_pending = bucket == Bucket::Meta && from <= STORAGE_VERSION_KEY;
        let mut stopped = false;
        snapshot.scan(bucket, from, None, &mut |key, value| {
            if is_version_pending && key >= STORAGE_VERSION_KEY {
                is_version_pending = false;
                stopped = visit(STORAGE_VERSION_KEY, CLUSTER_VERSION.as_bytes()) == Visit::Stop;
            }
            if !stopped && key != STORAGE_VERSION_KEY {
                stopped = visit(key, value) == Visit::Stop;
            }
            if stopped {
                Visit::Stop
            } else {
                Visit::Continue
            }
        })?;

        if is_version_pending && !stopped {
            // This is the last key, so the result does not matter.
            let _last = visit(STORAGE_VERSION_KEY, CLUSTER_VERSION.as_bytes());
        }
        Ok(())
    }
}

/// Streams a consistent snapshot of everything that was applied when this was called.
pub(crate) async fn stream(
    server: Arc<Server>,
) -> Result<BoxStream<'static, Result<pb::SnapshotResponse, Status>>, Status> {
    let tasks = server.runtime.tasks.clone();
    let snapshot = VersionedSnapshot::new(server.reader.snapshot(), tasks);
    let writer = server
        .run_blocking("snapshot", move || Writer::new(snapshot))
        .await?;
    let writer = writer.map_err(|error| snapshot_failed(&error))?;
    let total_bytes = writer.file_bytes();
    tracing::info!(total_bytes, "sending database snapshot to client");

    let snapshot = SnapshotStream {
        next_chunk_task: Some(build_chunk(&server, writer)),
        server,
        messages: MessageQueue::new(total_bytes),
    };
    let messages = stream::unfold(snapshot, |mut snapshot| async move {
        let message = snapshot.next().await?;
        Some((message, snapshot))
    });
    Ok(messages.boxed())
}

fn snapshot_failed(error: &bbolt::Error) -> Status {
    tracing::warn!(%error, "failed to send database snapshot to client");
    Status::internal(error.to_string())
}

/// The next bytes of the file, `None` at its end, and the writer for the rest.
type BuiltChunk = (
    Result<Option<Bytes>, bbolt::Error>,
    Writer<VersionedSnapshot>,
);

/// Starts to build the next bytes of the file.
fn build_chunk(
    server: &Server,
    mut writer: Writer<VersionedSnapshot>,
) -> BoxFuture<'static, Result<BuiltChunk, Status>> {
    let built = server.run_blocking("snapshot", move || {
        let chunk = writer.next_chunk(CHUNK_BYTES);
        (chunk, writer)
    });
    Box::pin(built)
}

/// A file that is being sent.
struct SnapshotStream {
    server: Arc<Server>,
    /// Builds the next chunk while the client reads the previous one. `None` after the digest or an
    /// error.
    next_chunk_task: Option<BoxFuture<'static, Result<BuiltChunk, Status>>>,
    messages: MessageQueue,
}

impl SnapshotStream {
    async fn next(&mut self) -> Option<Result<pb::SnapshotResponse, Status>> {
        loop {
            if let Some(message) = self.messages.pop() {
                return Some(Ok(message));
            }
            let built = self.next_chunk_task.take()?.await;
            if let Err(error) = built.and_then(|built| self.take(built)) {
                return Some(Err(error));
            }
        }
    }

    fn take(&mut self, (chunk, writer): BuiltChunk) -> Result<(), Status> {
        match chunk.map_err(|error| snapshot_failed(&error))? {
            Some(chunk) => {
                self.messages.push(chunk);
                self.next_chunk_task = Some(build_chunk(&self.server, writer));
            }
            None => {
                self.messages.push_digest(&writer.digest());
                tracing::info!("sent database snapshot to client");
            }
        }
        Ok(())
    }
}

/// Splits the file into messages.
struct MessageQueue {
    pending: VecDeque<pb::SnapshotResponse>,
    remaining: u64,
}

impl MessageQueue {
    fn new(total: u64) -> Self {
        Self {
            pending: VecDeque::new(),
            remaining: total,
        }
    }

    fn push(&mut self, mut chunk: Bytes) {
        while !chunk.is_empty() {
            let blob = chunk.split_to(chunk.len().min(MESSAGE_BYTES));
            self.remaining = self.remaining.saturating_sub(blob.len() as u64);
            self.push_blob(blob);
        }
    }

    fn push_digest(&mut self, digest: &[u8]) {
        self.push_blob(Bytes::copy_from_slice(digest));
    }

    fn push_blob(&mut self, blob: Bytes) {
        self.pending.push_back(pb::SnapshotResponse {
            header: None,
            remaining_bytes: self.remaining,
            blob,
            version: CLUSTER_VERSION.to_owned(),
        });
    }

    fn pop(&mut self) -> Option<pb::SnapshotResponse> {
        self.pending.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use catena_runtime::{Runtime, SystemTasks, Task};
    use catena_store::{
        Options, Store,
        backend::{self, Engine},
    };
    use parking_lot::Mutex;

    use super::*;

    /// Keeps the names of blocking tasks.
    #[derive(Default)]
    struct RecordedTasks {
        tasks: SystemTasks,
        blocking: Mutex<Vec<&'static str>>,
    }

    impl Tasks for RecordedTasks {
        fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
            self.tasks.spawn(name, future)
        }

        fn spawn_thread(&self, name: &'static str, future: BoxFuture<'static, ()>) {
            self.tasks.spawn_thread(name, future);
        }

        fn blocking(
            &self,
            name: &'static str,
            work: Box<dyn FnOnce() + Send>,
        ) -> BoxFuture<'static, ()> {
            self.blocking.lock().push(name);
            self.tasks.blocking(name, work)
        }
    }

    #[tokio::test]
    async fn snapshot_is_dropped_on_a_thread_for_blocking_tasks() {
        let disk = Runtime::system().disk;
        let backend = backend::open(Engine::Memory, &disk, Path::new("unused")).unwrap();
        let store = Store::open(backend, Options::default()).unwrap();
        let tasks = Arc::new(RecordedTasks::default());
        drop(VersionedSnapshot::new(
            store.reader().snapshot(),
            tasks.clone(),
        ));
        assert_eq!(*tasks.blocking.lock(), ["close snapshot"]);
    }

    #[test]
    fn remaining_bytes_count_down_to_the_digest() {
        let mut messages = MessageQueue::new(70_000);
        messages.push(Bytes::from(vec![1; 70_000]));
        messages.push_digest(&[2; 32]);
        let mut sizes = Vec::new();
        while let Some(message) = messages.pop() {
            sizes.push((message.blob.len(), message.remaining_bytes));
        }
        assert_eq!(
            sizes,
            [(32_768, 37_232), (32_768, 4464), (4464, 0), (32, 0)]
        );
    }
}
