//! The store that all regions share, as far as both the region service and gateways use it.

use std::time::Duration;

use catena_client::{Options, Remote};
use catena_registry::{ServiceName, channel::Roots};
use serde::{Deserialize, Serialize};

use super::{Context, Key, parse};
use crate::StartError;

/// The setting with the address of the global store.
#[rustfmt::skip]
pub const ENDPOINTS: Key = Key::new("global-endpoints", "URLS", "Client URLs of the store that all regions share, separated by commas. --cacert, --cert and --key apply to it too")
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
