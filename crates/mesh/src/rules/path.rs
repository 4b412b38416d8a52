//! [`PathRegex`]: a path pattern, in the syntax that Rust's `regex` and Envoy's RE2 have in common.
//!
//! The service behind a sidecar gets the path unchanged, and its router is unknown. So a pattern that
//! allows matches only the plain spelling, and a pattern that denies matches all spellings:
//!
//! | path | `allow: /a/{x}` | `deny: /a/{x}` |
//! |---|---|---|
//! | `/a/1` | matches | matches |
//! | `/A/1`, `/%61/1`, `//a/1/`, `/a;v=2/1`, `/a%2F1` | – | matches |
//! | `/a/1%2Fb` | – | matches |
//!
//! These are deliberately not the patterns of `catena_middleware::path`. Those accept `*`, `:id` and
//! percent encoding, which are errors here. They also refuse `/{id}/{id}`, which stored rules can contain.

use std::sync::OnceLock;

use regex::Regex;

/// The paths of health checks. Rules do not apply to them, or callers would eject healthy instances.
const PROBES: [&str; 4] = [
    "/healthz",
    "/readyz",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
];

/// The longest pattern. Its expression is about ten times as long.
const PATTERN_BYTES_MAX: usize = 256;

/// What a router may read as a slash.
const SLASH: &str = r"(?:/|\\|%2[fF]|%5[cC])";

/// Parameters of a segment, which servlet containers drop.
const PARAMETERS: &str = "(?:(?:;|%3[bB])[^/]*)?";

/// A segment without anything that a router may read as a slash.
const PLAIN_SEGMENT: &str = r"(?:[^/\\%]|%[^25/]|%2[^fF/]|%5[^cC/])+";

/// An expression that must match the whole path.
#[derive(Debug)]
pub struct PathRegex {
    source: String,
    /// Compiled at the first use, because the control plane needs only the source.
    compiled: OnceLock<Regex>,
}

enum Segment<'a> {
    Literal(&'a str),
    One,
    Rest,
}

impl PathRegex {
    fn new(source: String) -> Self {
        let compiled = OnceLock::new();
        Self { source, compiled }
    }

    /// Says why a text is no pattern.
    pub(super) fn check(pattern: &str) -> Result<(), &'static str> {
        segments(pattern).map(drop)
    }

    /// Matches the plain spelling of a checked pattern.
    pub(super) fn plain(pattern: &str) -> Self {
        let part = |segment| match segment {
            Segment::Literal(text) => format!("/{}", String::from_iter(text.chars().map(escaped))),
            Segment::One => format!("/{PLAIN_SEGMENT}"),
            Segment::Rest => "(?:/.*)?".to_owned(),
        };
        let segments = segments(pattern).unwrap_or_default();
        Self::new(segments.into_iter().map(part).collect())
    }

    /// Matches all spellings of a checked pattern.
    pub(super) fn all_spellings(pattern: &str) -> Self {
        let separator = format!("(?:{PARAMETERS}{SLASH})+");
        let part = |segment| match segment {
            Segment::Literal("") => String::new(),
            Segment::Literal(text) => {
                separator.clone() + &String::from_iter(text.chars().map(spellings))
            }
            Segment::One => format!("{separator}[^/]+"),
            Segment::Rest => format!("(?:{separator}.*)?"),
        };
        let segments = segments(pattern).unwrap_or_default();
        let parts = String::from_iter(segments.into_iter().map(part));
        // For some routers, a semicolon begins the query.
        Self::new(format!("{parts}{SLASH}*(?:(?:;|%3[bB]).*)?"))
    }

    /// Matches paths with `.` or `..` as a segment, which could lead out of any pattern.
    pub(super) fn dot_segments() -> Self {
        let end = format!("(?:(?:{SLASH}|;|%3[bB]).*)?");
        Self::new(format!(r".*{SLASH}(?:\.|%2[eE]){{1,2}}{end}"))
    }

    /// Matches the paths of health checks.
    pub(super) fn probes() -> Self {
        Self::new(PROBES.join("|").replace('.', r"\."))
    }

    /// Matches paths that are text. In RE2, no expression matches bytes that are not UTF-8.
    pub(super) fn text() -> Self {
        Self::new("/.*".to_owned())
    }

    /// The expression.
    pub fn source(&self) -> &str {
        &self.source
    }

    pub(super) fn matches(&self, path: &str) -> bool {
        let compile = || Regex::new(&format!("^(?:{})$", self.source));
        let compile = || compile().expect("all literals are escaped, and their length is limited");
        self.compiled.get_or_init(compile).is_match(path)
    }
}

fn segments(pattern: &str) -> Result<Vec<Segment<'_>>, &'static str> {
    let path = pattern.strip_prefix('/');
    let path = path.ok_or("expected a path that begins with /, such as /orders/{id}")?;
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err("expected at most 256 characters");
    }
    let is_literal = |c: char| c.is_ascii_alphanumeric() || "-._~:@!$&'()+,=".contains(c);
    let (mut texts, mut segments) = (path.split('/').peekable(), Vec::new());
    while let Some(text) = texts.next() {
        let is_last = texts.peek().is_none();
        let name = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
        segments.push(match name {
            Some(name) if name.starts_with('*') && is_last => Segment::Rest,
            Some(name) if name.starts_with('*') => return Err("{*rest} must be the last segment"),
            Some(_) => Segment::One,
            None if text.contains('*') => {
                return Err("write {name} for one segment, or {*rest} for all further ones");
            }
            None if matches!(text, "." | "..") || (text.is_empty() && !is_last) => {
                return Err("expected a path without //, /./ and /../");
            }
            None if text.starts_with(':') => return Err("write a parameter as {name}"),
            None if text.chars().all(is_literal) => Segment::Literal(text),
            None => return Err("expected a path in ASCII, without a query, spaces, % and ;"),
        });
    }
    Ok(segments)
}

fn escaped(c: char) -> String {
    match c.is_ascii_alphanumeric() {
        true => c.to_string(),
        false => format!(r"\x{:02x}", u32::from(c)),
    }
}

/// A character in both cases, plain or percent-encoded.
fn spellings(c: char) -> String {
    let [lower, upper] = [c.to_ascii_lowercase(), c.to_ascii_uppercase()].map(u32::from);
    format!("(?i:{}|%{lower:02x}|%{upper:02x})", escaped(c))
}
