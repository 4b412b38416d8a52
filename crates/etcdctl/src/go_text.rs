//! Text as Go formats and parses it. Scripts read such text from etcdctl, and write it for `txn`.

use std::{fmt::Write, time::Duration};

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

/// Quotes text or bytes like Go's `%q`: characters that cannot be printed are escaped.
pub(super) fn quote(bytes: impl AsRef<[u8]>) -> String {
    let mut quoted = String::from("\"");
    for chunk in bytes.as_ref().utf8_chunks() {
        chunk.valid().chars().for_each(|c| escape(c, &mut quoted));
        for byte in chunk.invalid() {
            let _infallible = write!(quoted, "\\x{byte:02x}");
        }
    }
    quoted.push('"');
    quoted
}

fn escape(c: char, quoted: &mut String) {
    let _infallible = match c {
        '"' | '\\' => write!(quoted, "\\{c}"),
        '\x07' => write!(quoted, "\\a"),
        '\x08' => write!(quoted, "\\b"),
        '\x0c' => write!(quoted, "\\f"),
        '\n' => write!(quoted, "\\n"),
        '\r' => write!(quoted, "\\r"),
        '\t' => write!(quoted, "\\t"),
        '\x0b' => write!(quoted, "\\v"),
        ' '..='~' => write!(quoted, "{c}"),
        '\0'..='\x7f' => write!(quoted, "\\x{:02x}", u32::from(c)),
        _ if is_printable(c) => write!(quoted, "{c}"),
        '\0'..='\u{ffff}' => write!(quoted, "\\u{:04x}", u32::from(c)),
        _ => write!(quoted, "\\U{:08x}", u32::from(c)),
    };
}

/// Go prints letters, marks, numbers, punctuation and symbols.
fn is_printable(c: char) -> bool {
    !matches!(
        c.general_category_group(),
        GeneralCategoryGroup::Separator | GeneralCategoryGroup::Other
    )
}

/// Reads a quoted Go string at the start of `text`. Returns its value and the rest of the text, or
/// `None` if there is no valid one.
pub(super) fn unquote(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (&mark, mut rest) = text.split_first()?;
    if mark == b'`' {
        let end = rest.iter().position(|byte| *byte == b'`')?;
        return Some((rest[..end].to_vec(), &rest[end + 1..]));
    }
    if mark != b'"' {
        return None;
    }

    let mut value = Vec::new();
    loop {
        let (&byte, after) = rest.split_first()?;
        rest = after;
        match byte {
            b'"' => return Some((value, rest)),
            b'\n' => return None,
            b'\\' => rest = unescape(rest, &mut value)?,
            byte => value.push(byte),
        }
    }
}

/// Reads the part of an escape sequence after the backslash, and returns the rest of the text.
fn unescape<'a>(text: &'a [u8], value: &mut Vec<u8>) -> Option<&'a [u8]> {
    let (&kind, rest) = text.split_first()?;
    let number = |digits: usize, base: u32, text: &'a [u8]| {
        let (number, rest) = text.split_at_checked(digits)?;
        let number = std::str::from_utf8(number).ok()?;
        let digits_only = number.chars().all(|c| c.is_digit(base));
        let number = u32::from_str_radix(number, base).ok()?;
        digits_only.then_some((number, rest))
    };

    let byte = match kind {
        b'a' => 0x07,
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 0x0b,
        b'\\' | b'"' => kind,
        b'x' | b'0'..=b'7' => {
            let (byte, rest) = if kind == b'x' {
                number(2, 16, rest)?
            } else {
                number(3, 8, text)?
            };
            value.push(u8::try_from(byte).ok()?);
            return Some(rest);
        }
        b'u' | b'U' => {
            let (code, rest) = number(if kind == b'u' { 4 } else { 8 }, 16, rest)?;
            let mut utf8 = [0; 4];
            let c = char::from_u32(code)?;
            value.extend_from_slice(c.encode_utf8(&mut utf8).as_bytes());
            return Some(rest);
        }
        _ => return None,
    };
    value.push(byte);
    Some(rest)
}

/// A quoted argument has an invalid escape sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InvalidSyntax;

/// Splits a line into arguments. Those in double quotes are Go strings, and those in single quotes
/// are taken as they are. A quote that is never closed is ignored.
pub(super) fn split_arguments(line: &[u8]) -> Result<Vec<Vec<u8>>, InvalidSyntax> {
    let mut arguments = Vec::new();
    let mut rest = line;
    while let Some(&first) = rest.first() {
        let length = match first {
            b'"' => closing_quote(rest),
            b'\'' => rest[1..]
                .iter()
                .position(|byte| *byte == b'\'')
                .map(|end| end + 2),
            first if first.is_ascii_whitespace() => None,
            _ => {
                let end = rest.iter().position(u8::is_ascii_whitespace);
                Some(end.unwrap_or(rest.len()))
            }
        };

        let Some(length) = length else {
            rest = &rest[1..];
            continue;
        };

        let (argument, after) = rest.split_at(length);
        arguments.push(match first {
            b'"' => unquote(argument).ok_or(InvalidSyntax)?.0,
            b'\'' => argument[1..length - 1].to_vec(),
            _ => argument.to_vec(),
        });
        rest = after;
    }
    Ok(arguments)
}

/// The length of the text in double quotes at the start of `text`.
fn closing_quote(text: &[u8]) -> Option<usize> {
    let mut index = 1;
    loop {
        match text.get(index)? {
            b'"' => return Some(index + 1),
            b'\\' => index += 2,
            _ => index += 1,
        }
    }
}

/// Parses an id or a number like Go's `strconv.ParseInt`, with its error text.
pub(super) fn parse_int(text: &str, base: u32) -> Result<i64, String> {
    i64::from_str_radix(text, base).map_err(|error| number_error("ParseInt", text, &error))
}

/// Parses an id like Go's `strconv.ParseUint`, with its error text.
pub(super) fn parse_uint(text: &str, base: u32) -> Result<u64, String> {
    u64::from_str_radix(text, base).map_err(|error| number_error("ParseUint", text, &error))
}

fn number_error(function: &str, text: &str, error: &std::num::ParseIntError) -> String {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    let reason = match error.kind() {
        PosOverflow | NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    format!("strconv.{function}: parsing {}: {reason}", quote(text))
}

/// Formats a duration like Go: `1m2.5s`, `12.3ms`.
pub(super) fn duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    match nanos {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => format!("{}µs", decimal(nanos, 1_000)),
        1_000_000..1_000_000_000 => format!("{}ms", decimal(nanos, 1_000_000)),
        _ => {
            let minutes = duration.as_secs() / 60;
            let seconds = decimal(nanos - u128::from(minutes) * 60_000_000_000, 1_000_000_000);
            match minutes {
                0 => format!("{seconds}s"),
                1..60 => format!("{minutes}m{seconds}s"),
                _ => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
            }
        }
    }
}

/// `value / unit` with all its decimals. `unit` is a power of ten.
fn decimal(value: u128, unit: u128) -> String {
    let digits = unit.ilog10() as usize;
    let text = format!("{}.{:0digits$}", value / unit, value % unit);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_matches_go_and_can_be_read_back() {
        let cases: [(&[u8], &str); 7] = [
            (b"a b", r#""a b""#),
            (b"\"\\\n\x00\x7f", r#""\"\\\n\x00\x7f""#),
            ("é\u{301}\u{a0}".as_bytes(), "\"é\u{301}\\u00a0\""),
            (b"\xffx", r#""\xffx""#),
            ("\u{e000}".as_bytes(), r#""\ue000""#),
            ("\u{10ffff}".as_bytes(), r#""\U0010ffff""#),
            (b"", r#""""#),
        ];

        for (bytes, quoted) in cases {
            assert_eq!(quote(bytes), quoted);
            let text = [quoted.as_bytes(), b" rest"].concat();
            assert_eq!(unquote(&text), Some((bytes.to_vec(), &b" rest"[..])));
        }

        for invalid in [
            r#""a"#,
            r#""\q""#,
            r#""\x4""#,
            r#""\x+4""#,
            r#""\ud800""#,
            "a",
            "",
        ] {
            assert_eq!(unquote(invalid.as_bytes()), None, "{invalid}");
        }
        assert_eq!(unquote(b"`a\\`"), Some((b"a\\".to_vec(), &b""[..])));
    }

    #[test]
    fn lines_are_split_like_in_etcdctl() {
        for (line, arguments) in [
            ("put k  v", &["put", "k", "v"][..]),
            (r#"put "a\tb" 'c "d'"#, &["put", "a\tb", "c \"d"]),
            (r#"put "a"b c"#, &["put", "a", "b", "c"]),
            (r#"put k "a"#, &["put", "k", "a"]),
            (r#"put k a"b"#, &["put", "k", "a\"b"]),
            ("", &[]),
        ] {
            let split = split_arguments(line.as_bytes()).unwrap();
            let expected: Vec<_> = arguments.iter().map(|word| word.as_bytes()).collect();
            assert_eq!(split, expected, "{line}");
        }
        assert_eq!(split_arguments(br#""\q""#), Err(InvalidSyntax));
        assert_eq!(split_arguments(br#""a\"#), Ok(vec![b"a\\".to_vec()]));
    }

    #[test]
    fn durations_match_go() {
        for (nanos, text) in [
            (0, "0s"),
            (999, "999ns"),
            (1_500, "1.5µs"),
            (12_345_678, "12.345678ms"),
            (2_000_000_000, "2s"),
            (62_500_000_000, "1m2.5s"),
            (3_600_000_000_000, "1h0m0s"),
        ] {
            assert_eq!(duration(Duration::from_nanos(nanos)), text);
        }
    }

    #[test]
    fn number_errors_match_go() {
        assert_eq!(parse_int("-1f", 16), Ok(-31));
        let error = parse_int("zz", 16).unwrap_err();
        assert_eq!(error, "strconv.ParseInt: parsing \"zz\": invalid syntax");
        let error = parse_uint("fffffffffffffffff", 16).unwrap_err();
        assert!(error.ends_with("value out of range"), "{error}");
    }
}
