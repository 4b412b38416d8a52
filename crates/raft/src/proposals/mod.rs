//! Proposals: commands on their way into the replicated log.
//!
//! A proposal waits in a queue ([`ProposalQueue`]) that one task owns, the batcher. While a leader
//! is known and fewer than two batches are in flight, the batcher puts all waiting proposals into
//! one batch. The leader appends the batch to its log; any other member sends it to the leader,
//! which does not forward it again. While batches are in flight, further proposals collect for the
//! next one. So under load, batches become larger and not more frequent. In a cluster of several
//! members, a small batch also waits until the batch in flight is answered, and then up to 1 ms for
//! the next requests of the answered clients (see [`crate::batch_delay`]).
//!
//! The outcome of a proposal is taken from the local state machine and never sent over the network.
//! Each batch has an id ([`batch::BatchId`]). When the member that proposed the batch applies it,
//! it answers the waiting clients ([`PendingBatches`]).
//!
//! ```text
//!  waiting ───► in flight ───── applied ─────► answered
//!   ▲ ▲             │                              ▲
//!   │ └─ not ───────┤                              │ applied later
//!   │    appended   └─ outcome unknown ─► in doubt ┴─► deadline: "may still take effect"
//!   └─────────── a later term is applied ────┘
//! ```
//!
//! A batch that was certainly not appended returns to the queue and is sent again. A batch of
//! unknown outcome is in doubt, and waits: if it were sent again, it could be applied twice.
//!
//! # The fence
//!
//! Each batch names the term of its leader, the *fence*, and is appended in no other term. The terms
//! in a log never fall. So if the proposer applies an entry of a later term and has not met its batch,
//! the batch can never be applied, and is sent again. Every new leader commits such an entry at once.
//!
//! There is one exception: a snapshot may have replaced the entry with the batch. The client then gets
//! an error instead.
//!
//! [`propose_as_leader`] takes the fence from its caller. It bypasses the queue, and never resends.

mod admission;
pub(crate) mod batch;
mod batcher;
mod delivery;
mod leader;
mod pending;
mod queue;
mod timeout_error;

pub(crate) use batcher::run;
pub(crate) use leader::{forwarded, may_be_proposed, propose_as_leader};
pub(crate) use pending::PendingBatches;
pub(crate) use queue::{ProposalQueue, ProposalReceiver};
