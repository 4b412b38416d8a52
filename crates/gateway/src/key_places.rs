//! Where the keys belong that users often write in another part of the gateway's document.

/// See [`Module::key_places`](catena_app::module::Module::key_places).
pub(crate) const KEY_PLACES: &[(&str, &[&str])] = &[
    (
        "in an entry of gateway.routes",
        &[
            "allow",
            "deny",
            "auth-request",
            "pass-headers",
            "rewrite",
            "request-headers",
            "response-headers",
            "preserve-host",
            "buffer-requests",
            "folder",
            "redirect",
            "mirror",
            "service",
            "grpc",
        ],
    ),
    ("below gateway.policies", &["load-shedding", "paths"]),
    (
        "in an entry of gateway.policies.paths",
        &[
            "limits",
            "open-responses",
            "workers",
            "queue",
            "critical",
            "respond-async",
        ],
    ),
    (
        "below gateway.upstreams.SERVICE",
        &[
            "retries",
            "breaker",
            "hedge",
            "balance",
            "concurrency",
            "idempotent",
            "hash-key",
            "split",
        ],
    ),
    ("below gateway.web", &["cors", "compression", "sites"]),
    (
        "in an entry of gateway.web.sites",
        &["error-pages", "maintenance", "maintenance-exempt"],
    ),
    (
        "in an entry of auth.access, in the settings of --auth",
        &["public", "scopes"],
    ),
    ("in the settings of --auth", &["auth", "access", "issuers"]),
];

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::LiveFeatureSettings;

    #[test]
    fn each_key_is_known_in_its_place() {
        for (place, keys) in KEY_PLACES {
            let Some((_, path)) = place.split_once("gateway.") else {
                continue;
            };
            let is_unknown = |key: &str| {
                let mut table = json!({ key: null });
                if place.starts_with("in an entry") {
                    table = json!([table]);
                }
                let tree = path
                    .rsplit('.')
                    .fold(table, |inner, key| json!({ key: inner }));
                serde_json::from_value::<LiveFeatureSettings>(tree)
                    .is_err_and(|error| error.to_string().contains("unknown field"))
            };

            assert!(is_unknown("nonsense"), "{place}");
            for key in *keys {
                assert!(!is_unknown(key), "{key} {place}");
            }
        }
    }
}
