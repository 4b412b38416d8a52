//! Checks a history by the order of its revisions.
//!
//! 1. [`revision_log`](super::revision_log): the events of all witnesses are merged into a log of
//!    changes by revision. It must have no gap, and versions must count up by one.
//! 2. [`revision_floor`]: the highest revision that any client knew at a time is a lower bound for
//!    every later linearizable operation.
//! 3. [`attribution`]: each acknowledged write made the revision of its response. This revision is
//!    above the floor at the call, no other operation made it, and it contains exactly the effect
//!    of the operation on the previous state. If it is not in the log, the write is lost. A write
//!    with an unknown outcome made the revision that contains its token, or none, but never two.
//! 4. [`unattributed`]: every other revision is the end of an expired lease, or the effect of an
//!    operation without a token whose outcome is unknown. Anything else is a violation.
//! 5. [`reads`]: a read shows the state at the revision of its response, which is not below the
//!    floor. A serializable read may be below the floor, but not below what the same process
//!    returned before. Errors about compacted and future revisions must be true.
//! 6. [`watches`]: each watch received the changes of the log that it requested, in order and once.
//! 7. [`latency`]: once a member has returned a revision to a client, it promptly sends the events
//!    of that revision to all its watches.
//! 8. [`leases`]: no lease ends early, late or twice.
//! 9. [`final_state`]: all members end with the state of the log.
//!
//! "Above the floor" in 3 and "not below" in 5 together are exactly the real-time order of
//! linearizability. Every step sorts and replays, so a check takes O(n log n).
//!
//! These [`Meta::settings`](crate::history::Meta::settings) are read: `lease_late_ms` (bound for
//! L2), `watch_late_ms` (bound for W8) and `auto_compaction` (members compact automatically).

mod attribution;
mod compactions;
mod context;
mod final_state;
mod latency;
mod leases;
mod reads;
mod revision_floor;
mod unattributed;
mod watches;

use super::{Guarantee, Verdict, Violation};
use crate::history::History;
use context::Context;

/// Checks a history by the order of its revisions. The documentation of this module explains it.
pub fn by_revision(history: &History) -> Verdict {
    let mut verdict = Verdict {
        defects: history.defects(),
        ..Verdict::default()
    };
    if !verdict.defects.is_empty() {
        return verdict;
    }

    let mut context = Context::new(history);
    if context.defects.is_empty() {
        attribution::acknowledged_writes(&mut context);
        attribution::unknown_writes(&mut context);
        unattributed::attribute(&mut context);
        reads::check(&mut context);
        verdict.events = watches::check(&mut context);
        verdict.delays_ns = latency::check(&mut context);
        leases::check(&mut context);
        final_state::check(&mut context);
    }

    verdict.ops = history.operations().count();
    verdict.revisions = context.log.entries(0, context.log.last()).count();
    verdict.violations = context.violations;
    verdict.defects = context.defects;
    verdict.finish(history)
}
