//! When a certificate is released and replaced. Times are in seconds since 1970.
//!
//! 1. The CA signs a series of certificates for each key in advance. Another certificate becomes *due*
//!    every half lifetime, and is valid for a whole lifetime from then on: [`schedule`].
//! 2. The keepers put the latest [`due`] certificate of each key into the store, and delete old
//!    certificates: [`plan_release`]. They have no certificates for a key that is locked out.
//! 3. A holder replaces its certificate when at most half a lifetime is left: [`is_renewal_of`]. It
//!    takes the newest of the [`successors`] that the CA has signed. It also replaces a certificate
//!    that is not valid yet, which a wrong clock has left.
//!
//! For example, with a lifetime of 90 days:
//!
//! | valid from day | due on day | replaced on day | expires on day |
//! |---|---|---|---|
//! | 44 | 45 | 90 | 135 |
//! | 89 | 90 | 135 | 180 |

use std::{collections::BTreeSet, ops::Range, time::Duration};

use catena_tls::Summary;

use crate::store::released_key;

const DAY_SECS: i64 = 24 * 60 * 60;

/// Certificates are signed for as long as a CA is valid.
const HORIZON_SECS: i64 = 30 * 365 * DAY_SECS;

/// The most future certificates of a key. Those of a program's two keys then fit into one request.
const CERTIFICATES_MAX: usize = 500;

/// The store is asked this often in the remaining time of a certificate, with pauses in these limits.
const CHECKS: i64 = 30;
const PAUSE_SECS_MIN: i64 = 1;
const PAUSE_SECS_MAX: i64 = 60;

/// This many expired certificates of each key stay in the store, because the clock may be ahead.
const EXPIRED_KEPT: usize = 2;

/// A renewal may take a sixth of the lifetime, but at most this long.
const DELAY_SECS_MAX: i64 = 120;

/// The validities of the certificates that cover the future, with a lifetime in seconds. Each begins a
/// little before it is due, for machines whose clocks are behind.
pub fn schedule(now: i64, lifetime: i64) -> impl Iterator<Item = Range<i64>> {
    let step = lifetime / 2;
    let lead = DAY_SECS.min(lifetime / 9);
    let first = now / step;
    let last = (now + HORIZON_SECS) / step;

    (first..=last).take(CERTIFICATES_MAX).map(move |number| {
        let due = number * step;
        due - lead..due + lifetime
    })
}

/// When a certificate of the [`schedule`] is due.
fn due_time(certificate: &Summary) -> i64 {
    let Range { start, end } = certificate.validity;
    // `schedule` has added one part of lead to nine parts of lifetime, but at most a day.
    let lead = DAY_SECS.min((end - start) / 10);
    start + lead
}

/// The lifetime of a certificate of the [`schedule`].
pub(crate) fn lifetime(certificate: &Summary) -> i64 {
    certificate.validity.end - due_time(certificate)
}

/// Whether a certificate with this end should have been replaced by now.
pub(crate) fn is_overdue(expiry: i64, lifetime: i64, now: i64) -> bool {
    expiry - now < lifetime / 2 - DELAY_SECS_MAX.min(lifetime / 6)
}

/// Of the certificates of one key, the certificate that its holder should use now.
pub(crate) fn due<'a>(
    series: impl IntoIterator<Item = &'a Summary>,
    now: i64,
) -> Option<&'a Summary> {
    series
        .into_iter()
        .filter(|certificate| due_time(certificate) <= now && now <= certificate.validity.end)
        .max_by_key(|certificate| certificate.validity.end)
}

/// A change to the released certificates in the store.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Put { key: String, der: Vec<u8> },
    Delete { key: String },
}

/// Adds the `due` certificates that the store lacks, and then deletes those of keys that are locked
/// out, and old ones. `released` is in the order of the store's keys, which is that of the ends.
pub(crate) fn plan_release<'a>(
    due: impl IntoIterator<Item = &'a Summary>,
    released: &[(String, Summary)],
    locked_out: &BTreeSet<String>,
    now: i64,
) -> Vec<Change> {
    let mut changes = Vec::new();

    for certificate in due {
        let key = released_key(certificate);
        let is_released = released
            .iter()
            .any(|(stored_key, stored)| *stored_key == key && stored == certificate);
        if !is_released {
            let der = certificate.der.clone();
            changes.push(Change::Put { key, der });
        }
    }

    for of_key in released.chunk_by(|(_, a), (_, b)| a.key_id == b.key_id) {
        let deleted = if locked_out.contains(&of_key[0].1.key_id) {
            of_key.len()
        } else {
            let expired = of_key.iter().take_while(|(_, old)| old.validity.end < now);
            expired.count().saturating_sub(EXPIRED_KEPT)
        };
        for (key, _) in &of_key[..deleted] {
            changes.push(Change::Delete { key: key.clone() });
        }
    }

    changes
}

/// Whether `new` should replace `old` now: it has the same key and names, and either `old` is not
/// valid yet, or `new` ends later and `old` has at most half of the new lifetime left.
pub fn is_renewal_of(new: &Summary, old: &Summary, now: i64) -> bool {
    let has_same_subject = new.key_id == old.key_id && new.names == old.names;
    let is_premature = now < old.validity.start;
    let ends_later = new.validity.end > old.validity.end;
    let remaining = old.validity.end - now;

    has_same_subject && (is_premature || (ends_later && remaining <= lifetime(new) / 2))
}

/// The certificates that are valid now and may replace `old`, the newest first. The caller must verify
/// the signatures.
pub(crate) fn successors<'a>(
    old: &Summary,
    known: impl IntoIterator<Item = &'a Summary>,
    now: i64,
) -> Vec<&'a Summary> {
    let mut found = Vec::from_iter(known);
    found.retain(|new| new.validity.contains(&now) && is_renewal_of(new, old, now));
    found.sort_by_key(|new| -new.validity.end);
    found
}

/// How long a program waits before it looks for a successor again. A member looks in each round of its
/// keeper instead.
pub(crate) fn check_pause(expiry: i64, now: i64) -> Duration {
    let remaining = expiry - now;
    let pause = (remaining / CHECKS).clamp(PAUSE_SECS_MIN, PAUSE_SECS_MAX);
    Duration::from_secs(pause.cast_unsigned())
}

#[cfg(test)]
mod tests {

    use super::*;

    const DAY: i64 = DAY_SECS;

    fn certificate(validity: Range<i64>) -> Summary {
        Summary {
            key_id: "key".to_owned(),
            names: Default::default(),
            validity,
            der: Vec::new(),
        }
    }

    /// A certificate with a lifetime of 90 days.
    fn due_on(day: i64) -> Summary {
        certificate((day - 1) * DAY..(day + 90) * DAY)
    }

    fn released(day: i64) -> (String, Summary) {
        (released_key(&due_on(day)), due_on(day))
    }

    #[test]
    fn schedule_begins_with_the_certificate_that_is_due() {
        for (now, lifetime, first, count) in [
            (45 * DAY, 90 * DAY, 44 * DAY..135 * DAY, 244),
            (90 * DAY - 1, 90 * DAY, 44 * DAY..135 * DAY, 245),
            (100, 90, 80..180, CERTIFICATES_MAX),
        ] {
            let validities = Vec::from_iter(schedule(now, lifetime));
            assert_eq!(validities[0], first, "at {now}");
            assert_eq!(validities.len(), count, "at {now}");
        }
    }

    #[test]
    fn certificate_is_due_until_its_successor_is_or_until_it_expires() {
        let series = [due_on(45), due_on(90)];

        for (now, day) in [
            (45 * DAY - 1, None),
            (45 * DAY, Some(45)),
            (90 * DAY - 1, Some(45)),
            (90 * DAY, Some(90)),
            (180 * DAY, Some(90)),
            (180 * DAY + 1, None),
        ] {
            assert_eq!(due(&series, now).cloned(), day.map(due_on), "at {now}");
        }
    }

    #[test]
    fn release_adds_missing_certificates() {
        let key = "/certificates/v1/released/key/15552000-e3b0c442";
        let put = || Change::Put {
            key: key.to_owned(),
            der: Vec::new(),
        };

        for (case, stored, expected) in [
            ("already released", released(90), vec![]),
            ("valid predecessor", released(45), vec![put()]),
            ("expired predecessor", released(0), vec![put()]),
            ("from a faster clock", released(135), vec![put()]),
            ("overwritten", (key.to_owned(), due_on(45)), vec![put()]),
        ] {
            let changes = plan_release([&due_on(90)], &[stored], &BTreeSet::new(), 100 * DAY);
            assert_eq!(changes, expected, "{case}");
        }
    }

    #[test]
    fn only_a_lock_out_deletes_the_last_certificates_of_a_key() {
        let stored = [45, 90, 135].map(released);
        for (locked_out, deleted) in [("other", 1), ("key", 3)] {
            let changes = plan_release([], &stored, &[locked_out.to_owned()].into(), 999 * DAY);
            let keys = stored[..deleted].iter().map(|(key, _)| key.clone());
            assert_eq!(
                changes,
                Vec::from_iter(keys.map(|key| Change::Delete { key }))
            );
        }
    }

    #[test]
    fn certificate_is_replaced_in_the_second_half_of_its_lifetime() {
        let mut other_key = due_on(90);
        other_key.key_id = "other".to_owned();
        let mut other_name = due_on(90);
        other_name.names.common_name = "root".to_owned();

        for (case, new, now, expected) in [
            ("too early", due_on(90), 90 * DAY - 1, false),
            ("half is left", due_on(90), 90 * DAY, true),
            ("expired", due_on(90), 140 * DAY, true),
            ("itself", due_on(45), 90 * DAY, false),
            ("predecessor", due_on(0), 90 * DAY, false),
            ("other key", other_key, 90 * DAY, false),
            ("other name", other_name, 90 * DAY, false),
        ] {
            assert_eq!(is_renewal_of(&new, &due_on(45), now), expected, "{case}");
        }
    }

    #[test]
    fn newest_successor_is_tried_first() {
        let stored = [45, 90, 135].map(due_on);
        let found = successors(&due_on(45), &stored, 135 * DAY);
        assert_eq!(found, [&due_on(135), &due_on(90)]);
    }

    #[test]
    fn checks_become_more_frequent_towards_the_expiry() {
        for (remaining, pause) in [(DAY, 60), (300, 10), (10, 1), (-DAY, 1)] {
            assert_eq!(check_pause(DAY + remaining, DAY).as_secs(), pause);
        }
    }
}
