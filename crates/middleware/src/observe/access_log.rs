//! [`AccessLog`]: a line for each request to a gateway.
//!
//! Requests append their lines to a buffer, which a task writes. So no request waits for a slow disk or
//! a full pipe. The file is opened for each batch, so logrotate can rename it without sending a signal.

use std::{
    cell::RefCell,
    fs::OpenOptions,
    io::{self, Write},
    mem,
    net::SocketAddr,
    os::unix::fs::OpenOptionsExt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use catena_util::task::spawn_blocking;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};

use super::{AccessFormat, Outcome, access_line::AccessLine};
use crate::RequestContext;

/// The time in which lines are collected. A process that is killed loses them.
const BATCH_TIME: Duration = Duration::from_millis(50);

/// While this much is unwritten, further lines are dropped.
const BUFFER_BYTES_MAX: usize = 16 << 20;

/// The log has addresses and names of users, so other accounts may not read it.
const FILE_MODE: u32 = 0o640;

/// An access log. Clones share it.
#[derive(Clone)]
pub struct AccessLog(Arc<Shared>);

struct Shared {
    /// A path, `stdout` or `stderr`.
    output: String,
    format: AccessFormat,
    buffer: Mutex<Vec<u8>>,
    /// The lines that are being written. Its lock keeps the batches in order.
    batch: Mutex<Vec<u8>>,
    has_lines: Notify,
    dropped: AtomicU64,
}

impl AccessLog {
    /// Fails if `output`, which is a path, `stdout` or `stderr`, cannot be written.
    pub fn open(output: &str, format: AccessFormat) -> io::Result<Self> {
        append(output, b"")?;
        Ok(Self(Arc::new(Shared {
            output: output.to_owned(),
            format,
            buffer: Mutex::default(),
            batch: Mutex::default(),
            has_lines: Notify::new(),
            dropped: AtomicU64::new(0),
        })))
    }

    /// The number of lines that could not be written.
    pub fn dropped(&self) -> u64 {
        self.0.dropped.load(Relaxed)
    }

    pub(super) fn write(
        &self,
        context: &RequestContext,
        outcome: &Outcome,
        peer: Option<SocketAddr>,
    ) {
        thread_local! {
            static TEXT: RefCell<Vec<u8>> = RefCell::default();
        }

        let Some(request) = context.gateway() else {
            return;
        };

        let line = AccessLine {
            context,
            request,
            outcome,
            peer,
        };

        TEXT.with_borrow_mut(|text| {
            text.clear();
            line.write(self.0.format, text)
                .expect("writing to memory does not fail");
            let mut buffer = self.0.buffer.lock();
            if buffer.is_empty() {
                self.0.has_lines.notify_one();
            }
            if buffer.len() < BUFFER_BYTES_MAX {
                buffer.extend_from_slice(text);
            } else {
                self.0.dropped.fetch_add(1, Relaxed);
            }
        });
    }

    /// Writes the lines until the future is dropped. Call [`flush`](Self::flush) after the last request.
    pub async fn run(self) {
        let mut was_failing = false;
        loop {
            self.0.has_lines.notified().await;
            sleep(BATCH_TIME).await;

            let dropped = self.dropped();
            let error = self.flush().await.err();
            let is_failing = self.dropped() > dropped;
            if is_failing && !was_failing {
                let error = error.map_or("the output is too slow".to_owned(), |error| {
                    error.to_string()
                });
                tracing::error!(
                    error,
                    output = self.0.output,
                    "dropping lines of the access log"
                );
            }
            was_failing = is_failing;
        }
    }

    /// Writes the waiting lines.
    pub async fn flush(&self) -> io::Result<()> {
        let shared = self.0.clone();
        let write = move || {
            let batch = &mut *shared.batch.lock();
            batch.clear();
            mem::swap(batch, &mut shared.buffer.lock());
            append(&shared.output, batch).inspect_err(|_| {
                let lines = batch.iter().filter(|byte| **byte == b'\n').count();
                shared.dropped.fetch_add(lines as u64, Relaxed);
            })
        };
        spawn_blocking(write).await?
    }
}

fn append(output: &str, lines: &[u8]) -> io::Result<()> {
    match output {
        // Under systemd, these are sockets, which cannot be opened by their paths.
        "stdout" | "/dev/stdout" | "-" => io::stdout().write_all(lines),
        "stderr" | "/dev/stderr" => io::stderr().write_all(lines),
        path => {
            let file = OpenOptions::new()
                .append(true)
                .create(true)
                .mode(FILE_MODE)
                .open(path);
            file?.write_all(lines)
        }
    }
}
