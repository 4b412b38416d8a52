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

impl Scope<'_> {
    /// A request that both are for, such as `GET /api/actuator`, if they overlap in part. There is none
    /// if one of `all` rules lies inside both, and takes these requests.
    pub fn overlap(self, other: Scope<'_>, all: &[Scope<'_>]) -> Option<String> {
        if other.path.covers(self.path) {
            return None;
        }
        let shared = intersection(self.path.segments(), other.path.segments())?;
        let mut methods = self
            .methods
            .iter()
            .chain(other.methods)
            .chain([&Method::GET]);
        let method = methods.find(|method| self.accepts(method) && other.accepts(method))?;

        let is_exception = |rule: &Scope<'_>, host: &str| {
            rule.accepts(method)
                && rule.hosts.rank(host) >= self.hosts.rank(host)
                && covers(rule.path.segments(), &shared)
                && covers(&shared, rule.path.segments())
        };
        let mut hosts = self.hosts.shared_with(other.hosts).into_iter();
        let host = hosts.find(|host| !all.iter().any(|rule| is_exception(rule, host)))?;
        Some(format!("{method} {host}{}", example(&shared)))
    }

    /// A warning for `other`, if it ends this restriction of some methods without naming them. An
    /// exception for one exact path, such as a login, is probably meant.
    pub fn lost_method(self, other: Scope<'_>, all: &[Scope<'_>]) -> Option<String> {
        let is_exact = other
            .path
            .segments()
            .iter()
            .all(|segment| matches!(segment, Segment::Literal(_)));
        let is_inside = self.path.covers(other.path) && !other.path.covers(self.path);
        if self.methods.is_empty() || !other.methods.is_empty() || is_exact || !is_inside {
            return None;
        }

        let mut hosts = self.hosts.shared_with(other.hosts).into_iter();
        let host = hosts.find(|host| other.hosts.rank(host) >= self.hosts.rank(host))?;
        let is_named = |method: &Method| {
            all.iter().any(|rule| {
                rule.methods.contains(method)
                    && rule.hosts == other.hosts
                    && rule.path.shape() == other.path.shape()
            })
        };
        let method = self.methods.iter().find(|method| !is_named(method))?;
        Some(format!(
            "{method} {host}{} escapes the restriction of {method} for {}: list the `methods` here, \
             or repeat the restriction for this path",
            example(other.path.segments()),
            self.path.as_str()
        ))
    }

    /// A warning if the path ends with a slash, like a location of nginx, and none of `all` rules is for
    /// the paths below it.
    pub fn uncovered_folder(self, all: &[Scope<'_>]) -> Option<String> {
        let path = self.path.as_str();
        if path == "/" || !path.ends_with('/') {
            return None;
        }

        let meant = PathPattern::parse(&format!("{path}{{*rest}}"))?;
        let has_rule = all
            .iter()
            .any(|rule| rule.hosts == self.hosts && rule.path.shape() == meant.shape());
        (!has_rule).then(|| {
            format!(
                "{path} restricts only this one path, and not {}x: write {}",
                example(self.path.segments()),
                meant.as_str()
            )
        })
    }

    fn accepts(self, method: &Method) -> bool {
        self.methods.is_empty() || self.methods.contains(method)
    }
}

impl PathPattern {
    /// Whether this pattern matches every path that the other one matches.
    #[doc(hidden)]
    pub fn covers(&self, other: &Self) -> bool {
        covers(self.segments(), other.segments())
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

/// A path that matches a pattern.
fn example(segments: &[Segment]) -> String {
    let texts = segments.iter().filter_map(|segment| match segment {
        Segment::Literal(text) => Some(text.as_str()),
        Segment::Parameter(_) => Some("x"),
        Segment::Rest(_) => None,
    });
    format!("/{}", Vec::from_iter(texts).join("/"))
}

fn covers(wide: &[Segment], narrow: &[Segment]) -> bool {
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
