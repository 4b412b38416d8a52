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
//! The syntax of patterns is that of [`catena_middleware::path`].

use std::sync::OnceLock;

use catena_middleware::path::{PathPattern, Segment};
use regex::Regex;

/// The paths of health checks. Rules do not apply to them, or callers would eject healthy instances.
pub(super) const PROBES: [&str; 4] = [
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

impl PathRegex {
    fn new(source: String) -> Self {
        let compiled = OnceLock::new();
        Self { source, compiled }
    }

    /// Says why a text is no pattern.
    pub(super) fn check(pattern: &str) -> Result<(), &'static str> {
        segments(pattern).map(drop)
    }

    /// Whether a checked pattern has nothing of another syntax, such as `{id:[0-9]+}` or `.+`.
    pub(super) fn is_understood(pattern: &str) -> bool {
        pattern.split('/').all(is_understood)
    }

    /// Matches the plain spelling of a checked pattern.
    pub(super) fn plain(pattern: &str) -> Self {
        let part = |segment| match segment {
            Segment::Literal(text) => format!("/{}", String::from_iter(text.chars().map(written))),
            Segment::Parameter(_) => format!("/{PLAIN_SEGMENT}"),
            Segment::Rest(_) => "(?:/.*)?".to_owned(),
        };
        let segments = segments(pattern).unwrap_or_default();
        Self::new(segments.into_iter().map(part).collect())
    }

    /// Matches all spellings of a checked pattern.
    pub(super) fn all_spellings(pattern: &str) -> Self {
        let separator = format!("(?:{PARAMETERS}{SLASH})+");
        let part = |segment| match segment {
            Segment::Literal(text) if text.is_empty() => String::new(),
            Segment::Literal(text) => {
                separator.clone() + &String::from_iter(text.chars().map(spellings))
            }
            Segment::Parameter(text) if is_understood(&text) => format!("{separator}[^/]+"),
            // Its author may mean several segments, as with `{path:.*}`.
            Segment::Parameter(_) => format!("{separator}.+"),
            Segment::Rest(_) => format!("(?:{separator}.*)?"),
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

fn segments(pattern: &str) -> Result<Vec<Segment>, &'static str> {
    if !pattern.starts_with('/') {
        return Err("expected a path that begins with /, such as /items/{id}");
    }
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err("expected at most 256 characters");
    }

    let (mut texts, mut segments) = (pattern[1..].split('/').peekable(), Vec::new());
    while let Some(text) = texts.next() {
        let is_last = texts.peek().is_none();
        segments.push(match segment(text, is_last) {
            Some(Segment::Rest(_)) if !is_last => return Err("{*rest} must be the last segment"),
            Some(segment) if is_last || !text.is_empty() => segment,
            Some(_) | None => {
                return Err(
                    "expected segments that are {name}, {*rest} or text, without a query, wildcards, \
                     an encoded /, //, /./ and /../",
                );
            }
        });
    }
    Ok(segments)
}

/// Unlike in a route, the names of parameters do not matter: stored rules can have `/{id}/{id}` or `/{}`.
fn segment(text: &str, is_last: bool) -> Option<Segment> {
    let is_foreign = |c: char| c.is_ascii() && !is_plain(c) && c != ' ';
    match text.strip_prefix('{').and_then(|it| it.strip_suffix('}')) {
        Some(name) if name.starts_with('*') => Some(Segment::Rest(String::new())),
        Some(_) => Some(Segment::Parameter(text.to_owned())),
        None => match Segment::parse_alias(text, is_last).or_else(|| Segment::parse(text))? {
            Segment::Literal(literal) if literal.contains(is_foreign) => None,
            Segment::Literal(_) if text.starts_with(':') || text.trim() != text => None,
            segment => Some(segment),
        },
    }
}

fn is_understood(segment: &str) -> bool {
    let as_in_route = PathPattern::parse(&format!("/{segment}"));
    matches!(segment, "{}" | "{*}") || as_in_route.is_some_and(|path| path.warning().is_none())
}

/// Whether clients write a character without percent encoding.
fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-._~:@!$&'()+,=".contains(c)
}

/// A character as clients write it.
fn written(c: char) -> String {
    match c {
        _ if c.is_ascii_alphanumeric() => c.to_string(),
        _ if is_plain(c) => escaped(c),
        _ => format!("(?:{}|(?i:{}))", escaped(c), encoded(c)),
    }
}

fn escaped(c: char) -> String {
    match c {
        _ if c.is_ascii_alphanumeric() => c.to_string(),
        _ if c.is_ascii() => format!(r"\x{:02x}", u32::from(c)),
        _ => format!(r"\x{{{:x}}}", u32::from(c)),
    }
}

fn encoded(c: char) -> String {
    String::from_iter(c.to_string().bytes().map(|byte| format!("%{byte:02x}")))
}

/// A character in both cases, plain or percent-encoded.
fn spellings(c: char) -> String {
    let [lower, upper] = [c.to_lowercase().next(), c.to_uppercase().next()];
    let [lower, upper] = [lower, upper].map(|case| encoded(case.unwrap_or(c)));
    match encoded(c) {
        own if own == lower || own == upper => format!("(?i:{}|{lower}|{upper})", escaped(c)),
        own => format!("(?i:{}|{own})", escaped(c)),
    }
}
