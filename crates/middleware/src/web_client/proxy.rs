//! Reads `HTTPS_PROXY` and `NO_PROXY`, as Go and curl do.

use std::{env, net::IpAddr};

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_web_client::Proxy;
use http::{HeaderValue, Uri, uri::Scheme};

use crate::{admit::target::decode, client_address::Network};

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

    let credentials = decode(user).unwrap_or_else(|| user.to_owned());
    let mut authorization =
        HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(credentials))).ok()?;
    authorization.set_sensitive(true);
    Some(Proxy::Tunnel {
        url,
        authorization: (!user.is_empty()).then_some(authorization),
    })
}

/// The matcher of hyper-util is not used, because it supports neither ports, `*.domain`, nor spaces
/// as separators.
fn is_exempt(url: &Uri, exceptions: &str) -> bool {
    let host = url
        .host()
        .unwrap_or_default()
        .trim_matches(['[', ']'])
        .to_lowercase();
    let address = host.parse::<IpAddr>().ok();
    let port = format!(":{}", url.port_u16().unwrap_or(443));

    let matches = |entry: &str| {
        let entry = entry
            .strip_suffix(&port)
            .unwrap_or(entry)
            .trim_matches(['[', ']']);
        match address {
            _ if entry == "*" => true,
            Some(address) => Network::parse(entry).is_some_and(|network| network.contains(address)),
            None => {
                format!(".{host}").ends_with(&format!(".{}", entry.trim_start_matches(['*', '.'])))
            }
        }
    };
    let entries = format!("localhost,127.0.0.0/8,::1,{}", exceptions.to_lowercase());
    entries
        .split([',', ' '])
        .filter(|entry| !entry.is_empty())
        .any(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_name_domains_networks_and_ports() {
        for (url, exceptions, expected) in [
            ("https://s3.shop.test", "", false),
            ("https://s3.shop.test", "*", true),
            ("https://s3.shop.test", "a.test, .SHOP.test", true),
            ("https://s3.shop.test", "op.test", false),
            ("https://s3.shop.test", "shop.test:443", true),
            ("https://s3.shop.test:9000", "shop.test:443", false),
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
