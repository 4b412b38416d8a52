//! Keys as text.

use std::borrow::Cow;

use catena_key_roots::Root;

/// A key as records have it. Bytes that are not UTF-8 are written as `\xff`.
pub fn key_text(key: &[u8]) -> Cow<'_, str> {
    if key.is_empty() {
        return "".into();
    }

    let Ok(text) = str::from_utf8(key) else {
        let mut text = String::with_capacity(2 * key.len());
        for chunk in key.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().escape_ascii().map(char::from));
        }
        return text.into();
    };

    let mark = Root::of(key).and_then(|root| root.secret_after);
    let secret_start = mark.and_then(|mark| Some(text.find(mark)? + mark.len()));
    match secret_start {
        Some(start) => format!("{}***", &text[..start]).into(),
        None => text.into(),
    }
}

/// The bytes of a key whose text can have escapes such as `\xff`.
pub(crate) fn key_bytes(text: &str) -> Vec<u8> {
    let mut parts = text.split("\\x");
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let digits = part.get(..2).unwrap_or_default();
        match u8::from_str_radix(digits, 16) {
            Ok(byte) => bytes.extend([byte].into_iter().chain(part.bytes().skip(2))),
            Err(_) => bytes.extend("\\x".bytes().chain(part.bytes())),
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_survives_as_text() {
        for key in [&b"/a"[..], "/键".as_bytes(), b"a\xff\0\xc3", b"C:\\xml"] {
            assert_eq!(key_bytes(&key_text(key)), key);
        }
    }

    #[test]
    fn only_secret_ids_are_hidden() {
        for (key, text) in [
            ("/auth/v1/a/sessions/id", "/auth/v1/a/sessions/***"),
            ("/jobs/v1/a/id", "/jobs/v1/***"),
            ("/auth/v1/a/accounts/bob", "/auth/v1/a/accounts/bob"),
            ("/jobs/nightly", "/jobs/nightly"),
        ] {
            assert_eq!(key_text(key.as_bytes()), text);
        }
    }
}
