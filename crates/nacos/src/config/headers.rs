//! The response headers that describe a document.

use std::time::Duration;

use catena_config::{Format, center::Attributes};
use catena_telemetry::log::timestamp;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{audience::Audience, versions::ClientVersion};

/// The MD5 digest of a document in hexadecimal.
pub(crate) fn md5(content: &[u8]) -> String {
    use md5::{Digest, Md5};
    catena_util::hex(&Md5::digest(content))
}

/// The headers that Nacos sends with a document.
pub(super) fn of(version: &ClientVersion) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut add = |name: &'static str, value: &str| {
        if let Ok(value) = HeaderValue::try_from(value) {
            headers.insert(HeaderName::from_static(name), value);
        }
    };
    add("content-type", "text/plain;charset=UTF-8");
    add("content-md5", &version.md5);
    add("config-type", version.kind);
    add("cache-control", "no-cache,no-store");

    if version.at_ms > 0 {
        add(header::LAST_MODIFIED.as_str(), &http_date(version.at_ms));
    }

    match &version.audience {
        Audience::All => {}
        Audience::Beta(_) => add("isbeta", "true"),
        Audience::Tag(tag) => add("vipserver-tag", &url_encode(tag)),
    }
    headers
}

/// Nacos' name of a format. Nacos also has formats that are plain text here; they are recognised by
/// the type of their publication, or by the file extension.
pub(crate) fn config_type(doc: &str, format: Format, attributes: &Attributes) -> &'static str {
    let extension = doc.rsplit_once('.').map(|(_, extension)| extension);
    match (
        format,
        attributes
            .get("type")
            .map(String::as_str)
            .filter(|kind| *kind != "text")
            .or(extension),
    ) {
        (Format::Text, Some("xml")) => "xml",
        (Format::Text, Some("html" | "htm")) => "html",
        (format, _) => format.as_str(),
    }
}

/// A time in the form that HTTP uses, such as `Sun, 06 Nov 1994 08:49:37 GMT`. `at_ms` is in
/// milliseconds since 1970.
fn http_date(at_ms: u64) -> String {
    // 1970-01-01 was a Thursday.
    const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];

    let at = Duration::from_millis(at_ms);
    let weekday = DAYS
        .iter()
        .cycle()
        .nth((at.as_secs() / 86_400 % 7) as usize);

    // `2026-12-31T23:59:59.000000Z`
    let text = timestamp(at);
    let (date, time) = text.split_once('T').unwrap_or_default();
    let [year, month, day] = date.splitn(3, '-').collect::<Vec<_>>()[..] else {
        return String::new();
    };

    let month = month
        .parse::<usize>()
        .ok()
        .and_then(|month| MONTHS.get(month - 1));
    let (weekday, month) = (weekday.unwrap_or(&""), month.unwrap_or(&""));
    let time = time.split('.').next().unwrap_or_default();
    format!("{weekday}, {day} {month} {year} {time} GMT")
}

/// Encodes a text as in URLs and forms.
pub(super) fn url_encode(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_http_dates() {
        // The example of RFC 9110.
        assert_eq!(http_date(784_111_777_000), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(
            http_date(1_709_164_800_999),
            "Thu, 29 Feb 2024 00:00:00 GMT"
        );
    }

    #[test]
    fn responses_are_url_encoded() {
        let text = "a.toml\u{2}DEFAULT_GROUP\u{2}é\u{1}";
        assert_eq!(url_encode(text), "a.toml%02DEFAULT_GROUP%02%C3%A9%01");
    }
}
