//! Reads `HTTPS_PROXY` and `NO_PROXY`.

use std::env;

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_text::percent_decode;
use catena_web_client::Proxy;
use http::{HeaderValue, Uri, uri::Scheme};
use hyper_util::client::proxy::matcher::Matcher;

/// The proxy for a URL. Plain HTTP gets none, because the proxy could read the requests.
pub(super) fn from_environment(url: &Uri) -> Option<Proxy> {
    let variable = |name: &str| {
        let values = [name.to_lowercase(), name.to_owned()].map(env::var);
        values
            .into_iter()
            .flatten()
            .find(|value| !value.trim().is_empty())
    };

    let text = variable("HTTPS_PROXY")?;
    let exceptions = variable("NO_PROXY").unwrap_or_default();
    if url.scheme() != Some(&Scheme::HTTPS) || is_exempt(url, &exceptions) {
        return None;
    }
    Some(parse(text.trim()).unwrap_or(Proxy::Invalid))
}

fn parse(text: &str) -> Option<Proxy> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let (user, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let url: Uri = format!("{}://{address}", scheme.to_lowercase())
        .parse()
        .ok()?;
    if !["http", "https"].contains(&url.scheme_str()?) {
        return None;
    }

    let credentials = percent_decode(user).unwrap_or_else(|| user.to_owned());
    let mut authorization =
        HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(credentials))).ok()?;
    authorization.set_sensitive(true);
    Some(Proxy::Tunnel {
        url,
        authorization: (!user.is_empty()).then_some(authorization),
    })
}

/// Whether an `https` URL is on loopback, or matches the list of `NO_PROXY`.
fn is_exempt(url: &Uri, exceptions: &str) -> bool {
    // The matcher needs some proxy. It does not get the real one, because it would silently ignore
    // an invalid URL.
    let matcher = Matcher::builder()
        .https("proxy.invalid")
        .no(format!("localhost,127.0.0.0/8,::1,{exceptions}"))
        .build_lossy();
    matcher.intercept(url).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_name_domains_and_networks() {
        for (url, exceptions, expected) in [
            ("https://s3.shop.test", "", false),
            ("https://s3.shop.test", "*", true),
            ("https://s3.shop.test", "a.test, .SHOP.test", true),
            ("https://s3.shop.test", "op.test", false),
            ("https://s3.shop.test:9000", "shop.test", true),
            ("https://10.1.2.3", "10.0.0.0/8", true),
            ("https://[::1]:9000", "", true),
        ] {
            assert_eq!(
                is_exempt(&url.parse().unwrap(), exceptions),
                expected,
                "{url} {exceptions}"
            );
        }
    }

    #[test]
    fn password_can_be_pasted_or_encoded() {
        for text in ["ann:p@s/s@proxy:3128", "HTTP://ann:p%40s%2Fs@proxy:3128/"] {
            let Some(Proxy::Tunnel { url, authorization }) = parse(text) else {
                panic!("{text}");
            };
            assert_eq!(url, "http://proxy:3128/");
            assert_eq!(authorization.unwrap(), "Basic YW5uOnBAcy9z");
        }
        assert!(parse("socks5://proxy:1080").is_none());
    }
}
