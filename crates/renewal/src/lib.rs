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
//! An intermediate CA on the machines would let the thief of one machine sign new certificates, and every
//! client would have to trust it. The price of signing in advance is that a renewal keeps the key.
//!
//! | key in the store | value |
//! |---|---|
//! | `/certificates/v1/released/KEY-ID/END-HASH` | a certificate that is due, in DER format |
//! | `/certificates/v1/inbox/KEY-ID/RANDOM` | [`Renewals`], encrypted for one machine, which deletes the key |
//! | `/certificates/v1/locked-out/KEY-ID` | a [`notice`], in DER format |

mod holder;
pub mod inbox;
mod keeper;
pub mod notice;
mod renewals;

pub use holder::{Holder, pem};
pub use keeper::Keeper;
pub use renewals::{Renewals, is_renewal_of, schedule};

/// The prefix of the released certificates. Programs may read it.
pub const RELEASED: &str = "/certificates/v1/released/";

/// The present time, in seconds since 1970.
pub fn now() -> i64 {
    catena_util::now_ms() / 1000
}

/// Reads a prefix from one member, which needs no messages between the members.
async fn read_prefix(
    kv: &dyn catena_client::Kv,
    prefix: String,
) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut request = catena_client::request::get_prefix(prefix);
    request.serializable = true;
    let pairs = kv.range(request).await?.kvs.into_iter();
    Ok(pairs
        .map(|pair| {
            (
                String::from_utf8_lossy(&pair.key()).into_owned(),
                pair.value().to_vec(),
            )
        })
        .collect())
}

/// Logs a failure, unless the previous attempt has failed too.
fn log_first_failure(result: &anyhow::Result<()>, was_failing: &mut bool) {
    if let (Err(error), false) = (result, *was_failing) {
        tracing::warn!(
            error = format!("{error:#}"),
            "cannot renew certificates; trying again"
        );
    }
    *was_failing = result.is_err();
}
