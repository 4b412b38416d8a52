//! When to order a certificate, when to try again, and when to raise an alert. Times are in seconds.
//!
//! 1. A host needs a certificate if it has none, or if at most a third of the lifetime is left. A
//!    certificate whose key cannot be unsealed is replaced at the age of two days: [`is_due`].
//! 2. A gateway then orders, unless another gateway has claimed the order, or the pause after a failure
//!    still lasts: [`should_order`].
//! 3. The new certificate replaces the old one on all gateways, unless it is due itself: [`check_new`].
//! 4. The pauses after failures are 1, 4, 16 and 64 minutes, and then 4 hours: [`retry_pause`].
//!
//! For example, a certificate for 90 days is replaced on day 60. If that takes more than two minutes,
//! the host [`is_overdue`].

use std::{net::IpAddr, ops::Range, time::Duration};

use crate::error::{Error, Result};

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;

/// How long other gateways leave an order to the gateway that has claimed it.
pub(crate) const CLAIM: i64 = 30;

/// The age from which a certificate is replaced if its key cannot be unsealed. Gateways with different
/// keys then stay below the five certificates per week that Let's Encrypt issues for a host.
const UNREADABLE_AGE: i64 = 48 * HOUR;

/// A longer `Retry-After` is taken for a mistake. The limits of Let's Encrypt last up to a week.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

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
}

/// Whether a CA can validate this host with the challenge HTTP-01.
pub fn is_domain(host: &str) -> bool {
    let is_plain = host
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    is_plain
        && host.contains('.')
        && !host.ends_with(".localhost")
        && host.parse::<IpAddr>().is_err()
}

/// Whether a host needs a new certificate.
pub(crate) fn is_due(issued: Option<&Issued>, now: i64) -> bool {
    let Some(issued) = issued else {
        return true;
    };
    let remaining = issued.valid.end - now;
    let age = now - issued.valid.start;

    // Let's Encrypt advises to renew when a third of the lifetime is left.
    remaining <= issued.lifetime() / 3 || (!issued.is_readable && age >= UNREADABLE_AGE)
}

/// Whether to start an attempt now. A claim and a failure both move `next_attempt` ahead.
pub(crate) fn should_order(issued: Option<&Issued>, next_attempt: i64, now: i64) -> bool {
    is_due(issued, now) && now >= next_attempt
}

/// Refuses a new certificate that would cause the next order at once.
pub(crate) fn check_new(valid: Range<i64>, now: i64) -> Result<()> {
    let issued = Issued {
        valid,
        is_readable: true,
    };
    if is_due(Some(&issued), now) {
        return Err(Error::AlreadyDue);
    }
    Ok(())
}

/// The pause after this many failures in a row. The CA can extend it with `retry_after`.
pub(crate) fn retry_pause(failures: u32, issued: Option<&Issued>, retry_after: Duration) -> i64 {
    // Let's Encrypt allows five failed validations of a host per hour.
    let factor = 4_i64.saturating_pow(failures.saturating_sub(1));
    let mut pause = MINUTE.saturating_mul(factor).min(4 * HOUR);

    // A certificate with a short life still gets several attempts before it expires.
    if let Some(issued) = issued {
        pause = pause.min(issued.lifetime() / 20).max(1);
    }

    let requested = retry_after.min(RETRY_AFTER_MAX).as_secs().cast_signed();
    pause.max(requested)
}

/// Since when a host has lacked a current certificate that this gateway can use. `previous` is the
/// result of the last check.
pub(crate) fn waiting_since(
    issued: Option<&Issued>,
    previous: Option<i64>,
    now: i64,
) -> Option<i64> {
    let is_readable = issued.is_some_and(|issued| issued.is_readable);
    if is_readable && !is_due(issued, now) {
        return None;
    }
    Some(previous.unwrap_or(now))
}

/// Whether a host has waited long enough for an alert. The second attempt is over by then.
pub(crate) fn is_overdue(issued: Option<&Issued>, waiting_since: Option<i64>, now: i64) -> bool {
    let mut delay = 2 * MINUTE;
    if let Some(issued) = issued {
        delay = delay.min(issued.lifetime() / 12);
    }

    waiting_since.is_some_and(|since| now - since > delay)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 24 * HOUR;

    fn readable(lifetime: i64) -> Option<Issued> {
        Some(Issued {
            valid: 0..lifetime,
            is_readable: true,
        })
    }

    fn unreadable(lifetime: i64) -> Option<Issued> {
        Some(Issued {
            valid: 0..lifetime,
            is_readable: false,
        })
    }

    #[test]
    fn only_plain_domains_get_certificates() {
        for (host, expected) in [
            ("my-shop.example.com", true),
            ("*.example.com", false),
            ("shop", false),
            ("shop.localhost", false),
            ("192.0.2.1", false),
            ("::1", false),
        ] {
            assert_eq!(is_domain(host), expected, "{host}");
        }
    }

    #[test]
    fn certificate_is_due_in_its_last_third_or_without_its_key() {
        for (issued, now, expected) in [
            (None, 0, true),
            (readable(90 * DAY), 60 * DAY - 1, false),
            (readable(90 * DAY), 60 * DAY, true),
            (readable(90 * DAY), 91 * DAY, true),
            (unreadable(90 * DAY), 2 * DAY - 1, false),
            (unreadable(90 * DAY), 2 * DAY, true),
            (unreadable(DAY), 16 * HOUR, true),
        ] {
            assert_eq!(is_due(issued.as_ref(), now), expected, "{issued:?}, {now}");
        }
    }

    #[test]
    fn order_waits_for_its_next_attempt() {
        for (case, issued, next_attempt, expected) in [
            ("new host", None, 0, true),
            ("claimed", None, DAY + CLAIM, false),
            ("end of the pause", readable(DAY), DAY, true),
            ("not due", readable(90 * DAY), 0, false),
        ] {
            let orders = should_order(issued.as_ref(), next_attempt, DAY);
            assert_eq!(orders, expected, "{case}");
        }
    }

    #[test]
    fn new_certificate_that_is_due_is_refused() {
        assert!(check_new(0..90, 59).is_ok());
        assert!(matches!(check_new(0..90, 60), Err(Error::AlreadyDue)));
    }

    #[test]
    fn pause_grows_within_its_limits() {
        for (case, failures, issued, retry_after, expected) in [
            ("first failure", 1, None, 0, MINUTE),
            ("fourth failure", 4, None, 0, 64 * MINUTE),
            ("longest", u32::MAX, None, 0, 4 * HOUR),
            ("short lifetime", 4, readable(HOUR), 0, 3 * MINUTE),
            ("shortest", 1, readable(10), 0, 1),
            ("short Retry-After", 1, None, 5, MINUTE),
            ("long Retry-After", 1, readable(HOUR), 3600, HOUR),
            ("absurd Retry-After", 1, None, u64::MAX, 7 * DAY),
        ] {
            let pause = retry_pause(failures, issued.as_ref(), Duration::from_secs(retry_after));
            assert_eq!(pause, expected, "{case}");
        }
    }

    #[test]
    fn failing_host_stays_below_five_attempts_per_hour() {
        for issued in [None, readable(6 * DAY), readable(90 * DAY)] {
            let pause = |failures| retry_pause(failures, issued.as_ref(), Duration::ZERO);
            for first in 1..100 {
                let total: i64 = (first..first + 4).map(pause).sum();
                assert!(total > HOUR, "{issued:?}, failure {first}");
            }
        }
    }

    #[test]
    fn host_waits_until_it_has_a_current_and_readable_certificate() {
        for (case, issued, previous, expected) in [
            ("new host", None, None, Some(DAY)),
            ("still due", readable(DAY), Some(5), Some(5)),
            ("unreadable", unreadable(90 * DAY), None, Some(DAY)),
            ("renewed", readable(90 * DAY), Some(5), None),
        ] {
            let since = waiting_since(issued.as_ref(), previous, DAY);
            assert_eq!(since, expected, "{case}");
        }
    }

    #[test]
    fn alert_comes_after_two_minutes_or_a_twelfth_of_the_lifetime() {
        for (issued, since, now, expected) in [
            (readable(90 * DAY), None, DAY, false),
            (None, Some(0), 120, false),
            (None, Some(0), 121, true),
            (readable(60), Some(40), 45, false),
            (readable(60), Some(40), 46, true),
        ] {
            assert_eq!(is_overdue(issued.as_ref(), since, now), expected, "{now}");
        }
    }
}
