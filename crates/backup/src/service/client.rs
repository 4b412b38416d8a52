//! [`Client`]: calls one instance of the backup service.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use catena_app::{App, Discovery, ServiceName};
use catena_middleware::web_client::{WebClient, WebOptions};
use catena_registry::{Endpoint, channel::Roots};
use catena_tls::{Trust, read_identity};
use catena_util::private;
use http::{HeaderValue, Method, Request, header};
use tokio::{
    io::AsyncWriteExt,
    time::{Instant, sleep, timeout},
};

use super::{
    module::{KEY_HEADER, key},
    routes::{Outcome, PART_BYTES},
};
use crate::records::SERVICE;

/// The time limit of all calls but an export.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The shortest pause between two checks that an instance is still at work.
const PING_PAUSE: Duration = Duration::from_secs(2);

pub(super) fn url_of(endpoint: &Endpoint) -> String {
    format!("{}://{}", endpoint.scheme.as_http(), endpoint.address())
}

/// Whether a backup service has this URL, by keys that collectors cannot write.
async fn is_registered(app: &App, url: &str) -> Result<bool> {
    let service = ServiceName::new(SERVICE)?;
    let registered = app.registry().instances(&service).await?.instances;
    let has_url = registered
        .iter()
        .flat_map(|instance| &instance.endpoints)
        .any(|endpoint| url_of(endpoint) == url);
    if has_url {
        return Ok(true);
    }

    let remembered = super::full_store::remembered(app).await?;
    Ok(remembered.iter().any(|instance| instance.url == url))
}

pub(crate) struct Client {
    web: WebClient,
    url: String,
    key: HeaderValue,
}

impl Client {
    /// Uses the authority and the certificate with which `app` calls services.
    pub(crate) async fn new(app: &App, url: &str) -> Result<Self> {
        // Collectors can write the key that names the URL, and must not get the secret.
        ensure!(is_registered(app, url).await?, "it is not registered");

        let tls = app.channel_options().tls.unwrap_or_default();
        let identity = tls
            .identity
            .map(|files| read_identity(&files.certificates, &files.key));
        let options = WebOptions {
            trust: match &tls.roots {
                Roots::File(path) => Some(Trust::read(path)?),
                Roots::System => None,
            },
            identity: identity.transpose()?,
            body_bytes_max: PART_BYTES,
        };
        let web = WebClient::with_options(&url.parse()?, options).map_err(anyhow::Error::msg)?;
        let key = key(app).value().await;
        let key = key.map_err(|error| {
            let causes = error.causes().unwrap_or_default();
            anyhow!("{}: {causes}", error.message())
        })?;
        Ok(Self {
            web,
            url: url.to_owned(),
            key: HeaderValue::from_bytes(&key)?,
        })
    }

    /// Makes the instance save a backup, and waits for as long as it answers pings. `progress` gets the
    /// time so far.
    pub(crate) async fn export(&self, route: &str, progress: fn(Duration)) -> Result<Outcome> {
        let begun = Instant::now();
        let watch = async {
            loop {
                sleep((begun.elapsed() / 4).max(PING_PAUSE)).await;
                if let Err(error) = self.ping().await {
                    return error;
                }
                progress(begun.elapsed());
            }
        };
        tokio::select! {
            answer = self.call(Method::POST, route) => Ok(serde_json::from_slice(&answer?)?),
            error = watch => Err(error),
        }
    }

    /// Fails unless the instance answers.
    async fn ping(&self) -> Result<()> {
        let answer = self.web.get(format!("{}/healthz", self.url).parse()?);
        let answer = timeout(CALL_TIMEOUT, answer).await.context("no answer")?;
        answer.map(drop).map_err(anyhow::Error::msg)
    }

    /// Copies a file of this size to a new file, and syncs it. `progress` gets the bytes so far.
    pub(crate) async fn download(
        &self,
        (name, bytes): (&str, u64),
        path: &Path,
        mut progress: impl FnMut(u64),
    ) -> Result<()> {
        let mut file = tokio::fs::File::from_std(private::create_file(path)?);
        let mut offset = 0;

        while offset < bytes {
            let route = format!("/v1/files/{name}/{offset}");
            let part = timeout(CALL_TIMEOUT, self.call(Method::GET, &route)).await;
            let part = part.context("no answer")??;
            ensure!(!part.is_empty(), "the file is shorter than announced");
            file.write_all(&part).await?;
            offset += part.len() as u64;
            progress(offset);
        }
        file.flush().await?;
        Ok(file.sync_all().await?)
    }

    async fn call(&self, method: Method, route: &str) -> Result<Bytes> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{route}", self.url))
            .header(header::CONTENT_TYPE, "application/json")
            .header(KEY_HEADER, &self.key)
            .body(Bytes::new())?;
        let response = self.web.send(request).await.map_err(anyhow::Error::msg)?;
        ensure!(
            response.status().is_success(),
            "the answer is {}",
            response.status()
        );
        Ok(response.into_body())
    }
}
