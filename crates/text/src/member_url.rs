//! The URLs of a store member, which can use TLS.

use std::{fmt, str::FromStr};

use crate::{Url, UrlError, url::parse};

/// A URL with one of the schemes `http`, `https`, `unix` and `unixs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberUrl {
    /// The same address without TLS.
    pub socket: Url,
    /// Whether the scheme is `https` or `unixs`.
    pub is_tls: bool,
}

impl fmt::Display for MemberUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match (&self.socket, self.is_tls) {
            (_, false) => return self.socket.fmt(f),
            (Url::Http { .. }, true) => "https",
            (Url::Unix { .. }, true) => "unixs",
        };
        write!(f, "{scheme}://{}", self.socket.address())
    }
}

impl FromStr for MemberUrl {
    type Err = UrlError;

    /// Parses a URL. The scheme can have any letter case. `host:port` alone means HTTP.
    fn from_str(text: &str) -> Result<Self, UrlError> {
        parse(text, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_decides_about_tls() {
        for (text, is_tls, shown) in [
            ("a:1", false, "http://a:1"),
            (" HTTPS://[::1]:1\r\n", true, "https://[::1]:1"),
            ("unix:///run/a", false, "unix:///run/a"),
            ("unixs://a:1", true, "unixs://a:1"),
        ] {
            let url: MemberUrl = text.parse().unwrap();
            assert_eq!((url.is_tls, &url.to_string()[..]), (is_tls, shown));
        }
        for text in ["https://a", "https://a:1/", "unixs://"] {
            assert!(text.parse::<MemberUrl>().is_err(), "{text}");
        }
    }
}
