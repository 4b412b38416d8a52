//! The kinds of values that settings have.
//!
//! Most parsers are those of `catena-text`. This module adds lists of URLs.

pub(crate) use catena_etcdctl::go_values::{parse_duration, parse_int, parse_uint};
use catena_server::Url;
use catena_text::{MemberUrl, ValueError};

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    /// Any text.
    Text,
    /// `true` or `false`. The value can be left out, and is never taken from the next argument.
    Bool,
    /// A signed 64-bit integer.
    Int,
    /// An unsigned 64-bit integer.
    Uint,
    /// An unsigned 32-bit integer.
    Uint32,
    /// A number of bytes: a signed 64-bit integer, or a size such as `8GiB`.
    Size,
    /// A number of bytes that cannot be negative.
    UnsignedSize,
    /// A duration with units, such as `1h30m`.
    Duration,
    /// URLs separated by commas.
    Urls,
    /// URLs separated by commas, or empty.
    UrlsOrNone,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// `Name=true,Other=false`, with names of feature gates.
    Gates,
    /// Anything: the flag has no meaning any more.
    Ignored,
}

impl ValueKind {
    /// Whether the flag can be given without a value.
    pub fn value_is_optional(self) -> bool {
        matches!(self, ValueKind::Bool | ValueKind::Ignored)
    }

    /// Whether the value is a whole number.
    pub fn is_number(self) -> bool {
        use ValueKind::{Int, Size, Uint, Uint32, UnsignedSize};
        matches!(self, Int | Uint | Uint32 | Size | UnsignedSize)
    }

    /// Parses a value, and returns its canonical form. The error says what is expected.
    pub fn parse(self, text: &str) -> Result<String, String> {
        let text = catena_text::trim(text);
        let usual = match self {
            ValueKind::Text | ValueKind::Ignored => Ok(text.to_owned()),
            ValueKind::Bool => catena_text::boolean(text).map(|value| value.to_string()),
            ValueKind::Int => parse_int(text).map(|number| number.to_string()),
            ValueKind::Uint => parse_uint(text).map(|number| number.to_string()),
            ValueKind::Size => with_unit(text, parse_int),
            ValueKind::UnsignedSize => with_unit(text, parse_uint),
            ValueKind::Uint32 => parse_uint(text).and_then(|number| match number {
                0..=0xffff_ffff => Ok(number.to_string()),
                _ => Err(ValueError::Range),
            }),
            ValueKind::Duration => catena_text::nanoseconds(text).map(|_| text.to_owned()),
            ValueKind::UrlsOrNone if text.is_empty() => Ok(String::new()),
            ValueKind::Urls | ValueKind::UrlsOrNone => {
                let urls: Vec<String> =
                    parse_urls(text)?.iter().map(MemberUrl::to_string).collect();
                Ok(urls.join(","))
            }
            ValueKind::OneOf(words) => return one_of(words, text),
            ValueKind::Gates => return super::gates::parse(text).map(|_| text.to_owned()),
        };
        usual.map_err(|error| error.to_string())
    }
}

/// Parses a size with its unit, or else a number as etcd does.
fn with_unit<T: ToString>(
    text: &str,
    parse: fn(&str) -> Result<T, ValueError>,
) -> Result<String, ValueError> {
    let size = |error| parse(&catena_text::bytes(text).map_err(|_| error)?.to_string());
    parse(text).or_else(size).map(|number| number.to_string())
}

/// Finds a word in any letter case.
fn one_of(words: &[&str], text: &str) -> Result<String, String> {
    // etcd also accepts `warning` for the log level `warn`.
    let text = match text.eq_ignore_ascii_case("warning") {
        true => "warn",
        false => text,
    };
    let found = words.iter().find(|word| word.eq_ignore_ascii_case(text));
    found
        .map(|word| (*word).to_owned())
        .ok_or_else(|| format!("expected {}", alternatives(words)))
}

/// Writes `a, b or c`.
fn alternatives(words: &[&str]) -> String {
    match words {
        [] => String::new(),
        [word] => (*word).to_owned(),
        [others @ .., last] => format!("{} or {last}", others.join(", ")),
    }
}

/// Parses URLs separated by commas, without duplicates, sorted by their text as in etcd.
pub fn parse_urls(text: &str) -> Result<Vec<MemberUrl>, String> {
    check_commas(text)?;
    let mut urls = Vec::new();
    for element in catena_text::list(text) {
        let url: MemberUrl = element.parse().map_err(|error| format!("{error}"))?;
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    if urls.is_empty() {
        return Err("expected a URL, such as http://127.0.0.1:2379".to_owned());
    }
    urls.sort_by_key(MemberUrl::to_string);
    Ok(urls)
}

/// Whether there is a user without a scheme after a comma. The comma is then probably a part of the
/// password, so the text before it must not be shown either.
fn has_user_after_comma(text: &str) -> bool {
    let mut others = catena_text::list(text).skip(1);
    others.any(|url| url.contains('@') && !url.contains("://"))
}

fn check_commas(text: &str) -> Result<(), String> {
    match has_user_after_comma(text) {
        true => Err(
            "expected a scheme before each user, such as https://name:password@host:2379; a comma in a password must be written as %2C"
                .to_owned(),
        ),
        false => Ok(()),
    }
}

/// Parses endpoints of a store, separated by commas. Unlike the URLs of a member, they can
/// have a user: `https://name:password@host:2379`. Endpoints without a scheme get the scheme of
/// the others: https if any of them is https. If no endpoint has a scheme, none is added.
pub fn parse_endpoints(text: &str) -> Result<Vec<String>, String> {
    check_commas(text)?;
    let parts = |endpoint: &str| {
        let (scheme, rest) = endpoint.split_once("://")?;
        Some((scheme.to_ascii_lowercase(), rest.to_owned()))
    };
    let is_used = |scheme: &&str| {
        let mut used = catena_text::list(text).filter_map(parts);
        used.any(|(used, _)| used == *scheme)
    };
    let default_scheme = ["https", "http"].into_iter().find(is_used);

    let mut endpoints = Vec::new();
    for endpoint in catena_text::list(text) {
        let (scheme, rest) = match parts(endpoint) {
            Some((scheme, rest)) => (Some(scheme), rest),
            None => (default_scheme.map(str::to_owned), endpoint.to_owned()),
        };
        let endpoint = match scheme.as_deref() {
            None | Some("http" | "https") => {
                let (user, address) = match rest.rsplit_once('@') {
                    Some((user, address)) => (format!("{user}@"), address),
                    None => (String::new(), &rest[..]),
                };

                // As in other URLs, a slash can follow the address, and the port of http is 80.
                let address = address.strip_suffix('/').unwrap_or(address);
                let address = match scheme.as_deref() {
                    Some("http") if !address.contains(':') => format!("{address}:80"),
                    _ => address.to_owned(),
                };
                if address.starts_with(':') {
                    return Err(format!("expected a host before the port: {address}"));
                }

                let url: Url = format!("http://{address}")
                    .parse()
                    .map_err(|error| format!("{error}"))?;
                let scheme = scheme.map_or_else(String::new, |scheme| format!("{scheme}://"));
                format!("{scheme}{user}{}", url.address())
            }
            Some(_) => {
                let endpoint = catena_text::without_user(endpoint);
                return Err(format!("URL scheme must be http or https: {endpoint}"));
            }
        };

        if !endpoints.contains(&endpoint) {
            endpoints.push(endpoint);
        }
    }

    match endpoints.is_empty() {
        true => Err("expected a URL, such as http://127.0.0.1:2379".to_owned()),
        false => Ok(endpoints),
    }
}

/// Parses `name=url,name=url`, the value of `--initial-cluster`. As in etcd, an element without `=`
/// has an empty URL. An invalid URL is returned as it is.
pub fn parse_initial_cluster(text: &str) -> Vec<(String, String)> {
    let pair = |element: &str| {
        let (name, url) = element.split_once('=').unwrap_or((element, ""));
        let url = match url.parse::<MemberUrl>() {
            Ok(url) => url.to_string(),
            Err(_) => catena_text::trim(url).to_owned(),
        };
        (catena_text::trim(name).to_owned(), url)
    };
    catena_text::list(text).map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_can_use_tls_and_have_a_user() {
        for (text, endpoints) in [
            ("a:1, HTTP://b:2,a:1", "http://a:1,http://b:2"),
            ("HTTPS://a:1,b:2", "https://a:1,https://b:2"),
            ("https://u:p@x:y@[::1]:1", "https://u:p@x:y@[::1]:1"),
            ("u:p@a:1, b:2", "u:p@a:1,b:2"),
            ("http://a:1/, http://b", "http://a:1,http://b:80"),
        ] {
            assert_eq!(parse_endpoints(text).unwrap().join(","), endpoints);
        }

        for text in [
            "",
            "a",
            "http://",
            "https://a",
            "ftp://u:p@a:1",
            "unix:///a",
            "https://u:p@a:1/x",
            "https://u:p,q@a:1",
            "b:1,u:p,1,q@a:1",
        ] {
            let error = parse_endpoints(text).unwrap_err();
            assert!(!error.contains("u:p"), "{error}");
        }
    }

    #[test]
    fn values_are_returned_in_their_usual_spelling() {
        const LEVELS: ValueKind = ValueKind::OneOf(&["info", "warn"]);

        for (kind, text, usual) in [
            (ValueKind::Text, " sqlite:users.db\r", "sqlite:users.db"),
            (ValueKind::Bool, "yes", "true"),
            (ValueKind::Int, "-017", "-15"),
            (ValueKind::Uint, "017", "15"),
            (ValueKind::Uint, "8e9", "8000000000"),
            (ValueKind::Duration, "5s\r", "5s"),
            (
                ValueKind::Urls,
                "b:1, HTTP://a:1,http://b:1,",
                "http://a:1,http://b:1",
            ),
            (ValueKind::UrlsOrNone, "", ""),
            (LEVELS, "INFO", "info"),
            (LEVELS, "Warning", "warn"),
        ] {
            assert_eq!(kind.parse(text).as_deref(), Ok(usual), "{text:?}");
        }
    }

    #[test]
    fn errors_say_what_is_expected() {
        for (kind, text, error) in [
            (ValueKind::Bool, "x", "expected true or false"),
            (
                ValueKind::Uint,
                "08",
                "expected a whole number, such as 100",
            ),
            (ValueKind::Uint32, "4294967296", "value out of range"),
            (
                ValueKind::Duration,
                "5",
                "expected a duration with its unit, such as 5s",
            ),
            (
                ValueKind::Urls,
                "",
                "expected a URL, such as http://127.0.0.1:2379",
            ),
            (
                ValueKind::Urls,
                "foo",
                "URL scheme must be http, https, unix, or unixs: foo",
            ),
            (
                ValueKind::OneOf(&["a", "b", "c"]),
                "d",
                "expected a, b or c",
            ),
        ] {
            assert_eq!(kind.parse(text).unwrap_err(), error, "{text:?}");
        }
    }

    #[test]
    fn an_initial_cluster_may_name_a_member_twice() {
        let pair = |name: &str, url: &str| (name.to_owned(), url.to_owned());
        assert_eq!(
            parse_initial_cluster("a=http://x:1 , b=HTTP://y:1,,a=http://z:1,c,d=https://e:1"),
            [
                pair("a", "http://x:1"),
                pair("b", "http://y:1"),
                pair("a", "http://z:1"),
                pair("c", ""),
                pair("d", "https://e:1")
            ]
        );
    }
}
