//! [`Validity`]: the time in which a certificate is valid.

use std::path::Path;

use chrono::NaiveDate;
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
        let (start, end) = (take_time(&mut times)?, take_time(&mut times)?);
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
    let validities = certificates.iter().filter_map(|it| Validity::of(it));
    validities.map(|it| it.end).min()?.try_into().ok()
}

fn now() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

/// Reads `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`, and returns the seconds since 1970.
fn take_time(der: &mut &[u8]) -> Option<i64> {
    let (tag, text) = take_any(der)?;
    let pairs = text.strip_suffix(b"Z")?.chunks(2);
    let pairs = pairs.map(|pair| str::from_utf8(pair).ok()?.parse().ok());
    let pairs: Vec<u32> = pairs.collect::<Option<_>>()?;
    let (year, rest): (u32, _) = match (tag, &pairs[..]) {
        (UTC_TIME, [year @ 50..100, rest @ ..]) => (1900 + year, rest),
        (UTC_TIME, [year, rest @ ..]) => (2000 + year, rest),
        (GENERALIZED_TIME, [century, year, rest @ ..]) => (century * 100 + year, rest),
        _ => return None,
    };
    let [month, day, hour, minute, second] = <[u32; 5]>::try_from(rest).ok()?;
    let date = NaiveDate::from_ymd_opt(year.cast_signed(), month, day)?;
    let time = date.and_hms_opt(hour, minute, second)?;
    Some(time.and_utc().timestamp())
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
            (UTC_TIME, "7001010000Z", None),
            (UTC_TIME, "7001010000xxZ", None),
        ] {
            let der = encode(tag, &[text.as_bytes()]);
            assert_eq!(take_time(&mut &der[..]), expected, "{text}");
        }
    }
}
