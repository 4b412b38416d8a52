//! Executes the operations on both instances and compares the results.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow};
use catena_api::etcd::etcdserverpb::{WatchCreateRequest, WatchResponse};
use framework::Target;

use crate::{
    expected_events::ExpectedEvents,
    generate::STREAMS,
    instance::Instance,
    operation::{Operation, Revisions},
    render::ResponseText,
};

/// Watches are compared after this many operations, and before operations that affect them.
const STEPS_BETWEEN_COMPARISONS: usize = 100;

/// The first difference between the two instances.
pub(crate) struct Difference {
    /// Index of the operation.
    pub(crate) index: usize,
    /// The responses of the reference and of the subject.
    pub(crate) text: String,
    /// All operations up to this one, with absolute revisions.
    pub(crate) steps: Vec<Operation>,
}

/// Executes the operations on two new instances. Returns the first difference, if there is one.
pub(crate) async fn run(
    reference: Target,
    subject: Target,
    operations: &[Operation],
) -> Result<Option<Difference>> {
    let (reference, subject) =
        tokio::try_join!(Instance::start(reference), Instance::start(subject))?;
    let watches = ExpectedEvents::open(&reference.client).await?;
    let mut run = Run {
        reference,
        subject,
        watches,
        revisions: Revisions {
            current: 1,
            compacted: -1,
        },
        last_waited: true,
        uncertain_hashes: BTreeSet::new(),
        zero_hash_recorded: false,
    };

    let mut steps = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        let operation = operation.at(run.revisions);
        steps.push(operation.clone());
        let last = index + 1 == operations.len();
        let mut result = run.step(&operation).await;
        if result.is_ok() && (last || index % STEPS_BETWEEN_COMPARISONS == 0) {
            result = run.compare_watches().await;
        }
        if let Err(difference) = result {
            run.subject.cluster.print_logs();
            let text = format!("{difference:#}");
            return Ok(Some(Difference { index, text, steps }));
        }
    }
    Ok(None)
}

struct Run {
    reference: Instance,
    subject: Instance,
    watches: ExpectedEvents,
    revisions: Revisions,
    /// Whether the client waited for the end of the last compaction.
    last_waited: bool,
    /// Revisions of compactions that may not have ended, because the client waited neither for them
    /// nor for the previous one. A finished compaction records a hash. Whether it was finished in
    /// time, or replaced by the next one, is not deterministic.
    uncertain_hashes: BTreeSet<i64>,
    /// Whether a compaction at revision 0 recorded a hash. For some time, etcd then returns it for
    /// requests for the current hash, which also have revision 0.
    zero_hash_recorded: bool,
}

/// Returns the value if both are equal, else an error that shows both.
fn same<T: PartialEq>(reference: T, subject: T, show: impl Fn(&T) -> String) -> Result<T> {
    if reference == subject {
        return Ok(reference);
    }
    Err(anyhow!(
        "reference: {}\n  subject: {}",
        show(&reference),
        show(&subject)
    ))
}

/// Describes the compared fields of a watch response.
fn watch_answer(response: &WatchResponse) -> String {
    let revision = response.header.map(|header| header.revision);
    let WatchResponse {
        watch_id,
        created,
        canceled,
        compact_revision,
        cancel_reason,
        ..
    } = response;
    format!(
        "watch {watch_id}, created {created}, canceled {canceled} {cancel_reason:?}, compact revision {compact_revision}, at {revision:?}"
    )
}

impl Run {
    async fn step(&mut self, operation: &Operation) -> Result<()> {
        match operation {
            Operation::Watch { stream, request } => self.watch(*stream, request).await,
            Operation::Cancel { stream, watch_id } => self.cancel(*stream, *watch_id).await,
            Operation::Progress { stream } => self.progress(*stream).await,
            // The hash that a compaction records may not exist yet.
            Operation::HashKv { revision } if self.is_hash_uncertain(*revision) => Ok(()),
            Operation::Compact(request) => {
                self.compare_watches().await?;
                if !self.execute(operation).await?.failed() {
                    self.revisions.compacted = request.revision;
                    let waited_before = std::mem::replace(&mut self.last_waited, request.physical);
                    if !(waited_before && self.last_waited) {
                        self.uncertain_hashes.insert(request.revision);
                    }
                    self.zero_hash_recorded |= request.revision == 0;
                }
                Ok(())
            }
            Operation::Range(_)
            | Operation::RangeStream(_)
            | Operation::Put(_)
            | Operation::Delete(_)
            | Operation::Txn(_)
            | Operation::Grant { .. }
            | Operation::Revoke { .. }
            | Operation::KeepAlive { .. }
            | Operation::TimeToLive { .. }
            | Operation::Leases
            | Operation::HashKv { .. } => self.execute(operation).await.map(drop),
        }
    }

    fn is_hash_uncertain(&self, revision: i64) -> bool {
        let hashed = if revision == 0 {
            self.revisions.current
        } else {
            revision
        };
        self.uncertain_hashes.contains(&hashed) || (revision == 0 && self.zero_hash_recorded)
    }

    async fn execute(&mut self, operation: &Operation) -> Result<ResponseText> {
        let (reference, subject) = tokio::join!(
            self.reference.response_to(operation),
            self.subject.response_to(operation)
        );
        let answer = same(reference, subject, |answer| answer.text.clone())?;
        let revision = answer.revision.unwrap_or_default();
        self.revisions.current = self.revisions.current.max(revision);
        Ok(answer)
    }

    async fn watch(&mut self, stream: usize, request: &WatchCreateRequest) -> Result<()> {
        let (start, now) = (request.start_revision, self.revisions.current);
        let stream = Self::stream_for(stream, start > now);
        let (reference, subject) = (
            &mut self.reference.streams[stream],
            &mut self.subject.streams[stream],
        );

        let created = tokio::try_join!(
            reference.create(request.clone()),
            subject.create(request.clone())
        );
        let (reference, subject) = created?;
        same(
            watch_answer(&reference),
            watch_answer(&subject),
            String::clone,
        )?;

        if reference.canceled {
            return Ok(());
        }
        if start != 0 && start < self.revisions.compacted {
            return self
                .check_canceled_by_compaction(stream, reference.watch_id)
                .await;
        }

        self.watches
            .add(stream, reference.watch_id, request.clone(), now);
        self.compare_watches().await?;

        // Until the watch has read the past events, a compaction would cancel it, even if none of
        // them match.
        if start != 0 && start <= now {
            self.progress(stream).await?;
        }
        Ok(())
    }

    /// Watches with a future start revision have their own stream, because a stream with such a
    /// watch does not respond to progress requests.
    fn stream_for(stream: usize, later: bool) -> usize {
        if later {
            STREAMS - 1
        } else {
            stream % (STREAMS - 1)
        }
    }

    /// A watch that starts before the compacted revision is canceled by the server. Its id can be
    /// reused only after the client has canceled it too.
    async fn check_canceled_by_compaction(&mut self, stream: usize, watch_id: i64) -> Result<()> {
        self.canceled(stream, watch_id).await?;
        self.cancel_both(stream, watch_id).await?;
        self.canceled(stream, watch_id).await
    }

    async fn cancel_both(&self, stream: usize, watch_id: i64) -> Result<()> {
        self.reference.streams[stream].cancel(watch_id).await?;
        self.subject.streams[stream].cancel(watch_id).await
    }

    async fn canceled(&mut self, stream: usize, watch_id: i64) -> Result<()> {
        let (reference, subject) = (
            &mut self.reference.streams[stream],
            &mut self.subject.streams[stream],
        );
        let (reference, subject) =
            tokio::try_join!(reference.canceled(watch_id), subject.canceled(watch_id))?;
        same(
            watch_answer(&reference),
            watch_answer(&subject),
            String::clone,
        )
        .map(drop)
    }

    async fn cancel(&mut self, stream: usize, watch_id: i64) -> Result<()> {
        // Receives earlier events first. Otherwise the cancellation could arrive before them on one
        // instance only.
        self.compare_watches().await?;
        self.cancel_both(stream, watch_id).await?;
        if self.watches.open.remove(&(stream, watch_id)).is_none() {
            return Ok(());
        }
        self.canceled(stream, watch_id).await
    }

    async fn progress(&mut self, stream: usize) -> Result<()> {
        self.compare_watches().await?;
        let now = self.revisions.current;
        if !self.watches.answers_progress(stream, now) {
            return Ok(());
        }

        let (reference, subject) = (
            &mut self.reference.streams[stream],
            &mut self.subject.streams[stream],
        );
        let (reference, subject) =
            tokio::try_join!(reference.progress(now), subject.progress(now))?;
        same(
            watch_answer(&reference),
            watch_answer(&subject),
            String::clone,
        )
        .map(drop)
    }

    /// Waits until every watch has received all expected events on both instances, and compares
    /// them.
    async fn compare_watches(&mut self) -> Result<()> {
        self.watches.catch_up(self.revisions.current).await?;
        for watch in self.watches.open.keys().copied().collect::<Vec<_>>() {
            let ((stream, id), due) = (watch, self.watches.expected_count(&watch));
            let (reference, subject) = (
                &mut self.reference.streams[stream],
                &mut self.subject.streams[stream],
            );
            let (reference, subject) =
                tokio::try_join!(reference.events(id, due), subject.events(id, due))?;
            let events = same(reference, subject, |events| {
                format!("stream {stream} watch {id}: {events:?}")
            })?;
            if events.len() != due {
                return Err(anyhow!(
                    "stream {stream} watch {id} received {events:?}, expected {due} events"
                ));
            }
            self.watches.mark_received(&watch);
        }

        self.watches.forget_below(self.revisions.compacted);
        Ok(())
    }
}
