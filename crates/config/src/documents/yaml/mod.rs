//! YAML, which can have several documents in one file.
//!
//! `serde_yaml_ng` reads the values (`read.rs`). It is based on libyaml, which accepts some text
//! that YAML 1.2 forbids, such as quoted strings with too little indentation. Stored documents may
//! rely on that, so a stricter parser cannot replace it.
//!
//! libyaml also refuses some valid YAML, such as `[::1]`, and its time grows with the square of the
//! nesting. `granit-parser` has neither fault. It checks the nesting first, and it rewrites refused
//! text in a form that libyaml accepts (`rewrite.rs`).
//!
//! No single parser keeps the values of all stored documents. libyaml alone refuses or changes 10 of
//! 24 valid documents from the tables in `tests.rs`. `granit-parser` 3.1 and `serde-saphyr` 3.2, which
//! builds on it, differ in these cases, even with their options for compatibility with libyaml:
//!
//! | text | value | `granit-parser` | `serde-saphyr` |
//! |---|---|---|---|
//! | `"b"#comment`, `[b]#comment` | `"b"`, `["b"]` | refused | refused |
//! | `[-]` | `["-"]` | refused | refused |
//! | `[?b]` | `[{"b": null}]` | `["?b"]` | `["?b"]` |
//! | a literal block that ends the file without a line break | `"text"` | `"text"` | `"text\n"` |
//! | `1e999` | `"1e999"` | `"1e999"` | `"inf"` |

mod aliases;
mod node;
mod read;
mod rewrite;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::{content::Content, format::ParseError};

const NOT_YAML: &str = "not YAML";

const INVALID_MERGE: &str = "a merge key `<<` whose value is no map";

const TOO_DEEP: &str = "nested too deeply";

/// The largest product of opening brackets and bytes for which libyaml gets text with unchecked
/// nesting. For each token, libyaml visits all open brackets.
const UNCHECKED_WORK_MAX: usize = 1 << 27;

/// Parses all documents of a file. Empty ones are left out.
pub(super) fn parse(text: &str) -> Result<Content, ParseError> {
    let brackets = text.matches(['[', '{']).count();
    if brackets.saturating_mul(text.len()) > UNCHECKED_WORK_MAX {
        let rewritten = rewrite::rewrite(text)?;
        // Only libyaml ends a line, and so a comment, at these characters.
        if text.contains(['\u{85}', '\u{2028}', '\u{2029}']) {
            return read::read(&rewritten);
        }
    }

    if may_be_misread(text)
        && let Ok(rewritten) = rewrite::rewrite(text)
        && let Ok(content) = read::read(&rewritten)
    {
        return Ok(content);
    }

    match read::read(text) {
        Err((_, _, NOT_YAML | INVALID_MERGE)) => read::read(&rewrite::rewrite(text)?),
        read => read,
    }
}

/// `serde_yaml_ng` rounds the longest integers, and confuses anchors after one is defined again.
fn may_be_misread(text: &str) -> bool {
    let words = text.split(|c: char| c.is_whitespace() || "[]{},:".contains(c));
    let is_anchor = |word: &&str| word.starts_with('&') && !word.ends_with('&');
    let mut anchors = words.clone().filter(is_anchor);
    let mut known = BTreeSet::new();
    words.clone().any(rewrite::is_long_integer) || !anchors.all(|anchor| known.insert(anchor))
}
