//! [`Connection`]: finds the server of a bucket, and sends signed requests to it.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use catena_middleware::web_client::{Retries, WebClient, WebOptions};
use http::{Method, Request, Response, header, request::Builder};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqsign_aws_v4::{Credential, RequestSigner, SharedConfig};
use reqsign_core::Signer;
use tokio::time::timeout;
use url::Url;

use super::{
    credentials::{self, Credentials, variable},
    xml::{self, Answer},
};
use crate::bucket::Address;

/// Every failure is retried, because servers report transient ones with many statuses, including 400.
const RETRIES: Retries = Retries {
    attempts: 3,
    pause: Duration::from_secs(1),
};

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

pub(super) struct Connection {
    web: WebClient,
    signer: Signer<Credential>,
    /// The URL of the bucket, with a slash at its end.
    base: Url,
}

impl Connection {
    pub(super) async fn open(address: &Address, options: WebOptions) -> Result<Self> {
        let first_of = |names: [&str; 2]| names.into_iter().find_map(variable);
        let mut region = address
            .region
            .clone()
            .or(first_of(["AWS_REGION", "AWS_DEFAULT_REGION"]));
        let endpoint = address.endpoint.as_ref().map(Url::to_string);
        let mut endpoint = endpoint.or(first_of(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]));
        let context = credentials::context(options.trust.clone(), region.clone());

        // A profile can be meant for another server than the keys that are given.
        if address.credentials.is_none() && variable("AWS_ACCESS_KEY_ID").is_none() {
            let profile = SharedConfig::new().load(&context).await?;
            let given =
                |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
            region = region.or(given(profile.region()));
            endpoint = endpoint.or(given(profile.endpoint_url()));
        }

        let region = region.as_deref().unwrap_or("us-east-1");
        let base = base_url(address, region, endpoint.as_deref())?;
        let web = WebClient::external_with_options(&base.as_str().parse()?, options);
        Ok(Self {
            web: web.map_err(anyhow::Error::msg)?,
            signer: Signer::new(
                context,
                Credentials::new(address),
                RequestSigner::new("s3", region),
            ),
            base,
        })
    }

    /// `key` has only characters that need no encoding.
    pub(super) fn request(&self, method: Method, key: &str, query: &[(&str, &str)]) -> Builder {
        let mut url = format!("{}{key}", self.base);
        for (index, (name, value)) in query.iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            url += &format!("{separator}{name}={}", utf8_percent_encode(value, ENCODED));
        }
        Request::builder().method(method).uri(url)
    }

    pub(super) async fn send(
        &self,
        request: Builder,
        body: Bytes,
        limit: Duration,
    ) -> Result<Response<Bytes>> {
        let (mut head, body) = request.body(body)?.into_parts();
        if let Err(error) = self.signer.sign(&mut head, None).await {
            let details = Vec::from_iter(error.context().iter().map(|text| format!("; {text}")));
            bail!("{:#}{}", anyhow!(error), details.concat());
        }
        // Proxies drop a length of zero, so it is not signed.
        head.headers
            .insert(header::CONTENT_LENGTH, body.len().into());

        let request = Request::from_parts(head, body);
        RETRIES.run(|| self.send_once(request.clone(), limit)).await
    }

    async fn send_once(&self, request: Request<Bytes>, limit: Duration) -> Result<Response<Bytes>> {
        let is_post = request.method() == Method::POST;
        let server = self.base.origin().ascii_serialization();
        let answer = timeout(limit, self.web.send(request)).await;
        let answer = answer.with_context(|| format!("{server}: no answer"))?;
        let response = answer.map_err(|cause| anyhow!("{server}: {cause}"))?;

        // The completion of an upload can fail with status 200.
        let is_refused = is_post && matches!(xml::parse(&response), Some(Answer::Error(_)));
        if is_refused || !response.status().is_success() {
            bail!(xml::describe(&response));
        }
        Ok(response)
    }
}

fn base_url(address: &Address, region: &str, endpoint: Option<&str>) -> Result<Url> {
    let bucket = &address.bucket;
    let (mut url, is_virtual_host) = match endpoint {
        Some(endpoint) => {
            let url = Url::parse(endpoint).ok().filter(Url::has_host);
            (
                url.context("AWS_ENDPOINT_URL is invalid")?,
                address.is_virtual_host,
            )
        }
        None => {
            let domain = if region.starts_with("cn-") {
                "com.cn"
            } else {
                "com"
            };
            // Amazon's wildcard certificate does not cover a name with a dot.
            (
                format!("https://s3.{region}.amazonaws.{domain}").parse()?,
                !bucket.contains('.'),
            )
        }
    };

    // Some consoles show the endpoint with the bucket at its end.
    let path = url.path().trim_end_matches('/');
    let path = path
        .strip_suffix(&format!("/{bucket}"))
        .unwrap_or(path)
        .to_owned();
    url.set_query(None);

    if is_virtual_host {
        let host = format!("{bucket}.{}", url.host_str().unwrap_or_default());
        url.set_host(Some(&host))
            .context("virtual-host=true needs an endpoint with a host name")?;
        url.set_path(&format!("{path}/"));
    } else {
        url.set_path(&format!("{path}/{bucket}/"));
    }
    Ok(url)
}
