//! Internal: renews the certificates of a cluster, and locks keys out.
//!
//! No machine can sign anything. The CA signs the future certificates of each machine and program in
//! advance, and the *other* machines keep them. They release each certificate into the store when it is
//! due, unless its key is locked out.
//!
//! ```text
//! administrator ── file `renewals`, or inbox in the store ──► Keeper ── RELEASED ──► Holder ──► member.pem
//! ```
//!
//! `decide.rs` has the rules for when a certificate is released and replaced. [`Keeper`] and [`Holder`]
//! carry them out.
//!
//! An intermediate CA on the machines would let the thief of one machine sign new certificates, and every
//! client would have to trust it. The price of signing in advance is that a renewal keeps the key.
//!
//! | key in the store | value |
//! |---|---|
//! | `/certificates/v1/released/KEY-ID/END-HASH` | a certificate that is due, in DER format |
//! | `/certificates/v1/inbox/KEY-ID/RANDOM` | [`Renewals`], encrypted for one machine, which deletes the key |
//! | `/certificates/v1/locked-out/KEY-ID` | a [`notice`], in DER format |

mod certificate_file;
mod decide;
mod error;
mod holder;
pub mod inbox;
mod keeper;
pub mod notice;
mod renewals;
#[cfg(test)]
mod simulation;
mod store;

pub use certificate_file::pem;
pub use decide::{is_renewal_of, schedule};
pub use error::Error;
pub use holder::Holder;
pub use keeper::{Health, Keeper};
pub use renewals::Renewals;
pub use store::RELEASED;

/// The present time, in seconds since 1970.
pub fn now() -> i64 {
    catena_util::now_ms() / 1000
}
