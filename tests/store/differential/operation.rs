//! An operation, with revisions relative to the state of the store.

use catena_api::etcd::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest, WatchCreateRequest, compare::TargetUnion, request_op::Request,
};

/// One operation.
#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Range(RangeRequest),
    RangeStream(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Grant {
        ttl: i64,
        id: i64,
    },
    Revoke {
        id: i64,
    },
    KeepAlive {
        id: i64,
    },
    TimeToLive {
        id: i64,
    },
    Leases,
    HashKv {
        revision: i64,
    },
    Watch {
        stream: usize,
        request: WatchCreateRequest,
    },
    Cancel {
        stream: usize,
        watch_id: i64,
    },
    Progress {
        stream: usize,
    },
}

/// The revisions of the store before an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Revisions {
    pub(crate) current: i64,
    pub(crate) compacted: i64,
}

/// The current revision plus an offset is encoded as this value plus the offset. It is much larger
/// than any revision in a run.
const CURRENT: i64 = 1 << 40;
/// The same for the compacted revision.
const COMPACTED: i64 = 1 << 41;
/// Offsets are smaller than this.
const OFFSET_MAX: i64 = 1 << 20;

/// Encodes a revision relative to the current one.
pub(crate) fn near_current(offset: i64) -> i64 {
    CURRENT + offset
}

/// Encodes a revision relative to the compacted one.
pub(crate) fn near_compacted(offset: i64) -> i64 {
    COMPACTED + offset
}

impl Revisions {
    fn resolve(self, revision: &mut i64) {
        for (base, revision_now) in [(CURRENT, self.current), (COMPACTED, self.compacted)] {
            if (base - OFFSET_MAX..base + OFFSET_MAX).contains(revision) {
                *revision = *revision - base + revision_now;
            }
        }
    }
}

impl Operation {
    /// Replaces relative revisions by absolute ones.
    pub(crate) fn at(&self, revisions: Revisions) -> Self {
        let mut operation = self.clone();
        match &mut operation {
            Operation::Range(request) | Operation::RangeStream(request) => {
                range(request, revisions)
            }
            Operation::Txn(request) => txn(request, revisions),
            Operation::Compact(request) => revisions.resolve(&mut request.revision),
            Operation::HashKv { revision } => revisions.resolve(revision),
            Operation::Watch { request, .. } => revisions.resolve(&mut request.start_revision),
            Operation::Put(_)
            | Operation::Delete(_)
            | Operation::Grant { .. }
            | Operation::Revoke { .. }
            | Operation::KeepAlive { .. }
            | Operation::TimeToLive { .. }
            | Operation::Leases
            | Operation::Cancel { .. }
            | Operation::Progress { .. } => {}
        }
        operation
    }
}

fn range(request: &mut RangeRequest, revisions: Revisions) {
    for revision in [
        &mut request.revision,
        &mut request.min_mod_revision,
        &mut request.max_mod_revision,
        &mut request.min_create_revision,
        &mut request.max_create_revision,
    ] {
        revisions.resolve(revision);
    }
}

fn txn(request: &mut TxnRequest, revisions: Revisions) {
    for compare in &mut request.compare {
        operand(compare, revisions);
    }
    for op in request.success.iter_mut().chain(&mut request.failure) {
        nested(op, revisions);
    }
}

fn operand(compare: &mut Compare, revisions: Revisions) {
    match &mut compare.target_union {
        Some(TargetUnion::CreateRevision(revision) | TargetUnion::ModRevision(revision)) => {
            revisions.resolve(revision);
        }
        Some(TargetUnion::Version(_) | TargetUnion::Value(_) | TargetUnion::Lease(_)) | None => {}
    }
}

fn nested(op: &mut RequestOp, revisions: Revisions) {
    match &mut op.request {
        Some(Request::RequestRange(request)) => range(request, revisions),
        Some(Request::RequestTxn(request)) => txn(request, revisions),
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) | None => {}
    }
}
