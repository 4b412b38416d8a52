//! When to order a certificate, when to try again, and when to raise an alert. Times are in seconds.

use std::ops::Range;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;

/// How long other gateways leave an order to the gateway that has claimed it.
pub(crate) const CLAIM: i64 = 30;

/// The age from which a certificate is replaced if its key cannot be unsealed. Gateways with different
/// keys then stay below the five certificates per week that Let's Encrypt issues for a host.
const UNREADABLE_AGE: i64 = 48 * HOUR;

/// What a gateway knows about the stored certificate of a host.
#[derive(Clone, Debug)]
pub(crate) struct Issued {
    pub(crate) valid: Range<i64>,
    /// Whether this gateway can use the key.
    pub(crate) is_readable: bool,
}

impl Issued {
    fn lifetime(&self) -> i64 {
        self.valid.end - self.valid.start
    }

    /// Let's Encrypt advises to renew when a third of the lifetime is left.
    pub(crate) fn is_due(&self, now: i64) -> bool {
        now >= self.valid.end - self.lifetime() / 3
            || (!self.is_readable && now >= self.valid.start + UNREADABLE_AGE)
    }
}

pub(crate) fn now() -> i64 {
    catena_util::now_ms() / 1000
}

/// The pause after this many failures in a row. Let's Encrypt allows five failed validations of a host
/// per hour. A certificate with a short life still gets several attempts before it expires.
pub(crate) fn pause(failures: u32, issued: Option<&Issued>) -> i64 {
    let longest = issued.map_or(i64::MAX, |issued| issued.lifetime() / 20);
    let growing = MINUTE.saturating_mul(4_i64.saturating_pow(failures.saturating_sub(1)));
    growing.min(4 * HOUR).min(longest).max(1)
}

/// How long a host may wait for its certificate before an alert. The second attempt is over by then.
pub(crate) fn alert_delay(issued: Option<&Issued>) -> i64 {
    issued
        .map_or(i64::MAX, |issued| issued.lifetime() / 12)
        .min(2 * MINUTE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 24 * HOUR;

    #[test]
    fn failing_host_stays_below_five_attempts_per_hour() {
        for days in [None, Some(6), Some(90)] {
            let issued = days.map(|days| Issued {
                valid: 0..days * DAY,
                is_readable: true,
            });
            for first in 1..100 {
                let pauses = (first..first + 4).map(|failures| pause(failures, issued.as_ref()));
                assert!(pauses.sum::<i64>() > HOUR, "{days:?} days, failure {first}");
            }
        }
    }

    #[test]
    fn certificate_is_due_in_its_last_third_or_without_its_key() {
        for (day, is_readable, is_due) in [
            (59, true, false),
            (60, true, true),
            (1, false, false),
            (2, false, true),
        ] {
            let issued = Issued {
                valid: 0..90 * DAY,
                is_readable,
            };
            assert_eq!(issued.is_due(day * DAY), is_due, "day {day}");
        }
    }
}
