//! [`Destination`]: a server that receives spans, and the queue before it.

use std::{sync::Arc, time::Duration};

use catena_telemetry::{metrics::prometheus::IntCounter, trace::FinishedSpan};
use tokio::{sync::mpsc, task::JoinSet, time::sleep};

use crate::server::Failure;

/// The most spans in one request. They stay below gRPC's usual limit of 4 MiB.
pub(crate) const BATCH_MAX: usize = 512;

/// The most batches that wait for a destination. With few spans, that is 8 seconds.
const WAITING_MAX: usize = 32;

/// The pauses before a batch is sent again. Together, they outlast the restart of a collector.
const RETRY_PAUSES: [u64; 4] = [500, 1000, 2000, 4000];

/// A server that receives spans.
#[tonic::async_trait]
pub(crate) trait Destination: Send + Sync + 'static {
    /// Returns the number of spans that the server has rejected.
    async fn send(&self, spans: &[FinishedSpan]) -> Result<u64, Failure>;
}

/// The batches that wait for a destination.
pub(crate) struct Queue {
    sender: mpsc::Sender<Arc<[FinishedSpan]>>,
    pub(crate) dropped: IntCounter,
}

impl Queue {
    /// Starts the task that sends. It ends when the queue is dropped and empty.
    pub(crate) fn start(
        name: &'static str,
        destination: Arc<dyn Destination>,
        [sent, dropped]: [IntCounter; 2],
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let (sender, mut receiver) = mpsc::channel::<Arc<[FinishedSpan]>>(WAITING_MAX);
        let queue = Self {
            sender,
            dropped: dropped.clone(),
        };
        tasks.spawn(async move {
            let mut is_failing = false;
            while let Some(spans) = receiver.recv().await {
                let mut result = destination.send(&spans).await;
                for pause in RETRY_PAUSES {
                    if receiver.is_closed() || !result.as_ref().is_err_and(|it| it.is_temporary) {
                        break;
                    }
                    sleep(Duration::from_millis(pause)).await;
                    result = destination.send(&spans).await;
                }
                match &result {
                    Err(Failure { cause, .. }) if !is_failing && !receiver.is_closed() => {
                        tracing::warn!(
                            destination = name,
                            cause,
                            "cannot export spans; they are dropped"
                        );
                    }
                    Ok(_) if is_failing => {
                        tracing::info!(destination = name, "spans are exported again")
                    }
                    _ => {}
                }
                is_failing = result.is_err();
                let count = spans.len() as u64;
                let rejected = result.map_or(count, |rejected| rejected.min(count));
                dropped.inc_by(rejected);
                sent.inc_by(count - rejected);
            }
        });
        queue
    }

    /// Never waits.
    pub(crate) fn push(&self, spans: &Arc<[FinishedSpan]>) {
        if self.sender.try_send(spans.clone()).is_err() {
            self.dropped.inc_by(spans.len() as u64);
        }
    }
}
