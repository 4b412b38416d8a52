//! [`OriginPattern`]: one site, or all subdomains of a site.

/// The origin of web pages, such as `https://shop.example.com`, or those of all subdomains:
/// `https://*.example.com`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginPattern {
    /// The whole origin, or `https://` for a pattern with subdomains.
    prefix: String,
    /// For a pattern with subdomains: the part after `*`, such as `.example.com`.
    suffix: Option<String>,
}

/// The ports that browsers omit.
const DEFAULT_PORTS: [(&str, &str); 2] = [("http", ":80"), ("https", ":443")];

impl OriginPattern {
    /// Parses a pattern. `None` if it is not a scheme, a host and optionally a port.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.to_ascii_lowercase();
        let (scheme, authority) = text.split_once("://")?;
        let port = DEFAULT_PORTS.iter().find(|(name, _)| *name == scheme);
        let authority = port
            .and_then(|(_, port)| authority.strip_suffix(port))
            .unwrap_or(authority);
        let parent = authority.strip_prefix("*.");
        let host = parent.unwrap_or(authority);

        let is_scheme = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
        let is_host = |byte: u8| is_name(byte) || b":[]".contains(&byte);
        let is_valid = !scheme.is_empty()
            && scheme.bytes().all(is_scheme)
            && !host.is_empty()
            && !host.starts_with(['.', ':'])
            && host.bytes().all(is_host);

        is_valid.then(|| match parent {
            Some(parent) => Self {
                prefix: format!("{scheme}://"),
                suffix: Some(format!(".{parent}")),
            },
            None => Self {
                prefix: format!("{scheme}://{authority}"),
                suffix: None,
            },
        })
    }

    /// Whether the pattern matches the value of an `Origin` header.
    pub fn matches(&self, origin: &str) -> bool {
        let Some(suffix) = &self.suffix else {
            return origin == self.prefix;
        };
        let host = origin.strip_prefix(self.prefix.as_str());
        let subdomain = host.and_then(|host| host.strip_suffix(suffix.as_str()));
        subdomain.is_some_and(|name| !name.is_empty() && name.bytes().all(is_name))
    }
}

/// Whether host names can contain this byte.
fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_origins() {
        for (pattern, origin, matches) in [
            ("https://shop.example.com", "https://shop.example.com", true),
            (
                "HTTPS://Shop.example.com:443",
                "https://shop.example.com",
                true,
            ),
            ("http://localhost:3000", "http://localhost:3000", true),
            ("http://localhost:8080", "http://localhost:80", false),
            ("http://[::1]:3000", "http://[::1]:3000", true),
            ("https://shop.example.com", "http://shop.example.com", false),
            (
                "https://shop.example.com",
                "https://shop.example.com:8443",
                false,
            ),
            (
                "https://shop.example.com",
                "https://shop.example.com.evil.example",
                false,
            ),
            ("https://*.example.com", "https://shop.example.com", true),
            ("https://*.example.com", "https://a.b.example.com", true),
            ("https://*.example.com", "https://example.com", false),
            ("https://*.example.com", "https://.example.com", false),
            ("https://*.example.com", "https://evilexample.com", false),
            (
                "https://*.example.com",
                "https://evil.example/x.example.com",
                false,
            ),
            ("https://*.example.com", "https://a.example.com:8443", false),
            (
                "https://*.example.com:8443",
                "https://a.example.com:8443",
                true,
            ),
            ("https://*.example.com", "null", false),
        ] {
            let pattern = OriginPattern::parse(pattern).unwrap();
            assert_eq!(pattern.matches(origin), matches, "{pattern:?} {origin}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "*",
            "null",
            "example.com",
            "https://",
            "https://*",
            "https://*.",
            "https://*.*.example.com",
            "https://shop.*.com",
            "https://example.com/",
            "https://example.com/shop",
            "https://user@example.com",
            "https://例子.中国",
            "://example.com",
        ] {
            assert_eq!(OriginPattern::parse(text), None, "{text}");
        }
    }
}
