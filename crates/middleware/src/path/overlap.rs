//! How the requests of two rules relate: those of one lie inside those of the other, or they overlap.
//!
//! A rule that lies inside a restriction is an exception to it. A rule that only overlaps it is none, so
//! the restriction holds.

use http::Method;

use super::{HostPatterns, PathPattern, Segment};

/// The requests that a rule is for.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// Their path.
    pub path: &'a PathPattern,
    /// Their hosts.
    pub hosts: &'a HostPatterns,
    /// Their methods; empty for all.
    pub methods: &'a [Method],
}

/// The methods that a check tries for a rule without `methods`.
const USUAL_METHODS: [Method; 6] = [
    Method::GET,
    Method::POST,
    Method::PUT,
    Method::PATCH,
    Method::DELETE,
    Method::OPTIONS,
];

impl Scope<'_> {
    /// Whether the rule is for a method. `GET` includes `HEAD`.
    pub fn accepts(self, method: &Method) -> bool {
        self.methods.is_empty()
            || self.methods.contains(method)
            || (method == Method::HEAD && self.methods.contains(&Method::GET))
    }

    /// The methods that both rules are for. If both are for all methods, these are the usual ones.
    pub fn shared_methods(self, other: Scope<'_>) -> Vec<Method> {
        let mut shared = Vec::new();
        for method in USUAL_METHODS
            .iter()
            .chain(self.methods)
            .chain(other.methods)
        {
            if self.accepts(method) && other.accepts(method) && !shared.contains(method) {
                shared.push(method.clone());
            }
        }
        shared
    }
}

impl PathPattern {
    /// Whether this pattern matches every path that the other one matches.
    #[doc(hidden)]
    pub fn covers(&self, other: &Self) -> bool {
        covers(self.segments(), other.segments())
    }

    /// The pattern for the paths that both patterns match.
    #[doc(hidden)]
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        intersection(self.segments(), other.segments()).map(Self::of_segments)
    }

    /// Whether it matches all paths.
    #[doc(hidden)]
    pub fn is_catch_all(&self) -> bool {
        matches!(self.segments(), [Segment::Rest(_)])
    }

    /// A path that matches, with `unnamed` in place of each parameter. Below a fixed folder, it has one entry.
    #[doc(hidden)]
    pub fn example(&self, unnamed: &str) -> String {
        let mut segments = self.segments().to_vec();
        if let [.., Segment::Literal(_), last @ Segment::Rest(_)] | [last @ Segment::Rest(_)] =
            &mut segments[..]
        {
            *last = Segment::Parameter(String::new());
        }
        example(&segments, unnamed)
    }

    /// Whether this pattern matches a path.
    #[doc(hidden)]
    pub fn matches(&self, path: &str) -> bool {
        let literal = |text| {
            Some(Segment::Literal(
                super::pattern::decode_segment(text)?.into(),
            ))
        };
        let segments: Option<Vec<_>> = path.split('/').skip(1).map(literal).collect();
        segments.is_some_and(|segments| covers(self.segments(), &segments))
    }
}

/// The shortest path that matches a pattern, with `unnamed` in place of each parameter.
pub(super) fn example(segments: &[Segment], unnamed: &str) -> String {
    let texts = segments.iter().filter_map(|segment| match segment {
        Segment::Literal(text) => Some(text.replace('%', "%25").replace("%252F", "%2F")),
        Segment::Parameter(_) => Some(unnamed.to_owned()),
        Segment::Rest(_) => None,
    });
    format!("/{}", Vec::from_iter(texts).join("/"))
}

/// A pattern as users write it.
pub(super) fn spell(segments: &[Segment]) -> String {
    let texts = segments
        .iter()
        .enumerate()
        .map(|(index, segment)| match segment {
            Segment::Literal(text) => text.clone(),
            Segment::Parameter(_) => format!("{{p{}}}", index + 1),
            Segment::Rest(_) => "{*rest}".to_owned(),
        });
    format!("/{}", Vec::from_iter(texts).join("/"))
}

pub(super) fn covers(wide: &[Segment], narrow: &[Segment]) -> bool {
    match (wide, narrow) {
        ([], []) | ([Segment::Rest(_), ..], _) => true,
        ([], _) | (_, []) => false,
        ([first, wide @ ..], [second, narrow @ ..]) => {
            covers_segment(first, second) && covers(wide, narrow)
        }
    }
}

fn covers_segment(wide: &Segment, narrow: &Segment) -> bool {
    match (wide, narrow) {
        (Segment::Parameter(_), Segment::Parameter(_)) => true,
        (Segment::Parameter(_), Segment::Literal(text)) => !text.is_empty(),
        _ => wide == narrow,
    }
}

/// The pattern for the paths that both patterns match.
fn intersection(left: &[Segment], right: &[Segment]) -> Option<Vec<Segment>> {
    match (left, right) {
        ([Segment::Rest(_), ..], rest) | (rest, [Segment::Rest(_), ..]) => Some(rest.to_vec()),
        ([], []) => Some(Vec::new()),
        ([], _) | (_, []) => None,
        ([first, left @ ..], [second, right @ ..]) => {
            let narrower = match covers_segment(first, second) {
                true => second,
                false => covers_segment(second, first).then_some(first)?,
            };
            let mut segments = intersection(left, right)?;
            segments.insert(0, narrower.clone());
            Some(segments)
        }
    }
}
