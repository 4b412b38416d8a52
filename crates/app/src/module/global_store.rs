//! The store that all regions share, and the region service's keys in the store of a region, as far as
//! other programs use them.

use std::time::Duration;

use catena_client::{Kv, Options, Remote, pb::RangeRequest, request};
use catena_registry::{ServiceName, channel::Roots};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tonic::Code;

use super::{Context, Key, parse};
use crate::StartError;

/// The setting with the address of the global store.
pub const ENDPOINTS: Key = Key::new(
    "global-endpoints",
    "URLS",
    "Client URLs of the store that all regions share, separated by commas. --cacert, --cert and \
     --key apply to it too",
)
.redact(parse::without_users);

/// The TTL of the writing region's lease.
pub const WRITER_TTL: Duration = Duration::from_secs(20);

/// The time limit of small requests. It is short, so that a client soon leaves a member that is cut off.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The region that writes. Its key has a lease, which is never revoked: gateways rely on its remaining time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writer {
    /// The name of the region.
    pub region: String,
    /// The URL at which other regions reach its gateways.
    pub gateway: String,
}

impl Writer {
    /// The key in the global store.
    pub fn key(namespace: &str) -> String {
        format!("/regions/v1/{namespace}/shared/writer")
    }
}

/// The status that the region service keeps in the store of its region, if there is one. It can be read
/// without a quorum.
pub async fn local_status(local: &dyn Kv, namespace: &str) -> catena_client::Result<Option<Value>> {
    let found = local.range(RangeRequest {
        serializable: true,
        ..request::get(format!("/regions/v1/{namespace}/status"))
    });
    let found = found.await?.kvs.into_iter().next();
    Ok(found.and_then(|it| serde_json::from_slice(&it.view().value).ok()))
}

/// In the store of a region, gateways report a problem by a key with this prefix and its text.
pub fn problems_prefix(namespace: &str) -> String {
    format!("/regions/v1/{namespace}/problems/")
}

/// Says why documents and accounts must not be changed in this store, if the mirror would undo it.
pub async fn why_read_only(
    local: &dyn Kv,
    namespace: &str,
) -> catena_client::Result<Option<String>> {
    match local_status(local, namespace).await {
        // Roles that 0.3.0 has granted, and those of most services, cannot read the status.
        Err(error) if error.code() == Code::PermissionDenied => Ok(None),
        status => Ok(status?.as_ref().and_then(read_only_reason)),
    }
}

fn read_only_reason(status: &Value) -> Option<String> {
    let (region, snapshot) = (status["region"].as_str()?, &status["snapshot"]);
    let source = snapshot["head"]["source"]
        .as_str()
        .filter(|it| !it.is_empty())?;
    let writer = snapshot["writer"]["region"].as_str().unwrap_or(source);
    let advice = if !status["stale_since_ms"].is_null() {
        "it has lost the global store, so another region may be the writer".to_owned()
    } else if writer != region {
        format!("make them in the store of the writer, {writer}")
    } else if source != region {
        "try again when it has taken over as the writer".to_owned()
    } else {
        return None;
    };

    Some(format!(
        "this is the store of {region}, and the mirror undoes changes in it: {advice}"
    ))
}

/// Checks the name of a region, and returns it in lower case. An empty text means that it is not set.
pub fn region_name(text: &str) -> Result<String, String> {
    let name = text.to_ascii_lowercase();
    match name.is_empty() || ServiceName::new(&name).is_ok() {
        true => Ok(name),
        false => Err("expected a name of letters, digits and hyphens, such as eu-west".to_owned()),
    }
}

/// A client for the setting [`ENDPOINTS`] of a service. The store need not answer yet.
pub fn connect(context: &Context<'_>, request_timeout: Duration) -> Result<Remote, StartError> {
    let endpoints = Vec::from_iter(catena_text::list(context.settings.text(ENDPOINTS.name)));
    let store = Remote::builder(&endpoints).options(Options {
        request_timeout,
        ..Options::default()
    });
    Ok(context
        .app()
        .inner
        .settings
        .with_store_tls(store)?
        .connect()?)
}

/// The certificates that are trusted for the gateways of other regions: those of `--services-ca`.
pub fn gateway_roots(context: &Context<'_>) -> Roots {
    let options = context.app().inner.settings.tls.channel_options();
    options.tls.map(|tls| tls.roots).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_source_of_the_mirror_takes_changes() {
        for (source, writer, stale_since_ms, advice) in [
            ("", None, None, None),
            ("eu", Some("eu"), None, None),
            ("eu", None, None, None),
            ("us", None, None, Some("the writer, us")),
            ("eu", Some("us"), None, Some("the writer, us")),
            ("us", Some("eu"), None, Some("taken over as the writer")),
            ("eu", Some("eu"), Some(1), Some("may be the writer")),
        ] {
            let writer = writer.map(|region| json!({"region": region}));
            let snapshot = json!({"head": {"source": source}, "writer": writer});
            let status =
                json!({"region": "eu", "stale_since_ms": stale_since_ms, "snapshot": snapshot});
            let reason = read_only_reason(&status);
            assert_eq!(reason.is_some(), advice.is_some(), "{status}");
            assert!(
                reason
                    .unwrap_or_default()
                    .ends_with(advice.unwrap_or_default()),
                "{status}"
            );
        }
    }
}
