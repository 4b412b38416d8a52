//! Parses the JSON that SDKs send, which is not always valid.

use catena_middleware::Result;
use serde_json::Value;

use crate::traces::ids::invalid;

/// Deeper values are left out. The limit of serde_json is 128.
const DEPTH_MAX: usize = 100;

pub(super) fn parse(body: &[u8]) -> Result<Value> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let repaired =
        |_strict| serde_json::from_slice(repair(&String::from_utf8_lossy(body)).as_bytes());
    let value = serde_json::from_slice(body).or_else(repaired);
    value.map_err(|error| invalid(format!("the request is not JSON: {error}")))
}

/// Turns `NaN`, `Infinity` and huge numbers into texts, repairs texts, and cuts deep values.
fn repair(mut rest: &str) -> String {
    let (mut result, mut depth) = (String::with_capacity(rest.len()), 0_usize);
    let is_bare = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
    while let Some(first) = rest.chars().next() {
        let kept = result.len();
        let length = match first {
            '"' => copy_text(rest, &mut result),
            _ if is_bare(first) => {
                let word = &rest[..rest.find(|c| !is_bare(c)).unwrap_or(rest.len())];
                let is_odd = word.parse::<f64>().is_ok_and(|it| !it.is_finite());
                let quote = if is_odd { "\"" } else { "" };
                result.extend([quote, word, quote]);
                word.len()
            }
            _ => {
                result.push(first);
                first.len_utf8()
            }
        };

        depth += usize::from(matches!(first, '[' | '{'));
        if depth > DEPTH_MAX {
            result.truncate(kept);
        }
        if matches!(first, ']' | '}') {
            depth = depth.saturating_sub(1);
            result += if depth == DEPTH_MAX { "null" } else { "" };
        }
        rest = &rest[length..];
    }
    result
}

/// Copies the quoted text at the start, and returns its length. Escapes control characters, and replaces
/// an escape such as `\ud83d` that is not half of a pair.
fn copy_text(text: &str, result: &mut String) -> usize {
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let mut at = 0;
    while let Some(next) = text[at..].chars().next() {
        let (length, replacement) = match (next, unit(at), unit(at + 6)) {
            (_, Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => (12, None),
            (_, Some(0xd800..0xe000), _) => (6, Some('\u{fffd}'.into())),
            ('\\', ..) => (text.ceil_char_boundary(at + 2) - at, None),
            (..' ', ..) => (1, Some(format!("\\u{:04x}", u32::from(next)))),
            _ => (next.len_utf8(), None),
        };
        *result += replacement.as_deref().unwrap_or(&text[at..at + length]);
        at += length;
        if next == '"' && at > 1 {
            break;
        }
    }
    at
}
