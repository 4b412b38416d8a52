//! Conditional requests (RFC 9110, section 13). The entity tag of a document is its version in
//! quotes.
//!
//! | header | is true if the current version |
//! |---|---|
//! | `If-Match: "7", "8"` | is one of these; a weak tag (`W/"7"`) never matches |
//! | `If-Match: *` | exists |
//! | `If-None-Match: "7", W/"8"` | is none of these |
//! | `If-None-Match: *` | does not exist |
//!
//! If a condition is false, a write gets the response 412. A read gets 412 for `If-Match` and 304
//! for `If-None-Match`.

use catena_config::{ConfigCenter, DocumentName, ExpectedVersion};
use catena_middleware::{
    error::{Error, Result},
    validate::Violation,
};
use catena_nacos::error;
use http::{HeaderMap, HeaderName, header};

/// The conditions of a request.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Conditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
}

/// The value of a condition.
#[derive(Debug, PartialEq)]
enum Tags {
    /// `*`
    Any,
    List(Vec<Tag>),
}

#[derive(Debug, PartialEq)]
struct Tag {
    is_weak: bool,
    /// The text between the quotes.
    text: String,
}

impl Conditions {
    /// The conditions in the headers, which may be none.
    pub(super) fn parse(headers: &HeaderMap) -> Result<Self> {
        Ok(Self {
            if_match: parse_header(headers, header::IF_MATCH)?,
            if_none_match: parse_header(headers, header::IF_NONE_MATCH)?,
        })
    }

    /// Like [`Conditions::parse`], for requests that need a condition.
    pub(super) fn require(headers: &HeaderMap) -> Result<Self> {
        let conditions = Self::parse(headers)?;
        if conditions == Self::default() {
            return Err(Error::new(
                428,
                "CONFIG_PRECONDITION_REQUIRED",
                "say which version you change: If-Match: \"7\", If-Match: * or If-None-Match: *",
            ));
        }
        Ok(conditions)
    }

    /// Whether `If-Match` is true. The version is `None` if the document does not exist.
    pub(super) fn matches(&self, current: Option<u64>) -> bool {
        let strong = |tag: &Tag, version: &str| !tag.is_weak && tag.text == version;
        let if_match = self.if_match.as_ref();
        if_match.is_none_or(|tags| tags.contain(current, strong))
    }

    /// Whether `If-None-Match` is true.
    pub(super) fn none_matches(&self, current: Option<u64>) -> bool {
        let weak = |tag: &Tag, version: &str| tag.text == version;
        let if_none_match = self.if_none_match.as_ref();
        if_none_match.is_none_or(|tags| !tags.contain(current, weak))
    }

    /// Calls `write` with the version that it has to replace, if the conditions are true for that
    /// version. Starts again if another client is faster. The caller limits the time.
    pub(super) async fn write<T, F>(
        &self,
        center: &ConfigCenter,
        name: &DocumentName,
        write: impl Fn(ExpectedVersion) -> F,
    ) -> error::Result<T>
    where
        F: Future<Output = catena_config::Result<T>>,
    {
        loop {
            let current = match center.get(name).await {
                Ok(current) => Some(current.revision.meta.version),
                Err(catena_config::Error::Absent { .. }) => None,
                Err(error) => return Err(error.into()),
            };
            if !self.matches(current) || !self.none_matches(current) {
                return Err(conflict(name, current).into());
            }

            let expected = current.map_or(ExpectedVersion::Absent, ExpectedVersion::Version);
            match write(expected).await {
                Err(catena_config::Error::Conflict { .. }) => {}
                written => return Ok(written?),
            }
        }
    }
}

impl Tags {
    fn contain(&self, current: Option<u64>, is_equal: impl Fn(&Tag, &str) -> bool) -> bool {
        let Some(version) = current.map(|version| version.to_string()) else {
            return false;
        };
        match self {
            Self::Any => true,
            Self::List(tags) => tags.iter().any(|tag| is_equal(tag, &version)),
        }
    }
}

/// The error of a request whose conditions are false.
pub(super) fn conflict(name: &DocumentName, current: Option<u64>) -> catena_config::Error {
    catena_config::Error::Conflict {
        document: name.to_string(),
        current: current.unwrap_or(0),
    }
}

fn parse_header(headers: &HeaderMap, name: HeaderName) -> Result<Option<Tags>> {
    let lines = headers.get_all(&name).iter();
    let lines: Vec<_> = lines
        .map(|line| String::from_utf8_lossy(line.as_bytes()))
        .collect();
    // Several headers of one name form one list.
    match lines.join(",").trim() {
        "" if lines.is_empty() => Ok(None),
        "*" => Ok(Some(Tags::Any)),
        list => match parse_list(list) {
            Some(tags) if !tags.is_empty() => Ok(Some(Tags::List(tags))),
            Some(_) | None => Err(malformed(&name)),
        },
    }
}

/// Parses entity tags that are separated by commas. `None` if the list is malformed.
fn parse_list(list: &str) -> Option<Vec<Tag>> {
    let is_separator = |char| matches!(char, ',' | ' ' | '\t');
    let mut tags = Vec::new();
    let mut rest = list.trim_start_matches(is_separator);
    while !rest.is_empty() {
        let quoted = rest.strip_prefix("W/");
        let (text, after) = quoted.unwrap_or(rest).strip_prefix('"')?.split_once('"')?;
        tags.push(Tag {
            is_weak: quoted.is_some(),
            text: text.to_owned(),
        });
        rest = after.trim_start_matches([' ', '\t']);
        if !rest.is_empty() && !rest.starts_with(',') {
            return None;
        }
        rest = rest.trim_start_matches(is_separator);
    }
    Some(tags)
}

fn malformed(name: &HeaderName) -> Error {
    Error::invalid(vec![Violation::new(
        name.to_string(),
        "etag",
        "must be * or versions in quotes, separated by commas",
    )])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &[(&'static str, &str)]) -> Result<Conditions> {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        Conditions::parse(&headers)
    }

    #[test]
    fn conditions_are_true_for_some_versions() {
        const MATCH: &str = "if-match";
        const NONE_MATCH: &str = "if-none-match";

        // The document does not exist.
        let absent = None;
        // Each case has the headers, and the current versions for which all their conditions are true.
        for (lines, expected) in [
            (&[][..], &[absent, Some(1), Some(2), Some(3)][..]),
            (&[(MATCH, "*")], &[Some(1), Some(2), Some(3)]),
            (&[(MATCH, r#""1""#)], &[Some(1)]),
            (&[(MATCH, r#" "1" ,, "3","x,*" "#)], &[Some(1), Some(3)]),
            (&[(MATCH, r#""1""#), (MATCH, r#""2""#)], &[Some(1), Some(2)]),
            (&[(MATCH, r#"W/"1", "2""#)], &[Some(2)]),
            (&[(MATCH, r#""01""#)], &[]),
            (&[(NONE_MATCH, "*")], &[absent]),
            (&[(NONE_MATCH, r#""1""#)], &[absent, Some(2), Some(3)]),
            (&[(NONE_MATCH, r#"W/"1", "2""#)], &[absent, Some(3)]),
            (&[(MATCH, "*"), (NONE_MATCH, r#""2""#)], &[Some(1), Some(3)]),
        ] {
            let conditions = parse(lines).unwrap();
            let mut versions = vec![absent, Some(1), Some(2), Some(3)];
            versions.retain(|version| {
                conditions.matches(*version) && conditions.none_matches(*version)
            });
            assert_eq!(versions, expected, "{lines:?}");
        }
    }

    #[test]
    fn malformed_conditions_are_refused() {
        for value in [
            "",
            "7",
            r#""7"#,
            r#"w/"7""#,
            r#""7" "8""#,
            r#"*, "7""#,
            "**",
            ",",
        ] {
            let error = parse(&[("if-match", value)]).unwrap_err();
            assert_eq!(error.code(), 400, "{value}");
        }

        let none = Conditions::require(&HeaderMap::new()).unwrap_err();
        assert_eq!(none.code(), 428);
    }
}
