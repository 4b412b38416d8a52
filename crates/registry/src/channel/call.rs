//! [`Call`]: a request that can be sent several times, and the instances that it has tried.

use std::sync::Arc;

use bytes::Bytes;
use catena_http_client::{ReplayableBody, RequestBody};
use http::{Request, request::Parts};
use hyper::body::Body as _;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::time::Instant;
use tonic::body::Body;

use super::{
    CallOptions, Error, UsedInstances,
    shared_balancer::{self, CallGuard, PickedInstance, SharedBalancer},
};
use crate::balance::{Context, InstanceKey, NoInstance, Selection, Split};

/// The most attempts in a row that no instance processes, and so the most dead instances that a call
/// can skip before they have been ejected.
const SKIPS_MAX: usize = 8;

/// A request that can be sent several times. Each attempt prefers an instance that the call has not
/// used yet.
#[derive(Debug)]
pub struct Call {
    head: Parts,
    /// `None` if the body is empty.
    body: Option<ReplayableBody<Body>>,
    pub(super) deadline: Option<Instant>,
    hash: Option<u64>,
    selection: Selection,
    split: Option<Split>,
    /// If the caller repeats calls itself: the instances that it has used for this call before.
    used_by_caller: Option<UsedInstances>,
    history: Mutex<History>,
    /// Whether the service may not exist at all. A call without an instance then counts in no objective.
    #[doc(hidden)]
    pub is_optional: bool,
}

/// The earlier attempts of a call.
#[derive(Debug, Default)]
struct History {
    /// The instances of all attempts. They are used again if no other instance is left, because a
    /// closed connection or a refused stream does not mean that an instance is unhealthy.
    used: SmallVec<[InstanceKey; 2]>,
    /// Instances to which no connection could be made. They are not used again.
    not_connected: Vec<InstanceKey>,
    /// The number of attempts in a row that no instance has processed.
    skips: usize,
    /// Determines the order of the groups of a split. It stays the same while instances are skipped.
    group_key: u64,
    last_error: Option<Arc<Error>>,
}

impl Call {
    /// Ends the call after this time at the latest.
    pub fn limit(&mut self, time: std::time::Duration) {
        let deadlines = self.deadline.into_iter();
        self.deadline = deadlines.chain(Instant::now().checked_add(time)).min();
    }

    /// Creates a call. Only the path and the query of the request's URI are used. `deadline` replaces
    /// the limit in `options`.
    pub fn new(request: Request<Body>, options: CallOptions, deadline: Option<Instant>) -> Self {
        let (mut head, body) = request.into_parts();
        let used_by_caller: Option<UsedInstances> = head.extensions.remove();
        let used = used_by_caller.as_ref().map(UsedInstances::keys);
        Self {
            body: (!body.is_end_stream()).then(|| ReplayableBody::new(body)),
            deadline,
            hash: options.hash,
            selection: Selection::from(options.selector),
            split: head.extensions.remove(),
            used_by_caller,
            is_optional: false,
            history: Mutex::new(History {
                used: used.unwrap_or_default().into(),
                ..History::default()
            }),
            head,
        }
    }

    /// The head of the request.
    pub fn head(&self) -> &Parts {
        &self.head
    }

    /// Moves the deadline, if `deadline` is earlier.
    pub fn limit_to(&mut self, deadline: Instant) {
        self.deadline = Some(self.deadline.map_or(deadline, |own| own.min(deadline)));
    }

    /// Before the first attempt: the whole body, if it has arrived and can be sent several times.
    pub fn read_body(&mut self) -> Option<Bytes> {
        let body = self.body.as_ref();
        body.map_or(Some(Bytes::new()), ReplayableBody::read_available)
    }

    /// Whether the whole body is in memory, so that attempts can run at the same time.
    pub fn is_buffered(&self) -> bool {
        self.body.as_ref().is_none_or(ReplayableBody::is_complete)
    }

    /// Whether the call has no deadline, or a distant one. On the wire, a gRPC stream that waits for
    /// its first message looks like any other call, so this is the only sign of it.
    pub fn may_be_stream(&self) -> bool {
        const ORDINARY_TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(30);
        self.deadline
            .is_none_or(|deadline| deadline > Instant::now() + ORDINARY_TIMEOUT_MAX)
    }

    /// Whether reading the body from the caller has failed, which says nothing about the service.
    pub fn has_body_failed(&self) -> bool {
        self.body.as_ref().is_some_and(ReplayableBody::has_failed)
    }

    /// Whether the body can be sent again.
    pub fn can_repeat(&self) -> bool {
        self.body.as_ref().is_none_or(ReplayableBody::can_replay)
    }

    /// Whether an attempt that ended with `error` is followed at once by one at another instance,
    /// because the instance has certainly not processed the request.
    pub fn skips(&self, error: &Error) -> bool {
        is_unprocessed(error) && self.history.lock().skips < SKIPS_MAX && self.can_repeat()
    }

    /// The body for the next attempt. `None` if it cannot be sent again.
    pub(super) fn next_body(&self) -> Option<RequestBody> {
        match &self.body {
            Some(body) => body.next_body(),
            None => Some(RequestBody::default()),
        }
    }

    /// The number of attempts so far.
    pub fn attempts(&self) -> usize {
        self.history.lock().used.len()
    }

    pub(super) fn is_first_attempt(&self) -> bool {
        self.history.lock().used.is_empty()
    }

    /// Picks the instance for the next attempt.
    pub(super) fn pick(
        &self,
        balancer: &Arc<SharedBalancer>,
    ) -> Result<(PickedInstance, CallGuard), Error> {
        let history = &mut *self.history.lock();
        let picked = match &self.split {
            None => self.pick_among(balancer, &[&self.selection], history),
            Some(split) => self.pick_from_split(balancer, split, history),
        };
        let (picked, guard) = picked.map_err(|why| {
            shared_balancer::no_instance(balancer, why, history.last_error.take())
        })?;
        history.used.push(picked.key);
        if let Some(used) = &self.used_by_caller {
            used.add(picked.key);
        }
        Ok((picked, guard))
    }

    fn pick_from_split(
        &self,
        balancer: &Arc<SharedBalancer>,
        split: &Split,
        history: &mut History,
    ) -> Result<(PickedInstance, CallGuard), NoInstance> {
        if history.skips == 0 {
            history.group_key = self.hash.unwrap_or_else(rand::random);
        }

        let mut groups = split.weighted(history.group_key);
        // These groups take the call if no instance of the others can be reached.
        let mut standby = split.standby();
        // The first group is tried last, so that its dead instances do not use up all attempts.
        if history.skips >= SKIPS_MAX / 2 {
            if groups.len() < 2 {
                groups.append(&mut standby);
            }
            if !groups.is_empty() {
                groups.rotate_left(1);
            }
        }

        match self.pick_among(balancer, &groups, history) {
            Err(_none) if !standby.is_empty() => {
                groups.append(&mut standby);
                self.pick_among(balancer, &groups, history)
            }
            picked => picked,
        }
    }

    fn pick_among(
        &self,
        balancer: &Arc<SharedBalancer>,
        groups: &[&Selection],
        history: &History,
    ) -> Result<(PickedInstance, CallGuard), NoInstance> {
        let pick = |tried, allow_ejected| {
            let context = Context {
                hash: self.hash,
                tried,
                ..Context::default()
            };
            balancer.pick(groups, &context.allow_ejected(allow_ejected))
        };

        let mut picked = pick(&history.used[..], false);
        if picked.is_err() && !history.used.is_empty() {
            picked = pick(&history.not_connected, false);
        }

        // None of the instances in service could be reached: try the ejected ones.
        if picked.is_err() && !history.not_connected.is_empty() {
            picked = pick(&history.not_connected, true);
        }
        picked
    }

    /// Records the result of an attempt at an instance.
    pub(super) fn record(&self, instance: InstanceKey, error: Option<&Error>) {
        let history = &mut *self.history.lock();
        history.skips = match error.is_some_and(is_unprocessed) {
            true => history.skips + 1,
            false => 0,
        };
        if let Some(Error::Unreachable { .. }) = error {
            history.not_connected.push(instance);
        }
        history.last_error = error.cloned().map(Arc::new);
    }
}

fn is_unprocessed(error: &Error) -> bool {
    matches!(error, Error::Unreachable { .. } | Error::Refused { .. })
}
