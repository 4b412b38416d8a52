//! [`PathTemplate`]: the paths of `google.api.http`.

use std::{fmt, ops::Range};

use catena_middleware::{admit::target::decode, path::PathPattern};

/// A path with fields of a message, such as `/v1/{name=shelves/*}/books/{book.id}:archive`.
///
/// A field has one segment, unless it has a pattern. `*` stands for one segment, and `**` at the
/// end for all others. The word after the colon is the verb.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathTemplate {
    text: String,
    /// The length of the start of `text` that has neither fields nor wildcards.
    literal_bytes: usize,
    segments: Vec<Segment>,
    fields: Vec<Field>,
    verb: Option<String>,
}

/// The order of the variants is that in which templates are tried.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Segment {
    Literal(String),
    /// `*`
    One,
    /// `**`
    Rest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Field {
    /// The path of the field in the message.
    name: String,
    segments: Range<usize>,
}

impl PathTemplate {
    /// Parses a template. `None` if it is invalid.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (path, verb) = match text.rsplit_once(':') {
            Some((path, verb)) if !verb.contains(['/', '}']) => (path, Some(verb.to_owned())),
            Some(_) | None => (text, None),
        };

        let (mut segments, mut fields) = (Vec::new(), Vec::new());
        let mut rest = path;
        while !rest.is_empty() {
            rest = rest.strip_prefix('/')?;
            if let Some(field) = rest.strip_prefix('{') {
                let (field, after) = field.split_once('}')?;
                let (name, pattern) = field.split_once('=').unwrap_or((field, "*"));
                let start = segments.len();
                for segment in pattern.split('/') {
                    segments.push(Segment::parse(segment)?);
                }
                fields.push(Field {
                    name: name.to_owned(),
                    segments: start..segments.len(),
                });
                rest = after;
            } else {
                let (segment, after) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                segments.push(Segment::parse(segment)?);
                rest = after;
            }
        }

        let before_last = segments.split_last()?.1;
        (!before_last.contains(&Segment::Rest)).then(|| Self {
            text: text.to_owned(),
            // `**` also matches a path that ends before its slash.
            literal_bytes: path.find(['{', '*']).map_or(path.len(), |end| end - 1),
            segments,
            fields,
            verb,
        })
    }

    /// The fields in a path, decoded. `None` if the path does not match.
    pub(crate) fn parameters(&self, path: &str) -> Option<Vec<(String, String)>> {
        // Most templates do not match, and differ already in their start.
        if !path.starts_with(&self.text[..self.literal_bytes]) && !path.contains('%') {
            return None;
        }

        let path = match &self.verb {
            Some(verb) => path.strip_suffix(verb.as_str())?.strip_suffix(':')?,
            None => path,
        };
        let parts = path.strip_prefix('/')?.split('/');

        let has_rest = self.segments.last() == Some(&Segment::Rest);
        let mut remaining = parts.clone();
        let mut fixed = self
            .segments
            .iter()
            .filter(|segment| **segment != Segment::Rest);
        let fits = fixed.all(|segment| remaining.next().is_some_and(|part| segment.matches(part)));
        if !fits || (!has_rest && remaining.next().is_some()) {
            return None;
        }

        let parts: Vec<&str> = parts.collect();
        let fields = self.fields.iter().map(|field| {
            let Range { start, end } = field.segments;
            let value = match has_rest && end == self.segments.len() {
                true => decode_segments(&parts[start..])?,
                false if end - start == 1 => decode(parts[start])?,
                false => decode_segments(&parts[start..end])?,
            };
            Some((field.name.clone(), value))
        });
        fields.collect()
    }

    /// The key for sorting templates, so that the first one that matches a path is the most
    /// specific.
    pub(crate) fn priority(&self) -> impl Ord + use<> {
        (self.verb.is_none(), self.segments.clone())
    }

    /// Templates that match the same paths have the same shape.
    pub(crate) fn shape(&self) -> impl Eq {
        (&self.segments, &self.verb)
    }

    /// The paths of the fields in the message.
    pub fn field_names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| field.name.as_str())
    }

    /// A pattern that matches all paths of the template. With a verb, it also matches others.
    pub(crate) fn pattern(&self) -> Option<PathPattern> {
        let with_verb = self.verb.as_ref().map(|_| self.segments.len() - 1);
        let segments = self.segments.iter().enumerate();
        let segments = segments.map(|(index, segment)| match segment {
            Segment::Rest => "/{*rest}".to_owned(),
            Segment::Literal(text) if Some(index) != with_verb => format!("/{text}"),
            Segment::Literal(_) | Segment::One => format!("/{{p{index}}}"),
        });
        PathPattern::parse(&segments.collect::<String>())
    }

    /// The path with `{}` for each `*` and `**`, and for each of them the field that it is the whole
    /// value of. For `/v1/{name=shelves/*}/{id}`, they are `/v1/shelves/{}/{}`, none and `id`.
    pub fn wildcards(&self) -> (String, Vec<Option<&str>>) {
        let (mut path, mut names) = (String::new(), Vec::new());
        for (index, segment) in self.segments.iter().enumerate() {
            path.push('/');
            if let Segment::Literal(text) = segment {
                path.push_str(text);
                continue;
            }
            path.push_str("{}");
            let mut fields = self.fields.iter();
            let field = fields.find(|field| field.segments == (index..index + 1));
            names.push(field.map(|field| field.name.as_str()));
        }
        path.extend(self.verb.iter().map(|verb| format!(":{verb}")));
        (path, names)
    }
}

impl fmt::Display for PathTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Segment {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "*" => Some(Self::One),
            "**" => Some(Self::Rest),
            text if text.contains(['*', '{', '}']) => None,
            text => Some(Self::Literal(text.to_owned())),
        }
    }

    fn matches(&self, part: &str) -> bool {
        match self {
            Self::Literal(text) if !part.contains('%') => part == text,
            Self::Literal(text) => decode(part).is_some_and(|part| part == *text),
            Self::One => !part.is_empty(),
            Self::Rest => true,
        }
    }
}

/// Decodes a value of several segments. An encoded slash stays encoded, since it does not separate
/// segments.
fn decode_segments(parts: &[&str]) -> Option<String> {
    let parts = parts.iter().map(|part| {
        let part = part.replace("%2f", "%2F");
        let pieces: Option<Vec<_>> = part.split("%2F").map(decode).collect();
        Some(pieces?.join("%2F"))
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fields as `name=value`, separated by spaces.
    fn parameters(template: &str, path: &str) -> Option<String> {
        let fields = PathTemplate::parse(template).unwrap().parameters(path)?;
        let fields = fields.iter().map(|(name, value)| format!("{name}={value}"));
        Some(fields.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn fields_are_found_in_paths() {
        for (template, path, expected) in [
            ("/v1/orders", "/v1/orders", Some("")),
            ("/v1/orders", "/v1/orders/", None),
            ("/v1/orders/{id}", "/v1/orders/7", Some("id=7")),
            ("/v1/orders/{id}", "/v1/orders/a%2Fb", Some("id=a/b")),
            ("/v1/orders/{id}", "/v1/orders/", None),
            ("/v1/orders/{id}", "/v1/orders/7/items", None),
            ("/v1/{a.b}/{c}", "/v1/x/y", Some("a.b=x c=y")),
            ("/v1/{id}:pay", "/v1/7:pay", Some("id=7")),
            ("/v1/{id}:pay", "/v1/7", None),
            ("/v1/{id}", "/v1/7:pay", Some("id=7:pay")),
            (
                "/v1/{name=shelves/*/books/*}",
                "/v1/shelves/1/books/2",
                Some("name=shelves/1/books/2"),
            ),
            (
                "/v1/{name=shelves/*}",
                "/v1/shelves/1%2Fbooks",
                Some("name=shelves/1%2Fbooks"),
            ),
            ("/v1/{name=shelves/*}", "/v1/boxes/1", None),
            ("/v1/{path=**}", "/v1/a/b%20c", Some("path=a/b c")),
            ("/v1/{path=**}", "/v1", Some("path=")),
            ("/v1/{path=a/**}:list", "/v1/a/b/c:list", Some("path=a/b/c")),
            ("/v1/*/x", "/v1/y/x", Some("")),
        ] {
            let found = parameters(template, path);
            assert_eq!(found.as_deref(), expected, "{template} {path}");
        }
    }

    #[test]
    fn invalid_templates_are_refused() {
        for text in ["", "v1", "/v1/{id", "/v1/a{id}", "/{a=**}/b", "/v1/{a=b*}"] {
            assert_eq!(PathTemplate::parse(text), None, "{text}");
        }
    }

    #[test]
    fn specific_templates_come_first() {
        let sorted = [
            "/v1/{name=**}:pay",
            "/v1/orders/latest",
            "/v1/orders/{id}",
            "/v1/{path=**}",
        ];
        let mut templates = sorted.map(|text| PathTemplate::parse(text).unwrap());
        templates.reverse();
        templates.sort_by_key(PathTemplate::priority);
        assert_eq!(templates.map(|template| template.to_string()), sorted);
    }
}
