//! Which future certificates are signed, and who gets them. Times are seconds since 1970.

use std::ops::Range;

use catena_renewal::{Renewals, is_renewal_of, schedule};
use catena_tls::Summary;

/// The validities of the future certificates that a key still lacks.
pub(crate) fn missing(
    renewals: &Renewals,
    key_id: &str,
    lifetime: i64,
    now: i64,
) -> Vec<Range<i64>> {
    schedule(now, lifetime)
        .filter(|validity| !renewals.has(key_id, validity.end))
        .collect()
}

/// Whether the certificate that is `due` replaces the `old` one in a folder.
pub(crate) fn replaces(due: &Summary, old: &Summary, lifetime: i64, now: i64) -> bool {
    let outlasts_lifetime = old.validity.end > now + lifetime;
    outlasts_lifetime || is_renewal_of(due, old, now)
}

/// The part that a machine keeps. A stolen machine must not renew itself, so it gets its own
/// certificates only if no other machine could keep them.
pub(crate) fn share(renewals: &Renewals, own_key_id: &str, machines: usize) -> Renewals {
    renewals.only(|key_id| key_id != own_key_id || machines == 1)
}

/// The messages for a running machine: one for each new key, and at least one. Each message has all
/// lock-outs.
pub(crate) fn messages(renewals: &Renewals, new_key_ids: &[String]) -> Vec<Renewals> {
    if new_key_ids.is_empty() {
        return vec![renewals.only(|_| false)];
    }
    new_key_ids
        .iter()
        .map(|new| renewals.only(|key_id| key_id == new))
        .collect()
}
