//! `--auto-heal`: a member whose data is lost or damaged replaces itself.
//!
//! ```text
//! start ─┬─ usable data ──────────────────────────────────────────────────────────────► run ─┐
//!   ▲    └─ none ─► wait ─┬─ all founders are empty, and none has a marker ─► first id ──┤    │
//!   │                     └─ the leader grants a place ─► old files aside ──► new id ────┘    │
//!   └──────────────── damage, the alarm CORRUPT, or an id that was replaced ◄─────────────────┘
//! ```
//!
//! The process starts again for healing, because services in it hold handles of the old member. No file
//! moves before the leader has granted a place: damaged files may be the last copy of the data.
//! [`catena_raft::founding`] and [`catena_raft::PlaceRequest`] describe the two protocols.
//!
//! | question | decided in | carried out in |
//! |---|---|---|
//! | Is the data usable, and may the member heal again? | `diagnosis.rs` | `directory.rs`, `healer.rs` |
//! | Does the member found a cluster, wait, or give up? | `admission.rs` | `wait.rs` |

mod admission;
mod diagnosis;
mod directory;
mod error;
mod healer;
mod marker;
mod wait;

pub(crate) use directory::{HISTORY, lock};
pub use healer::Healer;
pub(crate) use marker::Marker;
pub use marker::retire_cluster;
