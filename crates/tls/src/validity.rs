//! [`Validity`]: the time in which a certificate is valid.

use std::path::Path;

use chrono::{NaiveDateTime, Timelike};
use tokio_rustls::rustls::pki_types::UnixTime;

use crate::{der::take_any, read_certificates, x509::Fields};

/// Tags of the times with two and with four digits for the year.
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

const DAY_SECS: i64 = 24 * 60 * 60;

/// Long enough to renew a certificate by hand. Tools that renew certificates of 90 days do so
/// earlier.
const WARNING_DAYS: i64 = 14;

/// The first and the last second of a certificate, since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) start: i64,
    pub(crate) end: i64,
}

impl Validity {
    pub(crate) fn of(certificate: &[u8]) -> Option<Self> {
        let mut times = Fields::parse(certificate)?.validity;
        let start = take_time(&mut times)?;
        let end = take_time(&mut times)?;
        Some(Self { start, end })
    }

    /// Why the certificate is not valid now.
    pub(crate) fn fault(self) -> Option<&'static str> {
        match now() {
            now if now < self.start => Some("is not valid yet"),
            now if now > self.end => Some("has expired"),
            _ => None,
        }
    }

    /// Says when the certificate expires, if that is soon.
    pub(crate) fn warning(self) -> Option<String> {
        match (self.end - now()) / DAY_SECS {
            0 => Some("expires within a day".to_owned()),
            days @ 1..WARNING_DAYS => Some(format!("expires within {} days", days + 1)),
            _ => None,
        }
    }
}

/// The earliest end of the certificates in a file, in seconds since 1970.
#[doc(hidden)]
pub fn expiry(path: &Path) -> Option<u64> {
    let certificates = read_certificates(path).ok()?;
    let validities = certificates.iter().filter_map(|der| Validity::of(der));
    let earliest = validities.map(|validity| validity.end).min()?;
    earliest.try_into().ok()
}

fn now() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

/// Reads `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`, and returns the seconds since 1970.
fn take_time(der: &mut &[u8]) -> Option<i64> {
    let (tag, text) = take_any(der)?;
    let text = str::from_utf8(text).ok()?;

    // In RFC 5280, two digits stand for the years from 1950 to 2049. chrono's `%y` differs.
    let century = match tag {
        UTC_TIME if text >= "50" => "19",
        UTC_TIME => "20",
        GENERALIZED_TIME => "",
        _ => return None,
    };
    let time = NaiveDateTime::parse_from_str(&format!("{century}{text}"), "%Y%m%d%H%M%SZ").ok()?;

    let is_leap_second = time.nanosecond() != 0;
    (!is_leap_second).then(|| time.and_utc().timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::der::encode;

    #[test]
    fn times_are_converted_to_seconds() {
        for (tag, text, expected) in [
            (UTC_TIME, "700101000000Z", Some(0)),
            (UTC_TIME, "240229123456Z", Some(1_709_210_096)),
            (GENERALIZED_TIME, "21000301000000Z", Some(4_107_542_400)),
            (GENERALIZED_TIME, "99991231235959Z", Some(253_402_300_799)),
            (UTC_TIME, "500101000000Z", Some(-631_152_000)),
            (UTC_TIME, "491231235959Z", Some(2_524_607_999)),
            (GENERALIZED_TIME, "20500101000000Z", Some(2_524_608_000)),
            (GENERALIZED_TIME, "00010101000000Z", Some(-62_135_596_800)),
            (UTC_TIME, "230229000000Z", None),
            (UTC_TIME, "161231235960Z", None),
            (UTC_TIME, "700101000000+0100", None),
            (UTC_TIME, "7001010000Z", None),
            (UTC_TIME, "7001010000xxZ", None),
        ] {
            let der = encode(tag, &[text.as_bytes()]);
            assert_eq!(take_time(&mut &der[..]), expected, "{text}");
        }
    }
}
