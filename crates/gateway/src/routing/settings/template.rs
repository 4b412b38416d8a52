//! [`Template`]: a text with placeholders for parts of a request.

use catena_middleware::{
    RequestContext,
    observe::Peer,
    path::{PathPattern, host},
    serve::OverTls,
};
use http::Request;

const NAMES: [&str; 5] = ["host", "path", "scheme", "client", "trace-id"];

/// What a template may have, for errors.
pub(super) const PLACEHOLDERS: &str = "only the placeholders {host}, {path}, {scheme}, {client}, {trace-id} and the parameters of `path`";

/// A text such as `https://{host}/items/{id}`. Braces around anything but a name are text, as in JSON.
#[derive(Clone, Debug)]
pub(in crate::routing) struct Template {
    pub(in crate::routing) text: String,
    /// Texts, each followed by the name of a placeholder.
    parts: Vec<(String, Option<String>)>,
}

impl Template {
    /// `None` if a placeholder is unknown.
    pub(super) fn parse(text: &str, path: &PathPattern) -> Option<Self> {
        let is_name = |name: &str| {
            !name.is_empty()
                && name
                    .chars()
                    .all(|c| c.is_alphanumeric() || "*-_.".contains(c))
        };

        let mut parts = Vec::new();
        for piece in text.split_inclusive('}') {
            let placeholder = piece
                .strip_suffix('}')
                .and_then(|piece| piece.rsplit_once('{'));
            let Some((before, name)) = placeholder.filter(|(_, name)| is_name(name)) else {
                parts.push((piece.to_owned(), None));
                continue;
            };
            let name = name.trim_start_matches('*');
            path.names().chain(NAMES).find(|known| *known == name)?;
            parts.push((before.to_owned(), Some(name.to_owned())));
        }

        Some(Self {
            text: text.to_owned(),
            parts,
        })
    }

    /// Whether it is a path or a URL. No parameter may be a part of the host, or a link could redirect
    /// to any site.
    pub(super) fn is_location(&self, path: &PathPattern) -> bool {
        let example = |name: &str| match name {
            _ if path.names().any(|known| known == name) => "@",
            "path" => "/",
            "scheme" => "https",
            _ => "name",
        };

        let sample = self.join(|name| example(name).to_owned());
        let after_scheme = ["https://", "http://"]
            .iter()
            .find_map(|scheme| sample.strip_prefix(scheme));
        let is_complete = match after_scheme.and_then(|rest| rest.split(['/', '?', '#']).next()) {
            Some(host) => !host.is_empty() && !host.contains('@'),
            None => sample.starts_with('/') && !self.text.starts_with("//"),
        };
        is_complete
            && sample.bytes().all(|byte| byte.is_ascii_graphic())
            && !sample.contains(['*', '{', '}'])
            && !sample.contains("/:")
    }

    pub(super) fn is_fixed(&self) -> bool {
        self.parts.iter().all(|(_, name)| name.is_none())
    }

    pub(in crate::routing) fn fill<B>(&self, path: &PathPattern, request: &Request<B>) -> String {
        self.join(|name| value(name, path, request).unwrap_or_default())
    }

    fn join(&self, value: impl Fn(&str) -> String) -> String {
        let mut text = String::new();
        for (before, name) in &self.parts {
            text.push_str(before);
            let value = name.as_deref().map(&value).unwrap_or_default();
            // These characters are plain in a path, but not in a query.
            match text.contains('?') {
                true => text.push_str(&value.replace('&', "%26").replace('+', "%2B")),
                false => text.push_str(&value),
            }
        }
        text
    }
}

fn value<B>(name: &str, path: &PathPattern, request: &Request<B>) -> Option<String> {
    let mut parameters = path.parameters(request.uri().path()).into_iter();
    if let Some((_, value)) = parameters.find(|(known, _)| *known == name) {
        return Some(value.to_owned());
    }

    let extensions = request.extensions();
    match name {
        "host" => host(request),
        "path" => Some(request.uri().path().to_owned()),
        "scheme" => Some(
            extensions
                .get()
                .map_or("http", |OverTls| "https")
                .to_owned(),
        ),
        "client" => extensions
            .get()
            .map(|Peer(address)| address.ip().to_canonical().to_string()),
        _ => RequestContext::current().map(|context| context.trace().id().to_string()),
    }
}

/// Whether a text has a common variable of nginx, such as `$host` or `$1`.
pub(super) fn has_nginx_variable(text: &str) -> bool {
    let starts = "1 args host http_ proxy_ remote_ request_ scheme server_ upstream_ uri";
    let mut names = text.split('$').skip(1);
    names.any(|name| starts.split(' ').any(|start| name.starts_with(start)))
}
