//! Checks the `Host` header.

use std::net::IpAddr;

use axum::body::Body;
use http::{Request, Version, header, uri::Authority};

use crate::error::{Error, Result, reasons};

/// The hosts that are served.
#[derive(Clone, Debug)]
pub enum Hosts {
    /// `localhost`, addresses of the loopback network, and these names.
    Loopback(Vec<String>),
    /// All hosts: with `--insecure` or authentication.
    Any,
}

impl Hosts {
    /// Refuses a request without exactly one host (400), or with a host that is not served (421).
    pub fn admit(&self, request: &Request<Body>) -> Result<()> {
        let authority = authority(request)?;
        let Self::Loopback(more) = self else {
            return Ok(());
        };

        let is_served = |host: &str| {
            let host = host.strip_suffix('.').unwrap_or(host);
            is_loopback(host) || more.iter().any(|name| name.eq_ignore_ascii_case(host))
        };
        let is_admitted = match plain_host(authority) {
            Some(host) => is_served(host),
            None => Authority::try_from(authority).is_ok_and(|parsed| is_served(parsed.host())),
        };
        if is_admitted {
            Ok(())
        } else {
            Err(Error::of(&reasons::HOST_NOT_ALLOWED))
        }
    }
}

/// The host of a request, with its port if there is one: `:authority` in HTTP/2, `Host` in
/// HTTP/1.1.
pub(super) fn authority(request: &Request<Body>) -> Result<&str> {
    let host_required = || Error::of(&reasons::HOST_REQUIRED);
    let mut hosts = request.headers().get_all(header::HOST).iter();
    let host = hosts.next();

    if hosts.next().is_some() {
        return Err(host_required());
    }
    if let Some(authority) = request.uri().authority() {
        // HTTP/1.1 requires the header even if the URI has a host (RFC 9112, section 3.2).
        return match host.is_none() && request.version() == Version::HTTP_11 {
            true => Err(host_required()),
            false => Ok(authority.as_str()),
        };
    }

    match host {
        Some(host) => {
            let host = host.to_str().ok().filter(|host| is_authority(host));
            host.ok_or_else(host_required)
        }
        // HTTP/1.0 does not require the header, and browsers do not use HTTP/1.0.
        None if request.version() == Version::HTTP_10 => Ok("localhost"),
        None => Err(host_required()),
    }
}

/// Whether a text is a host with an optional port.
fn is_authority(text: &str) -> bool {
    // Most hosts are recognised without an allocation.
    plain_host(text).is_some() || Authority::try_from(text).is_ok()
}

/// The host in an authority that consists of a name or an IPv4 address, and an optional port of up
/// to five digits. Returns `None` for any other text, which [`Authority`] must parse.
fn plain_host(authority: &str) -> Option<&str> {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'.' || *byte == b'-';
    let bytes = authority.as_bytes();
    let end = bytes.iter().position(|byte| !is_plain(byte));
    let end = end.unwrap_or(bytes.len());
    let is_port = match &bytes[end..] {
        [] => true,
        [b':', port @ ..] => (1..=5).contains(&port.len()) && port.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    (end > 0 && is_port).then(|| &authority[..end])
}

fn is_loopback(host: &str) -> bool {
    if host.eq_ignore_ascii_case("localhost") {
        return true;
    }
    let literal = host.trim_start_matches('[').trim_end_matches(']');
    let address = literal.parse::<IpAddr>();
    address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(host: &str) -> Request<Body> {
        Request::builder()
            .header("host", host)
            .body(Body::empty())
            .unwrap()
    }

    #[test]
    fn only_loopback_and_listed_hosts_are_served() {
        let hosts = Hosts::Loopback(vec!["dev.example".to_owned()]);
        for host in [
            "localhost",
            "LOCALHOST:8080",
            "127.0.0.1:80",
            "127.1.2.3",
            "[::1]:8080",
            "dev.example:1",
        ] {
            assert!(hosts.admit(&with(host)).is_ok(), "{host}");
        }

        for host in [
            "evil.example",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "10.0.0.1",
            "0.0.0.0",
        ] {
            let error = hosts.admit(&with(host)).unwrap_err();
            assert!(error.is(&reasons::HOST_NOT_ALLOWED), "{host}");
        }
        assert!(Hosts::Any.admit(&with("evil.example")).is_ok());
    }

    #[test]
    fn plain_host_and_the_parser_agree() {
        for (authority, is_plain) in [
            ("localhost", true),
            ("127.0.0.1:80", true),
            ("dev-1.example:65536", true),
            ("localhost:", false),
            ("localhost:123456", false),
            ("localhost:[x]", false),
            ("localhost@evil.example", false),
            ("localhost:80@evil.example:80", false),
            ("[::1]:80", false),
        ] {
            let parsed = Authority::try_from(authority).unwrap();
            let expected = is_plain.then(|| parsed.host());
            assert_eq!(plain_host(authority), expected, "{authority}");
        }

        for invalid in ["", ":80", "a b", "localhost:80:80", "localhost/x"] {
            assert_eq!(plain_host(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn only_http1_requires_the_header_beside_a_host_in_the_uri() {
        let request = |version| Request::get("http://localhost/").version(version);
        for (request, is_admitted) in [
            (request(Version::HTTP_11), false),
            (request(Version::HTTP_11).header("host", "localhost"), true),
            (request(Version::HTTP_10), true),
            (request(Version::HTTP_2), true),
        ] {
            let request = request.body(Body::empty()).unwrap();
            assert_eq!(
                Hosts::Any.admit(&request).is_ok(),
                is_admitted,
                "{request:?}"
            );
        }
    }

    #[test]
    fn exactly_one_host_is_required() {
        let none = Request::new(Body::empty());
        let mut two = with("localhost");
        two.headers_mut()
            .append("host", "localhost".parse().unwrap());
        for request in [none, two, with("a b"), with("")] {
            let error = Hosts::Any.admit(&request).unwrap_err();
            assert!(error.is(&reasons::HOST_REQUIRED));
        }
    }
}
