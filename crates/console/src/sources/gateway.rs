//! [`Gateway`]: the only server that the API page sends to.

use std::{path::Path, sync::OnceLock, time::Duration};

use bytes::Bytes;
use catena_app::module::{Key, ModuleSettings, TypedKey};
use catena_middleware::{
    Result,
    web_client::{PartialBody, WebClient, WebOptions},
};
use catena_tls::Trust;
use catena_util::task::spawn_blocking;
use http::{Request, Response, Uri};

use crate::{errors::unavailable, language::t};

/// A body is read until it has this size, or for this time. Event streams never end.
const BODY_BYTES_MAX: usize = 2 << 20;
const BODY_TIME: Duration = Duration::from_secs(3);

pub(crate) const GATEWAY: TypedKey<Option<String>> = Key::new(
    "gateway",
    "URL",
    "Gateway that the API page sends to; by default the gateway of the same process",
)
.parse(check_url)
.typed();

pub(crate) const GATEWAY_CA: TypedKey<Option<String>> = Key::new(
    "gateway-ca",
    "FILE",
    "CA certificate of the gateway, in PEM format; without it, the system's CAs are trusted",
)
.typed();

static OWN_GATEWAY: OnceLock<String> = OnceLock::new();

/// Tells the console the URL of this process's gateway, which starts after it.
pub fn set_gateway(url: &str) {
    OWN_GATEWAY.get_or_init(|| url.to_owned());
}

pub(crate) struct Gateway {
    url: Option<String>,
    authority: Option<Trust>,
}

pub(crate) fn check_url(text: &str) -> Result<String, String> {
    let is_valid = |url: Uri| {
        let has_valid_port =
            |it: &http::uri::Authority| it.port().is_some() || it.as_str() == it.host();
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.authority().is_some_and(has_valid_port)
            && url.path_and_query().is_some_and(|path| path == "/")
    };
    match text.is_empty() || (!text.contains('@') && text.parse().is_ok_and(is_valid)) {
        true => Ok(text.trim_end_matches('/').to_owned()),
        false => Err("expected a URL without a path, such as http://127.0.0.1:8080".to_owned()),
    }
}

impl Gateway {
    pub(crate) fn new(settings: &ModuleSettings) -> Result<Self, String> {
        let url = settings.get(&GATEWAY);
        let file = settings.get(&GATEWAY_CA);
        if file.is_some() && url.as_ref().is_some_and(|url| url.starts_with("http:")) {
            return Err("--console-gateway-ca needs an https URL in --console-gateway".to_owned());
        }
        let authority = file.map(|file| Trust::read(Path::new(&file))).transpose();
        let authority = authority.map_err(|error| format!("--console-gateway-ca: {error}"))?;
        Ok(Self { url, authority })
    }

    pub(crate) fn url(&self) -> Result<&str> {
        let url = self.url.as_ref().or(OWN_GATEWAY.get());
        let text = t(
            "no gateway is known: set --console-gateway",
            "未指定网关：请设置 --console-gateway",
        );
        url.map(String::as_str).ok_or_else(|| unavailable(text))
    }

    /// Sends a request whose URI is a path. It follows no redirects.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response<PartialBody>> {
        let url = self.url()?;
        let failed = |cause| unavailable(format!("{url}: {cause}"));
        self.exchange(url, request).await.map_err(failed)
    }

    async fn exchange(
        &self,
        url: &str,
        mut request: Request<Bytes>,
    ) -> Result<Response<PartialBody>, Cause> {
        let mut parts = url.parse::<Uri>()?.into_parts();
        parts.path_and_query = request.uri().path_and_query().cloned();
        let url = Uri::from_parts(parts)?;
        *request.uri_mut() = url.clone();
        let options = WebOptions {
            trust: self.authority.clone(),
            body_bytes_max: BODY_BYTES_MAX,
            ..WebOptions::default()
        };
        let client = spawn_blocking(move || WebClient::with_options(&url, options)).await??;
        Ok(client.send_partial(request, BODY_TIME).await?)
    }
}

type Cause = Box<dyn std::error::Error + Send + Sync>;
