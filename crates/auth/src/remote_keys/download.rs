//! Reads a JSON document of an issuer over HTTP or HTTPS.

use bytes::Bytes;
use catena_middleware::web_client::WebClient;
use catena_util::task::spawn_blocking;
use http::{Request, Uri, header};
use url::Url;

use super::BoxError;

/// The most redirects that are followed. Issuers need one or two, so more indicate a loop.
const REDIRECTS_MAX: usize = 5;

/// The body at a URL, without a byte-order mark. Follows redirects.
pub(super) async fn download(url: &Uri) -> Result<Vec<u8>, BoxError> {
    let mut url = url.clone();
    for _ in 0..=REDIRECTS_MAX {
        let request = Request::get(&url)
            .header(header::ACCEPT, "application/json")
            .body(Bytes::new())?;

        let target = url.clone();
        let client = spawn_blocking(move || WebClient::external(&target)).await??;
        let response = client.send(request).await;
        let response = response.map_err(|cause| format!("{url}: {cause}"))?;
        let status = response.status();
        match response.headers().get(header::LOCATION) {
            Some(location) if status.is_redirection() => {
                url = follow(&url, &String::from_utf8_lossy(location.as_bytes()))?;
            }
            _ if status.is_success() => {
                let body = response.into_body();
                return Ok(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&body).to_vec());
            }
            _ => return Err(format!("{url}: the status is {status}").into()),
        }
    }
    Err(format!("there are more than {REDIRECTS_MAX} redirects").into())
}

/// The URL to which a reference in the response from `base` leads. It never leads from HTTPS to
/// HTTP, where anybody on the network could replace the keys.
pub(super) fn follow(base: &Uri, reference: &str) -> Result<Uri, BoxError> {
    let url = Url::parse(&base.to_string()).and_then(|base| base.join(reference));
    let url = url.map_err(|error| format!("{base} refers to an invalid URL: {error}"))?;
    match (base.scheme_str(), url.scheme()) {
        (_, "https") | (Some("http"), "http") => Ok(url.as_str().parse()?),
        _ => Err(format!("{base} refers to {url}, which does not use HTTPS").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_never_lead_from_https_to_http() {
        for (base, reference, expected) in [
            ("http://a/b/c", "../d?e", Some("http://a/d?e")),
            ("http://a/b", "https://c/d", Some("https://c/d")),
            ("https://a/b", "//c/d", Some("https://c/d")),
            ("https://a/b", "http://a/b", None),
            ("https://a/b", "HTTP://a/b", None),
            ("http://a/b", "file:///keys", None),
        ] {
            let found = follow(&base.parse().unwrap(), reference).ok();
            assert_eq!(found.map(|url| url.to_string()).as_deref(), expected);
        }
    }
}
