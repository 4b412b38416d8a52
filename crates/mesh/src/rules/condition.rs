//! [`Condition`]: what a call must satisfy.

use http::HeaderMap;

use super::PathRegex;

/// A request from a member of the mesh.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The service in the caller's certificate.
    pub caller: &'a str,
    /// The HTTP method.
    pub method: &'a str,
    /// The path as it was sent, without the query.
    pub path: &'a str,
    /// The headers.
    pub headers: &'a HeaderMap,
}

/// A condition on a [`Call`].
#[derive(Debug)]
pub enum Condition {
    /// All of these hold. Without any, it is true.
    All(Vec<Self>),
    /// One of these holds. Without any, it is false.
    Any(Vec<Self>),
    /// This does not hold.
    Not(Box<Self>),
    /// The caller is this service.
    Caller(String),
    /// The request has this method, in any letter case.
    Method(String),
    /// The whole path matches.
    Path(PathRegex),
    /// The request has this header.
    Header(String),
}

impl Condition {
    /// Whether the call satisfies the condition.
    pub fn holds(&self, call: &Call<'_>) -> bool {
        match self {
            Self::All(all) => all.iter().all(|it| it.holds(call)),
            Self::Any(any) => any.iter().any(|it| it.holds(call)),
            Self::Not(inner) => !inner.holds(call),
            Self::Caller(service) => service == call.caller,
            Self::Method(method) => method.eq_ignore_ascii_case(call.method),
            Self::Path(regex) => regex.matches(call.path),
            Self::Header(name) => call.headers.contains_key(name),
        }
    }
}

/// The names of a header with `-` or `_` in each place. CGI and WSGI do not tell them apart.
pub fn header_spellings(name: &str) -> Vec<String> {
    let Some((first, rest)) = name.split_once('-') else {
        return vec![name.to_owned()];
    };
    let spell = |rest: String| ['-', '_'].map(|separator| format!("{first}{separator}{rest}"));
    header_spellings(rest).into_iter().flat_map(spell).collect()
}
