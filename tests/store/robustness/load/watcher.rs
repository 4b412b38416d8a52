//! Watchers: a witness of all keys for each member, and others that watch a part and reconnect at
//! random.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::Duration,
};

use anyhow::Result;
use catena_api::{Event, etcd::etcdserverpb as pb};
use checker::history::{Change, ChangeKind, Pair, Scope, Watch, WatchArgs, WatchEvent};
use framework::WatchStream;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};

use super::{client::LoadContext, endpoints::Endpoint};

/// Pause before a watcher reconnects.
const REST: Duration = Duration::from_millis(100);
/// Time without a response after which a watcher requests progress, at the end of a run.
const QUIET: Duration = Duration::from_millis(250);
/// Maximum time after which a watcher that is not a witness reconnects.
const STAYS_MS_MAX: u64 = 6000;

/// What a watcher watches. One that is not a witness uses a random request every other time.
#[derive(Clone, Debug)]
pub(crate) struct WatcherOptions {
    /// The request. That of a witness covers all keys.
    pub(crate) args: WatchArgs,
    /// The member that a witness watches. Other watchers use a random one.
    pub(crate) witness_of: Option<Arc<Endpoint>>,
    /// The seed of random choices.
    pub(crate) seed: u64,
}

/// The progress of a watcher.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    seen: Arc<AtomicI64>,
    /// The last revision that it must receive; 0 as long as that is not known.
    until: Arc<AtomicI64>,
    ended: Arc<AtomicBool>,
}

impl Progress {
    /// The revision up to which all events have been received.
    pub(crate) fn seen(&self) -> i64 {
        self.seen.load(Ordering::Acquire)
    }

    /// Tells the watcher to stop once it has received all events up to `revision`.
    pub(crate) fn end_at(&self, revision: i64) {
        self.until.store(revision, Ordering::Release);
    }

    /// Whether the watcher has stopped.
    pub(crate) fn is_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    fn until(&self) -> Option<i64> {
        let until = self.until.load(Ordering::Acquire);
        (until != 0).then_some(until)
    }

    fn is_ending(&self) -> bool {
        self.until().is_some()
    }

    fn saw(&self, revision: i64) {
        self.seen.fetch_max(revision, Ordering::AcqRel);
    }

    fn is_complete(&self) -> bool {
        self.until().is_some_and(|until| self.seen() >= until)
    }
}

/// Watches until it has received everything up to the last revision.
pub(crate) async fn watcher(context: LoadContext, options: WatcherOptions, progress: Progress) {
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut next = options.args.start_revision;
    while !progress.is_complete() {
        let endpoint = match &options.witness_of {
            Some(endpoint) if endpoint.is_gone() => break,
            Some(endpoint) => endpoint.clone(),
            None => context.endpoints.by_index(random.random_range(0..60)),
        };

        let mut args = WatchArgs {
            start_revision: next,
            ..options.args.clone()
        };
        let resumes =
            options.witness_of.is_some() || progress.is_ending() || random.random_bool(0.5);
        if !resumes {
            args = context.workload.lock().watch();
        }

        let session = WatchSession {
            resumes,
            witness: options.witness_of.is_some(),
            ..WatchSession::new(&context, &endpoint, &progress)
        };

        let stays = match options.witness_of {
            Some(_) => Duration::MAX,
            None => Duration::from_millis(random.random_range(1..STAYS_MS_MAX)),
        };
        let resume_at = session.stay(args, stays).await;
        if resumes {
            next = resume_at;
        }
        sleep(REST).await;
    }
    progress.ended.store(true, Ordering::Release);
}

/// A watch on a stream of its own.
struct WatchSession<'a> {
    context: &'a LoadContext,
    endpoint: &'a Endpoint,
    progress: &'a Progress,
    /// Whether it continues an earlier watch.
    resumes: bool,
    witness: bool,
    stream: u64,
    watch: u64,
    next: i64,
}

impl<'a> WatchSession<'a> {
    fn new(context: &'a LoadContext, endpoint: &'a Endpoint, progress: &'a Progress) -> Self {
        Self {
            context,
            endpoint,
            progress,
            resumes: true,
            witness: false,
            stream: context.recorder.new_client(),
            watch: context.recorder.new_watch(),
            next: 0,
        }
    }

    fn record(&self, event: WatchEvent) {
        self.context.recorder.watch(Watch {
            client: self.stream,
            watch: self.watch,
            endpoint: self.endpoint.endpoint.clone(),
            ns: self.context.endpoints.now_ns(),
            event,
        });
    }

    /// Watches until the stream ends, the time is over or all events have arrived. Returns the
    /// revision at which to resume.
    async fn stay(mut self, args: WatchArgs, stays: Duration) -> i64 {
        self.next = args.start_revision;
        let request = pb::WatchCreateRequest::from(&args);
        self.record(WatchEvent::Create { args });
        let until = Instant::now().checked_add(stays);
        let error = match self.follow(request, until).await {
            Ok(()) => String::new(),
            Err(error) => format!("{error:#}"),
        };
        self.record(WatchEvent::Closed { error });
        self.next
    }

    async fn follow(
        &mut self,
        request: pb::WatchCreateRequest,
        until: Option<Instant>,
    ) -> Result<()> {
        use pb::watch_request::RequestUnion;

        let mut stream = WatchStream::open(&self.endpoint.client);
        stream.send(RequestUnion::CreateRequest(request)).await?;
        let mut created = false;
        loop {
            let is_over = until.is_some_and(|until| Instant::now() >= until);
            let ending = self.progress.is_ending();
            // At the end, a watch that is resumed stays until the last event or progress
            // notification. Others may start at a later revision, and leave.
            let leaves = if ending { !self.resumes } else { is_over };
            if leaves || self.progress.is_complete() {
                return Ok(());
            }

            let Ok(response) = timeout(QUIET, stream.next_or_end()).await else {
                if created && ending {
                    stream.progress().await?;
                }
                if self.endpoint.is_gone() {
                    return Ok(());
                }
                continue;
            };
            let Some(response) = response? else {
                anyhow::bail!("the watch stream ended");
            };

            let mut response = response?;
            created |= response.created;
            if let Some(until) = self.progress.until()
                && is_beyond(&mut response, until)
            {
                // Everything before has been sent already.
                self.saw(until);
                continue;
            }
            if self.take(&response) {
                return Ok(());
            }
        }
    }

    /// Records a response. Returns whether the watch has ended.
    fn take(&mut self, response: &pb::WatchResponse) -> bool {
        let header = response.header.unwrap_or_default();
        if response.canceled {
            self.record(WatchEvent::Canceled {
                compact_revision: response.compact_revision,
                reason: response.cancel_reason.clone(),
            });
            // Compacted revisions are lost for this watch, so it resumes after them.
            self.next = self.next.max(response.compact_revision);
            return true;
        }

        if response.created {
            self.record(WatchEvent::Created {
                revision: header.revision,
                member: header.member_id,
            });
            if self.next == 0 {
                self.next = header.revision + 1;
            }
            return false;
        }

        if response.events.is_empty() {
            let scope = if response.watch_id == -1 {
                Scope::Stream
            } else {
                Scope::Watch
            };
            let revision = header.revision;
            self.record(WatchEvent::Progress { revision, scope });
            self.saw(revision);
            return false;
        }

        self.record(WatchEvent::Batch {
            revision: header.revision,
            fragment: response.fragment,
            events: response.events.iter().map(change).collect(),
        });

        let last = response.events.last().and_then(Event::kv);
        if let Some(kv) = last.filter(|_| !response.fragment) {
            self.saw(kv.view().mod_revision);
        }
        false
    }

    fn saw(&mut self, revision: i64) {
        self.next = self.next.max(revision + 1);
        if self.resumes {
            self.progress.saw(revision);
        }
        if self.witness {
            self.context.endpoints.witness(revision);
        }
    }
}

/// Removes events after `until`, where the history ends: a lease can still expire. Returns whether
/// nothing is left of the response.
fn is_beyond(response: &mut pb::WatchResponse, until: i64) -> bool {
    if response.created || response.canceled {
        return false;
    }
    let header = response.header.unwrap_or_default();
    let is_progress = response.events.is_empty();
    let revision = |event: &Event| event.kv().map_or(0, |kv| kv.view().mod_revision);
    response.events.retain(|event| revision(event) <= until);
    match is_progress {
        true => header.revision > until,
        false => response.events.is_empty(),
    }
}

fn change(event: &Event) -> Change {
    let kind = match event.kind() {
        catena_api::EventType::Put => ChangeKind::Put,
        catena_api::EventType::Delete => ChangeKind::Delete,
    };
    Change {
        kind,
        kv: event.kv().map(|kv| Pair::from(&kv)).unwrap_or_default(),
        prev: event.prev_kv().map(|kv| Pair::from(&kv)),
    }
}
