//! [`Spelling`]: the ways in which a service behind the gateway may read a request.
//!
//! The gateway passes a request on unchanged, and does not know the software of the service. So the
//! rules for all spellings apply.
//!
//! | request | may be read as | for example by |
//! |---|---|---|
//! | `/admin%2Fx` | `/admin/x` | routers that decode the path first |
//! | `/admin\x`, `/admin%5Cx` | `/admin/x` | URL parsers that follow browsers |
//! | `/admin;v=1/x`, `/admin%3Bv=1/x` | `/admin/x` | servlet containers |
//! | `/admin;v=1/x` | `/admin` | routers for which `;` begins the query |
//! | `/ADMIN/x` | `/admin/x` | routers that ignore letter case |
//! | `X-HTTP-Method-Override: DELETE`, `?_method=DELETE` | `DELETE` | frameworks that support HTML forms |
//! | a gRPC call with `PUT` | `POST` | gRPC servers that ignore the method |
//!
//! Paths with dot segments have no spellings here, because [`admit`](crate::admit::target::admit)
//! refuses them.

use std::borrow::Cow;

use http::{HeaderName, Method, Request, header};

use super::PathPattern;
use crate::{
    admit::target::{decode, normalize},
    chain::RouteRules,
    error::{Error, Result, reasons},
    protocol::Protocol,
};

/// The most combinations of a method and a path for one request. Each one costs lookups of rules
/// before the client is authenticated.
const SPELLINGS_MAX: usize = 16;

/// The headers that replace the method of a request.
const OVERRIDE_HEADERS: [&str; 3] = [
    "x-http-method-override",
    "x-http-method",
    "x-method-override",
];

/// The changes that a service may make to a path. It may make any selection of them.
const PATH_CHANGES: [fn(&str) -> String; 7] = [
    without_parameters,
    before_semicolon,
    |path| path.replace("%2F", "/").replace("%2f", "/"),
    |path| path.replace('\\', "/"),
    |path| path.replace("%5C", "/").replace("%5c", "/"),
    |path| without_parameters(&with_plain_semicolons(path)),
    |path| before_semicolon(&with_plain_semicolons(path)),
];

/// The extension of a request for a file that other paths serve too, as `/staff/index.html` does for
/// `/staff/`.
#[derive(Clone, Debug)]
pub struct FileAliases(pub Vec<FileAlias>);

/// Another path of the requested file.
#[derive(Clone, Debug)]
pub struct FileAlias {
    /// The path.
    pub path: String,
    /// If the request's route serves only a part of what the alias's route serves: a path of the latter
    /// that lies beside this part.
    pub beside: Option<String>,
}

impl FileAlias {
    /// The aliases of a request.
    pub fn of<B>(request: &Request<B>) -> &[Self] {
        let aliases = request.extensions().get();
        aliases.map_or(&[], |FileAliases(aliases)| aliases)
    }

    /// Whether a restriction that matches this alias holds for the request. It does not if it matches the
    /// request itself, for which it may have an exception, or if the request's route lies inside it.
    pub fn passes_on<B>(&self, restricted: &PathPattern, request: &Request<B>) -> bool {
        let is_wider = self
            .beside
            .as_ref()
            .is_some_and(|path| restricted.matches(path));
        !is_wider && !restricted.matches(&normalize(request.uri().path()))
    }
}

/// A method and a path for which rules are looked up.
#[derive(Debug)]
pub struct Spelling<'a> {
    pub(super) method: Method,
    pub(super) path: Cow<'a, str>,
    /// Whether the path is in lower case, and matches rules in any case.
    pub(super) ignores_case: bool,
}

impl<'a> Spelling<'a> {
    /// The request as it is written.
    pub fn of<B>(request: &'a Request<B>) -> Self {
        Self::new(request.method(), request.uri().path())
    }

    /// A method and a path as they are written.
    pub fn new(method: &Method, path: &'a str) -> Self {
        Self {
            method: method.clone(),
            path: path.into(),
            ignores_case: false,
        }
    }

    /// The other spellings of a request that is passed on to another service. Fails if there are too
    /// many. `rules_have_capitals` is the result of
    /// [`PathRules::has_capitals`](super::PathRules::has_capitals).
    pub fn others<B>(request: &'a Request<B>, rules_have_capitals: bool) -> Result<Vec<Self>> {
        let path = request.uri().path();
        let is_special = |byte| matches!(byte, b'A'..=b'Z' | b';' | b'%' | b'\\' | 0x80..);
        let is_plain_path = !path.bytes().any(is_special);
        let other_methods = other_methods(request);
        let is_plain = is_plain_path && other_methods.is_empty() && !rules_have_capitals;
        let is_forwarded = |rules: &RouteRules| rules.is_forwarded;
        if is_plain || !request.extensions().get().is_some_and(is_forwarded) {
            return Ok(Vec::new());
        }

        let other_paths = other_paths(path);
        if (other_methods.len() + 1) * (other_paths.len() + 1) > SPELLINGS_MAX {
            let cause = "services could read the method and the path in too many ways";
            return Err(Error::of(&reasons::INVALID_PATH).with_source(cause));
        }

        let mut spellings = Vec::new();
        let other_paths = other_paths.into_iter().map(Cow::Owned);
        for text in [Cow::Borrowed(path)].into_iter().chain(other_paths) {
            let folded = match is_plain_path {
                true => text.clone(),
                false => fold_path(&text).into(),
            };
            for method in [request.method()].into_iter().chain(&other_methods) {
                let spelling = |path: &Cow<'a, str>, ignores_case| Self {
                    method: method.clone(),
                    path: path.clone(),
                    ignores_case,
                };
                if method != request.method() || text != path {
                    spellings.push(spelling(&text, false));
                }
                if rules_have_capitals || folded != text {
                    spellings.push(spelling(&folded, true));
                }
            }
        }
        Ok(spellings)
    }

    /// The method.
    pub fn method(&self) -> &Method {
        &self.method
    }
}

/// The methods that a service may use in place of that of the request. The search ends at
/// [`SPELLINGS_MAX`].
fn other_methods<B>(request: &Request<B>) -> Vec<Method> {
    let mut methods = Vec::new();
    let mut add = |names: &[u8]| {
        for name in names.split(|byte| *byte == b',') {
            if methods.len() < SPELLINGS_MAX
                && let Ok(method) = Method::from_bytes(&name.trim_ascii().to_ascii_uppercase())
                && method != request.method()
                && !methods.contains(&method)
            {
                methods.push(method);
            }
        }
    };

    for (name, value) in request.headers() {
        if is_override_header(name) {
            add(value.as_bytes());
        } else if name == header::CONTENT_TYPE
            && request.method() != Method::POST
            && Protocol::of(request) == Protocol::Grpc
        {
            add(b"POST");
        }
    }

    let query = request.uri().query().into_iter();
    for pair in query.flat_map(|query| query.split(['&', ';'])) {
        if let Some((name, value)) = pair.split_once('=')
            && is_override_parameter(name)
            && let Some(value) = decode(&value.replace('+', " "))
        {
            add(value.as_bytes());
        }
    }
    methods
}

/// `_` in a name counts as `-`, because some frameworks do not distinguish them.
fn is_override_header(name: &HeaderName) -> bool {
    let name = name.as_str();
    let is_same = |(byte, known)| byte == known || (byte, known) == (b'_', b'-');
    let mut known = OVERRIDE_HEADERS.into_iter();
    known.any(|known| name.len() == known.len() && name.bytes().zip(known.bytes()).all(is_same))
}

/// PHP reads `.` in a name as `_`.
fn is_override_parameter(name: &str) -> bool {
    let is_known = |name: &str| matches!(name, "_method" | ".method");
    is_known(name) || (name.contains('%') && decode(name).is_some_and(|name| is_known(&name)))
}

/// The results of all selections of [`PATH_CHANGES`]. The search ends at [`SPELLINGS_MAX`].
fn other_paths(path: &str) -> Vec<String> {
    let mut paths: Vec<String> = Vec::new();
    if !path.contains([';', '%', '\\']) {
        return paths;
    }

    for change in PATH_CHANGES {
        let known = [path].into_iter().chain(paths.iter().map(String::as_str));
        for changed in known.map(change).collect::<Vec<_>>() {
            if changed != path && !paths.contains(&changed) {
                paths.push(changed);
            }
        }
        if paths.len() >= SPELLINGS_MAX {
            break;
        }
    }
    paths
}

fn without_parameters(path: &str) -> String {
    let segments: Vec<_> = path.split('/').flat_map(|s| s.split(';').next()).collect();
    segments.join("/")
}

fn before_semicolon(path: &str) -> String {
    path.split(';').next().unwrap_or(path).to_owned()
}

fn with_plain_semicolons(path: &str) -> String {
    path.replace("%3B", ";").replace("%3b", ";")
}

/// Converts a path to lower case, including its percent-encoded letters.
fn fold_path(path: &str) -> String {
    if !path.contains('%') {
        return fold_case(path);
    }
    let segments = path.split('/').map(|segment| match decode(segment) {
        Some(text) => fold_case(&text).replace('%', "%25").replace('/', "%2F"),
        None => segment.to_owned(),
    });
    segments.collect::<Vec<_>>().join("/")
}

/// Converts a text to lower case by way of upper case. So `ſ` becomes `s`, as it does for services
/// that compare paths in upper case.
pub(super) fn fold_case(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let upper = text.chars().flat_map(char::to_uppercase);
    upper.filter_map(|c| c.to_lowercase().next()).collect()
}
