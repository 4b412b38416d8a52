//! Internal: Raft consensus, which replicates commands to the state machines of all members of a cluster.
//!
//! Each member has a log of commands and applies it, entry by entry, to its own state machine. Raft
//! makes the logs equal, so the state machines are equal too. This crate connects
//! [openraft](https://docs.rs/openraft), which implements the protocol, to the log
//! ([`catena_wal`]), the state machine ([`catena_store`]) and the peer network. No other crate in
//! `crates/` depends on openraft.
//!
//! # The protocol
//!
//! - **Terms and leaders.** Time is divided into terms. In each term at most one member is the
//!   *leader*; the others are *followers*. Only the leader appends commands to the log, and sends
//!   them to the followers.
//! - **Elections.** A follower that hears no leader for an election timeout becomes a *candidate*:
//!   it starts a new term and asks the others for their votes. Each member has one vote in a term
//!   and refuses candidates whose log is less up to date than its own. With the votes of a
//!   majority, a *quorum*, the candidate is the leader.
//! - **Pre-vote.** Before it starts a new term, a follower asks whether it would get the votes. So
//!   a member that returns from a partition does not depose a working leader.
//! - **Takeover.** If a quorum finds the leader's port closed, the election begins at once. The
//!   module `leadership::takeover` explains this.
//! - **Commit.** An entry of the leader's own term is *committed* once a quorum has it on disk. All
//!   earlier entries are committed with it. Every later leader then has them too, since its votes
//!   come from a quorum as well, and two quorums share a member. Members apply committed entries
//!   only.
//! - **ReadIndex.** A linearizable read needs no log entry. The leader takes its commit index, a
//!   quorum confirms that it still leads, and the member that reads waits until it has applied that
//!   index. The module `read_index` explains this further.
//! - **Snapshots.** Old entries are purged. A follower that still needs them receives a snapshot of
//!   the state machine instead.
//! - **Membership changes.** The configuration, the set of voters, is itself a log entry. Here
//!   voters change one at a time, so that old and new quorums share a member. *Joint consensus*,
//!   with which Raft can replace several voters at once, can be read from a log but is not used.
//!   *Learners* receive the log and do not vote. New members begin as learners.
//! - **Leadership transfer.** A leader that is about to stop asks a follower with a complete log to
//!   start an election at once, so that the cluster need not wait for an election timeout.
//! - **Rollbacks.** Raft assumes that no disk forgets. The module `history` detects members that
//!   return with an earlier state of their disk.
//!
//! # Example: a write
//!
//! Members A, B and C; A leads term 2. A client sends `put x=1` to follower B.
//!
//! ```text
//!  client ──put x=1──► B ──batch (b,7)──► A    append as entry 41 of term 2, sync
//!                                         A ──entry 41──► B, C    append, sync
//!                                         A ◄──matched 41── B     on disk of A and B: committed, whatever C does
//!                                         A    apply entry 41
//!                                         A ──commit index 41──► B, C
//!  client ◄──revision 9── B    apply entry 41
//! ```
//!
//! B puts the command into a batch with all others that wait, and remembers the batch by its id
//! `(b,7)`. When B applies entry 41 it finds its own id there and answers the client. So the
//! outcome never crosses the network, B answers even if A fails after the commit, and the client
//! can read its write on B at once. If A fails before, B waits until it has applied the first entry
//! of the next leader. If entry 41 has not survived, B then sends the batch to that leader.
//!
//! # Example: a linearizable read
//!
//! Then a client reads `x` on C, which has applied entries up to 40.
//!
//! ```text
//!  client ──get x──► C ──read index? my vote: A, term 2──► A    A and C are a quorum and agree on the leader
//!                    C ◄──────────── 41 ────────────────── A    commit index
//!                    C    wait until entry 41 is applied
//!  client ◄──x=1──── C    read the local state
//! ```
//!
//! C may be behind or cut off, and A may have been deposed without knowing it. But if another
//! leader had been elected in term 3, a quorum would have voted for it. That quorum would include A
//! or C, which would then not confirm term 2.
//!
//! # Modules
//!
//! ```text
//!  Node::propose ─────────────► proposals (batches) ─┬─► consensus ─► storage (log) ──► catena_wal     one sync for each batch
//!  Node::ensure_linearizable ─► read_index (rounds) ─┤     │   ▲
//!  Node::add_member ──────────► members (plans) ─────┘     │   └─── consensus::rpc_handler ◄─── transport ◄─── peers
//!                                                          ├─► replication ─► transport ─► peers
//!                                                          └─► storage (state machine) ─► catena_store ─► engine, in the background
//! ```
//!
//! - [`Node`] is the consensus part of a running member, [`Config`] its settings.
//! - [`identity`], [`restore`], [`wal_dir`] and [`log_contents`] read and create data directories.
//! - [`transport`] carries messages between members over gRPC. Any other
//!   [`catena_runtime::Network`] works too.
//! - The code that implements the trait `consensus::Consensus` is generic over
//!   [`types::TypeConfig`], so that a simulation can run openraft on virtual time. The code that
//!   calls the trait has no type parameter.
//!
//! Not part of this crate: leases and watches, which `server` implements on [`Node::leadership`]
//! and the store's reader; validation of requests; error texts for clients; accepting TLS.

mod batch_delay;
mod consensus;
mod data_dir;
mod error;
mod health;
mod history;
mod leadership;
mod log_retention;
mod members;
mod node;
mod proposals;
mod read_index;
mod replication;
mod runtime;
mod storage;
pub mod transport;
pub mod types;
mod wire;

pub use data_dir::{founding, identity, restore, wal_dir};
pub use error::{
    CallError, LinearizableReadError, MemberError, MoveError, ProposeError, Remedy, StartError,
    StopCause,
};
pub use health::{Health, Rollback};
pub use history::Introducer;
pub use members::{
    id,
    level::{ClusterLevel, Holdout, LEVEL, LevelError},
    replacement::{Place, PlaceError, PlaceRequest},
};
pub use node::{
    AppliedEntry, CUSTOM_METHOD_MIN, Config, ExpectedMember, Handler, LEADER_LEASE_MAX, Leadership,
    Node, Observer, PeerStatus, Role, Status, VoteRecord,
};
pub use read_index::ThreadReadQueue;
pub use storage::log_contents;
#[doc(hidden)]
pub use wire::fuzzing;
