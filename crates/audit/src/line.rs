//! A [`Record`] as a line of JSON.
//!
//! The bytes are those of `serde_json`, which would check the names of all fields for characters
//! to escape, and each text byte by byte. That is the largest part of a record's CPU time.

use catena_util::shorten;

use crate::{Record, record::TEXT_BYTES_MAX};

/// Appends a record and a line break to `out`.
pub(crate) fn write(record: &Record<'_>, out: &mut Vec<u8>) {
    text(out, "{\"time\":", &record.time);
    text(out, ",\"member\":", &record.member);
    optional(out, ",\"user\":", &record.user);
    text(out, ",\"credentials\":", &record.credentials);
    optional(out, ",\"address\":", &record.address);
    optional(out, ",\"account\":", &record.account);
    optional(out, ",\"account_address\":", &record.account_address);
    text(out, ",\"action\":", &record.action);
    text(out, ",\"target\":", &record.target);
    optional(out, ",\"range_end\":", &record.range_end);
    optional(out, ",\"detail\":", &record.detail);

    text(out, ",\"result\":", record.result.name());
    optional(out, ",\"error\":", &record.error);
    if let Some(revision) = record.revision {
        out.extend_from_slice(b",\"revision\":");
        serde_json::to_writer(&mut *out, &revision).expect("a vector takes all bytes");
    }
    if record.reported {
        out.extend_from_slice(b",\"reported\":true");
    }
    out.extend_from_slice(b"}\n");
}

#[inline]
fn optional(out: &mut Vec<u8>, label: &str, value: &str) {
    if !value.is_empty() {
        text(out, label, value);
    }
}

#[inline]
fn text(out: &mut Vec<u8>, label: &str, value: &str) {
    out.extend_from_slice(label.as_bytes());
    // Without an early exit, the compiler checks many bytes at once.
    let is_special = |byte: u8| (byte < b' ') | (byte == b'"') | (byte == b'\\');
    if value.len() > TEXT_BYTES_MAX
        || value
            .bytes()
            .fold(false, |any, byte| any | is_special(byte))
    {
        let value = shorten(value, TEXT_BYTES_MAX);
        return serde_json::to_writer(out, &value).expect("a vector takes all bytes");
    }
    out.push(b'"');
    out.extend_from_slice(value.as_bytes());
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    #[test]
    fn line_has_the_bytes_of_serde_json() {
        let long = "键".repeat(TEXT_BYTES_MAX);
        for text in ["", "plain", "a\"b", "a\\b", "a\nb", "\0\u{7f}键", &long] {
            // No field is left to its default, so a new field must be added here.
            let record = Record {
                time: crate::now().into(),
                member: "m\"1".into(),
                user: text.into(),
                credentials: "token".into(),
                address: "10.0.0.1:1".into(),
                account: text.into(),
                account_address: text.into(),
                action: text.into(),
                target: text.into(),
                range_end: text.into(),
                detail: text.into(),
                result: Outcome::Refused,
                error: text.into(),
                revision: Some(42),
                reported: true,
            };

            for record in [record, Record::default()] {
                let mut line = Vec::new();
                write(&record, &mut line);
                let expected = serde_json::to_string(&record).unwrap() + "\n";
                assert_eq!(String::from_utf8(line).unwrap(), expected);
            }
        }
    }
}
