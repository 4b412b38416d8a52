//! [`PathPattern`]: a path with parameters.

use std::borrow::Cow;

use catena_text::percent_decode_lossy;

use super::{overlap::spell, spelling::fold_case};
use crate::admit::target::decode;

/// The most segments of a pattern. It limits the depth of the recursion in `tree.rs`.
const SEGMENTS_MAX: usize = 64;

/// Characters that have a meaning in globs, regular expressions or the patterns of other routers.
const FOREIGN_CHARACTERS: [char; 8] = ['*', '<', '>', '[', ']', '\\', '|', '^'];

/// Whether a character has no width. Web pages insert these to allow a line break.
fn is_invisible(character: char) -> bool {
    matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// A rule for a copied path must match what its author sees. In other scripts than Latin, such a
/// character can be a part of a word, and stays.
fn as_seen(segment: &str) -> String {
    let visible = segment.replace(is_invisible, "");
    if visible.is_ascii() {
        visible
    } else {
        segment.to_owned()
    }
}

/// A path with parameters: `/items/{id}`, or `/files/{*rest}` for `/files` and all paths below it. The
/// [module](super) lists the aliases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathPattern {
    text: String,
    segments: Vec<Segment>,
    /// Whether a parameter is written without braces.
    uses_alias: bool,
}

/// The part of a pattern between two slashes.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    /// Exactly this text. Its percent encoding is already decoded.
    Literal(String),
    /// `{name}`: any text that is not empty. The name of `*` is empty.
    Parameter(String),
    /// `{*name}`: the rest of the path, which can be empty. The name of `*` and `**` is empty.
    Rest(String),
}

impl Segment {
    /// Parses literal text, or a parameter in braces.
    pub fn parse(text: &str) -> Option<Self> {
        let Some(name) = text.strip_prefix('{') else {
            let is_literal = !text.contains(['{', '}', '?', '#'])
                && text != "."
                && text != ".."
                && decode(text).is_some();
            let decoded = decode_segment(text).filter(|_| is_literal)?;
            return Some(Self::Literal(decoded.into_owned()));
        };
        let name = name.strip_suffix('}')?;
        let (name, is_rest) = match name.strip_prefix('*') {
            Some(name) => (name, true),
            None => (name, false),
        };
        is_name(name).then(|| match is_rest {
            true => Self::Rest(name.to_owned()),
            false => Self::Parameter(name.to_owned()),
        })
    }

    /// Parses a parameter as Gin, Echo and Spring write it.
    ///
    /// Routers disagree on `*` at the end of a path. It stands for the whole rest here, so that an
    /// access rule for `/admin/*` leaves no path below `/admin` open.
    pub fn parse_alias(text: &str, is_last: bool) -> Option<Self> {
        match text.split_at_checked(1)? {
            ("*", "") if !is_last => Some(Self::Parameter(String::new())),
            ("*", "" | "*") => Some(Self::Rest(String::new())),
            ("*", name) if is_name(name) => Some(Self::Rest(name.to_owned())),
            (":", name) if is_name(name) => Some(Self::Parameter(name.to_owned())),
            _ => None,
        }
    }

    fn name(&self) -> Option<&str> {
        match self {
            Self::Literal(_) => None,
            Self::Parameter(name) if name.is_empty() => None,
            Self::Parameter(name) | Self::Rest(name) => Some(name),
        }
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
    !text.is_empty() && text.chars().all(is_allowed)
}

/// Whether a literal segment looks like a pattern in another syntax, or has stray white space.
fn is_foreign(text: &str) -> bool {
    text.contains(FOREIGN_CHARACTERS)
        || text.contains(".+")
        || text.starts_with(':')
        || text.ends_with('$')
        || text.trim() != text
}

/// Decodes the percent encoding of a segment. An encoded slash stays encoded, because it does not
/// separate segments. Returns `None` if an escape is invalid. Bytes that are not UTF-8 are replaced, so
/// that parameters match them, and no rule is skipped.
pub(super) fn decode_segment(text: &str) -> Option<Cow<'_, str>> {
    match text.contains('%') {
        true => Some(percent_decode_lossy(text)?.replace('/', "%2F").into()),
        false => Some(text.into()),
    }
}

impl PathPattern {
    /// Parses a pattern. Returns `None` if it is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        let text = &Vec::from_iter(text.split('/').map(as_seen)).join("/");
        // Misplaced aliases, as in `/a/**/b`, are literal text, and the pattern has a warning.
        Self::parse_with(text, true).or_else(|| Self::parse_with(text, false))
    }

    fn parse_with(text: &str, allows_aliases: bool) -> Option<Self> {
        let mut pattern = Self {
            text: text.to_owned(),
            segments: Vec::new(),
            uses_alias: false,
        };

        let mut texts = text.strip_prefix('/')?.split('/').peekable();
        while let Some(text) = texts.next() {
            if pattern.segments.len() == SEGMENTS_MAX {
                return None;
            }
            let alias = Segment::parse_alias(text, texts.peek().is_none());
            let alias = alias.filter(|_| allows_aliases);
            pattern.uses_alias |= alias.is_some();
            let segment = alias.or_else(|| Segment::parse(text))?;
            pattern.segments.push(segment);
        }

        let names: Vec<_> = pattern.names().collect();
        let mut numbered = names.iter().enumerate();
        let has_duplicate_name = numbered.any(|(index, name)| names[..index].contains(name));
        let (_last, others) = pattern.segments.split_last()?;
        let has_rest_before_end = others
            .iter()
            .any(|segment| matches!(segment, Segment::Rest(_)));
        (!has_duplicate_name && !has_rest_before_end).then_some(pattern)
    }

    /// What to write instead, if a part of the pattern looks like a wildcard but is literal text.
    pub fn warning(&self) -> Option<&'static str> {
        let mut segments = self.text.split('/').skip(1).zip(&self.segments);
        let has_foreign_syntax = segments
            .any(|(text, segment)| matches!(segment, Segment::Literal(_)) && is_foreign(text));
        has_foreign_syntax.then_some(
            "a part of this path looks like a pattern, but matches only itself: write {id} for a whole segment \
             and {*rest} at the end, each name once; percent-encode a character that is meant literally",
        )
    }

    pub(super) fn of_segments(segments: Vec<Segment>) -> Self {
        Self {
            text: spell(&segments),
            segments,
            uses_alias: false,
        }
    }

    /// The pattern that matches all paths.
    #[doc(hidden)]
    pub fn catch_all() -> Self {
        Self::of_segments(vec![Segment::Rest(String::new())])
    }

    /// The pattern without empty segments, as restrictions match it.
    #[doc(hidden)]
    pub fn normalized(&self) -> Self {
        let empty = Segment::Literal(String::new());
        let mut segments = self.segments.clone();
        segments.retain(|segment| *segment != empty);
        if segments.is_empty() {
            segments.push(empty);
        }
        Self::of_segments(segments)
    }

    /// The pattern with its literal segments in lower case.
    pub(super) fn folded(&self) -> Self {
        let mut folded = self.clone();
        for segment in &mut folded.segments {
            if let Segment::Literal(text) = segment {
                // An encoded slash stays as `decode_segment` writes it.
                *text = fold_case(text).replace("%2f", "%2F");
            }
        }
        folded
    }

    pub(super) fn uses_alias(&self) -> bool {
        self.uses_alias
    }

    /// Whether the first segment is literal text, as in `/users/{id}` but not in `/{*rest}`.
    #[doc(hidden)]
    pub fn starts_with_literal(&self) -> bool {
        matches!(self.segments.first(), Some(Segment::Literal(_)))
    }

    /// The pattern as it is written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    #[doc(hidden)]
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// The names of the parameters. `*` or `**` at the end has the empty name.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.segments.iter().filter_map(Segment::name)
    }

    /// The pattern without the names of its parameters. Patterns that match the same paths have the
    /// same shape.
    pub fn shape(&self) -> String {
        let segments = self.segments.iter().map(|segment| match segment {
            Segment::Literal(text) => text.as_str(),
            Segment::Parameter(_) => "{}",
            Segment::Rest(_) => "{*}",
        });
        segments.collect::<Vec<_>>().join("/")
    }

    /// Returns the names and values of the parameters. The path must match the pattern. The values keep
    /// their percent encoding.
    pub fn parameters<'a>(&'a self, path: &'a str) -> Vec<(&'a str, &'a str)> {
        let mut rest = path.strip_prefix('/').unwrap_or(path);
        let mut found = Vec::new();
        for segment in &self.segments {
            let (value, others) = rest.split_once('/').unwrap_or((rest, ""));
            match segment {
                Segment::Literal(_) => {}
                Segment::Parameter(name) if name.is_empty() => {}
                Segment::Parameter(name) => found.push((name.as_str(), value)),
                Segment::Rest(name) => found.push((name.as_str(), rest)),
            }
            rest = others;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> PathPattern {
        PathPattern::parse(text).expect(text)
    }

    #[test]
    fn parameters_keep_their_encoding() {
        let pattern = pattern("/shops/{shop}/files/{*rest}");
        for (path, shop, rest) in [
            ("/shops/a%2Fb/files/x/y%20z", "a%2Fb", "x/y%20z"),
            ("/shops/a/files/", "a", ""),
            ("/shops/a/files", "a", ""),
        ] {
            let expected = [("shop", shop), ("rest", rest)];
            assert_eq!(pattern.parameters(path), expected, "{path}");
        }
    }

    #[test]
    fn names_of_parameters_do_not_change_the_shape() {
        assert_eq!(
            pattern("/a/{x}/{*y}").shape(),
            pattern("/a/{p}/{*q}").shape()
        );
        assert_ne!(pattern("/a/{x}").shape(), pattern("/a/{*x}").shape());
        assert_ne!(pattern("/a").shape(), pattern("/a/").shape());
    }

    #[test]
    fn invalid_patterns_are_refused() {
        let long = "/x".repeat(SEGMENTS_MAX + 1);
        for text in [
            "",
            "a",
            "/{",
            "/{}",
            "/{*}",
            "/{a}b",
            "/b{a}",
            "/{a}/{a}",
            "/{*a}/b",
            "/a?b=c",
            "/a#b",
            "/../a",
            "/%zz",
            "/{a b}",
            "/{id:[0-9]+}",
            &long,
        ] {
            assert_eq!(PathPattern::parse(text), None, "{text}");
        }
    }

    #[test]
    fn aliases_match_the_same_paths() {
        for (alias, plain) in [
            ("/users/:id", "/users/{id}"),
            ("/users/:id/*rest", "/users/{id}/{*rest}"),
            ("/users/*", "/users/{*rest}"),
            ("/users/**", "/users/{*rest}"),
            ("/**", "/{*rest}"),
            ("/*/*/orders/*", "/{a}/{b}/orders/{*rest}"),
        ] {
            assert_eq!(pattern(alias).shape(), pattern(plain).shape(), "{alias}");
            assert_eq!(pattern(alias).warning(), None, "{alias}");
        }
        let pattern = pattern("/:shop/*/**");
        assert_eq!(pattern.parameters("/a/b/c/d"), [("shop", "a"), ("", "c/d")]);
    }

    #[test]
    fn other_syntax_has_a_warning() {
        for text in [
            "/a/*.js",
            "/api*",
            "/a/**/b",
            "/*rest/b",
            "/:a/:a",
            "/{a}/:a",
            "/:id.json",
            "/users/<id>",
            "/users/[id]",
            "/a/.*",
            "/a/(.+)",
            r"/a/\d+",
            "/(a|b)",
            "/a$",
            "/a ",
        ] {
            assert!(pattern(text).warning().is_some(), "{text}");
        }
    }

    #[test]
    fn custom_verbs_and_encoded_characters_are_literal() {
        for (text, shape) in [
            ("/v1/jobs:cancel", "v1/jobs:cancel"),
            ("/Products(1)/$count", "Products(1)/$count"),
            ("/%3Aid/%2A", ":id/*"),
            ("/价格", "价格"),
        ] {
            assert_eq!(pattern(text).shape(), shape);
            assert_eq!(pattern(text).warning(), None, "{text}");
        }
    }

    #[test]
    fn invisible_character_anywhere_changes_nothing() {
        let clean = "/admin/{id}/{*rest}";
        for at in 0..=clean.len() {
            for invisible in ['\u{200b}', '\u{feff}', '\u{ad}'] {
                let mut copied = clean.to_owned();
                copied.insert(at, invisible);
                assert_eq!(pattern(&copied), pattern(clean), "{copied:?}");
            }
        }
    }
}
