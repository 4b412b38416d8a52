//! Internal: the audit log, and the list of the store's [`clients`].
//!
//! The member that receives a request writes its [`Record`] to a local [`Log`], because only this
//! member knows the client. Records are not replicated: a [`search`] asks all members, and names
//! each [`Gap`] in their records.
//!
//! ```text
//! etcd client ── put, delete, … ──────────────────────► member ─► changes-000001.jsonl
//! service ────── the same, with the account it serves ─►  │       refusals-000001.jsonl
//! service, ctl ─ report: repairs, silences, refusals ──►  │       runs-000001.jsonl
//! console, ctl ─ search ───────────────────────────────►  └─► other members
//! ```

mod client;
pub mod clients;
mod key;
mod line;
mod log;
mod query;
mod record;

pub use client::{REPORT_METHOD, REPORT_RECORDS_MAX, SEARCH_METHOD, is_off, report, search};
pub use key::key_text;
pub use log::{Log, LogOptions};
pub use query::{Gap, Query, RECORDS_MAX, SearchResult, parse_time};
pub use record::{Outcome, Record, now};
