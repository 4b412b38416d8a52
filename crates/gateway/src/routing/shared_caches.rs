//! Keeps proxies and CDNs from storing a protected response, and serving it to other clients.

use http::{HeaderMap, HeaderValue, header};

/// The headers that some CDNs and nginx obey in place of `Cache-Control`.
const OF_CDNS: [&str; 3] = ["cdn-cache-control", "surrogate-control", "x-accel-expires"];

fn directives(headers: &HeaderMap) -> Vec<String> {
    let values = headers.get_all(header::CACHE_CONTROL).iter();
    let texts = values.filter_map(|value| value.to_str().ok());
    texts
        .flat_map(catena_text::list)
        .map(str::to_ascii_lowercase)
        .collect()
}

fn is_for_shared_caches(directive: &str) -> bool {
    directive == "public" || directive.starts_with("s-maxage")
}

/// Whether the headers allow shared caches in so many words.
pub(super) fn are_named(headers: &HeaderMap) -> bool {
    directives(headers)
        .iter()
        .any(|directive| is_for_shared_caches(directive))
        || OF_CDNS.iter().any(|name| headers.contains_key(*name))
}

/// An upstream does not know that its response is protected, and may call it public.
pub(super) fn forbid(headers: &mut HeaderMap) {
    for name in OF_CDNS {
        headers.remove(name);
    }

    let mut directives = directives(headers);
    directives.retain(|directive| !is_for_shared_caches(directive));
    if !directives
        .iter()
        .any(|directive| directive == "private" || directive == "no-store")
    {
        directives.insert(0, "private".to_owned());
    }
    let value = HeaderValue::try_from(directives.join(", "));
    headers.insert(
        header::CACHE_CONTROL,
        value.unwrap_or(HeaderValue::from_static("private")),
    );
}
