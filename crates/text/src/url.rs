//! The URL format of etcd's flags.

use std::{fmt, str::FromStr};

use crate::{MemberUrl, trim};

/// An address to listen on, or to reach a member at.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Url {
    /// `http://host:port`. IPv6 addresses are stored without brackets.
    Http {
        /// IP address or host name.
        host: String,
        /// The port. 0 binds any free port, which tests use.
        port: u16,
    },
    /// `unix://path`.
    Unix {
        /// Path of the socket. As in etcd, `unix://localhost:2379` creates a file of that name.
        path: String,
    },
}

/// The URL is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// The scheme is `https` or `unixs`, which only a [`MemberUrl`] can have.
    #[error("URL scheme {0} is not allowed here: {1}")]
    Tls(String, String),
    /// Unknown or missing scheme.
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    /// Missing or invalid port.
    #[error("URL address does not have the form \"host:port\": {0}")]
    Address(String),
    /// There is a path after the port.
    #[error("URL must not contain a path: {0}")]
    Path(String),
}

impl Url {
    /// An HTTP URL.
    pub fn http(host: impl Into<String>, port: u16) -> Self {
        let host = host.into();
        Self::Http { host, port }
    }

    /// The part after the scheme: `host:port` or the path.
    pub fn address(&self) -> String {
        match self {
            Self::Http { host, port } if host.contains(':') => format!("[{host}]:{port}"),
            Self::Http { host, port } => format!("{host}:{port}"),
            Self::Unix { path } => path.clone(),
        }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self {
            Self::Http { .. } => "http",
            Self::Unix { .. } => "unix",
        };
        write!(f, "{scheme}://{}", self.address())
    }
}

/// The URL without the user and the password, for messages.
pub fn without_user(text: &str) -> String {
    let Some((before, address)) = text.rsplit_once('@') else {
        return text.to_owned();
    };
    match before.split_once("://") {
        Some((scheme, _user)) => format!("{scheme}://{address}"),
        None => address.to_owned(),
    }
}

impl FromStr for Url {
    type Err = UrlError;

    /// Parses a URL. The scheme can have any letter case. `host:port` alone means HTTP.
    fn from_str(text: &str) -> Result<Self, UrlError> {
        parse(text, false).map(|url| url.socket)
    }
}

pub(crate) fn parse(text: &str, allows_tls: bool) -> Result<MemberUrl, UrlError> {
    let text = trim(text);
    let given = || without_user(text);
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, rest)) => (scheme.to_ascii_lowercase(), rest),
        None if ends_in_port(text) => ("http".to_owned(), text),
        None => return Err(UrlError::Scheme(given())),
    };

    let is_tls = matches!(scheme.as_str(), "https" | "unixs");
    match scheme.as_str() {
        _ if is_tls && !allows_tls => return Err(UrlError::Tls(scheme, given())),
        "http" | "https" => {}
        "unix" | "unixs" if !rest.is_empty() => {
            let path = rest.to_owned();
            let socket = Url::Unix { path };
            return Ok(MemberUrl { socket, is_tls });
        }
        _ => return Err(UrlError::Scheme(given())),
    }

    let (address, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (host, port) = address
        .rsplit_once(':')
        .ok_or_else(|| UrlError::Address(given()))?;
    let bare = match host.strip_prefix('[') {
        Some(open) => open.strip_suffix(']'),
        None => Some(host).filter(|host| !host.contains(':')),
    };
    let (Some(host), Ok(port)) = (bare, port.parse()) else {
        return Err(UrlError::Address(given()));
    };

    // Even a single trailing slash is rejected, as in etcd.
    if !path.is_empty() {
        return Err(UrlError::Path(given()));
    }

    let socket = Url::http(host, port);
    Ok(MemberUrl { socket, is_tls })
}

/// Whether a text is `host:port`, with a host.
fn ends_in_port(text: &str) -> bool {
    let address = text.rsplit_once(':');
    address.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_round_trip() {
        for text in [
            "http://127.0.0.1:2379",
            "http://[::1]:2379",
            "http://localhost:0",
            "http://:2379",
            "unix:///run/catena.sock",
        ] {
            assert_eq!(text.parse::<Url>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn other_spellings_are_the_same_url() {
        for (text, url) in [
            (" http://127.0.0.1:2379 \r\n", "http://127.0.0.1:2379"),
            ("HTTP://127.0.0.1:2379", "http://127.0.0.1:2379"),
            ("127.0.0.1:2379", "http://127.0.0.1:2379"),
            ("localhost:2379", "http://localhost:2379"),
            ("[::1]:2379", "http://[::1]:2379"),
        ] {
            assert_eq!(text.parse::<Url>().unwrap().to_string(), url, "{text:?}");
        }
    }

    #[test]
    fn errors_show_no_password() {
        for text in [
            "https://name:secret@host:1",
            "name:secret@host:x",
            "http://u:secret@h:1/p",
        ] {
            let error = text.parse::<Url>().unwrap_err().to_string();
            assert!(error.contains("h") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn invalid_urls_are_rejected() {
        let error = |text: &str| text.parse::<Url>().unwrap_err();
        assert!(matches!(error("127.0.0.1"), UrlError::Scheme(_)));
        assert!(matches!(error(":2379"), UrlError::Scheme(_)));
        assert!(matches!(error("unix:/run/a"), UrlError::Scheme(_)));
        assert!(matches!(error("ftp://a:1"), UrlError::Scheme(_)));
        assert!(matches!(error("unix://"), UrlError::Scheme(_)));
        assert!(matches!(error("https://a:1"), UrlError::Tls(..)));
        assert!(matches!(error("http://a"), UrlError::Address(_)));
        assert!(matches!(error("http://a:b"), UrlError::Address(_)));
        assert!(matches!(error("http://::1:80"), UrlError::Address(_)));
        assert!(matches!(error("http://a:1/"), UrlError::Path(_)));
    }
}
