//! [`KeySource`]: where an issuer publishes its keys.

use http::Uri;
use serde::Deserialize;

use super::{
    BoxError,
    download::{download, follow},
    key_set::KeySet,
};
use crate::{excerpt::excerpt, key::Key};

/// Where an issuer publishes its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeySource {
    /// The URL of the key set.
    KeySet(Uri),
    /// The URL of the issuer's metadata, which names the key set (OpenID Connect Discovery).
    Discovery { url: Uri, issuer: String },
}

#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    jwks_uri: String,
}

impl KeySource {
    /// The key set at this URL. `None` if it is not a URL for HTTP or HTTPS.
    pub(crate) fn key_set(url: &str) -> Option<Self> {
        web_url(url).map(Self::KeySet)
    }

    /// The key set that the metadata of this issuer names. `None` if the issuer is not a URL.
    pub(crate) fn discovery(issuer: &str) -> Option<Self> {
        web_url(issuer).filter(|_| !issuer.contains(['?', '#']))?;
        let base = issuer.trim_end_matches('/');
        Some(Self::Discovery {
            url: web_url(&format!("{base}/.well-known/openid-configuration"))?,
            issuer: issuer.to_owned(),
        })
    }

    /// The first URL that is read.
    pub(crate) fn url(&self) -> &Uri {
        let (Self::KeySet(url) | Self::Discovery { url, .. }) = self;
        url
    }

    /// Reads the keys, at least one.
    pub(super) async fn read(&self) -> Result<Vec<Key>, BoxError> {
        let url = match self {
            Self::KeySet(url) => url.clone(),
            Self::Discovery { url, issuer } => discover(url, issuer).await?,
        };
        let set: KeySet = serde_json::from_slice(&download(&url).await?)
            .map_err(|error| format!("{url} has no key set: {error}"))?;
        Ok(set.usable_keys(&url)?)
    }
}

fn web_url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    matches!(url.scheme_str(), Some("http" | "https")).then_some(url)
}

/// The URL of the key set, according to the metadata at `url`.
async fn discover(url: &Uri, issuer: &str) -> Result<Uri, BoxError> {
    let metadata: Metadata = serde_json::from_slice(&download(url).await?)
        .map_err(|error| format!("{url} has no OpenID metadata: {error}"))?;
    if metadata.issuer != issuer {
        let found = excerpt(&metadata.issuer);
        let cause =
            format!("the metadata is for the issuer {found}, but the settings have {issuer:?}");
        return Err(cause.into());
    }
    follow(url, &metadata.jwks_uri)
}
