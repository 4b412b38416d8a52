//! [`Client`]: the four operations on objects that backups need. rusty-s3 signs the requests.

use std::{collections::BTreeMap, env, path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use catena_middleware::web_client::{Retries, WebClient, WebOptions};
use catena_text::printable;
use catena_tls::Trust;
use catena_util::private;
use http::{Request, Response, header, request::Builder};
use md5::{Digest, Md5};
use rusty_s3::{
    Bucket, Credentials, S3Action, UrlStyle,
    actions::{CreateMultipartUpload, ListObjectsV2},
};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use super::Address;

/// S3 takes 10,000 parts, so a backup can have 78 GiB.
const PART_BYTES: u64 = 8 << 20;
const PARTS_MAX: u16 = 10_000;

/// The timeout of a part allows 0.25 Mbit/s.
const PART_TIMEOUT: Duration = Duration::from_secs(300);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Every failure is retried, because servers report transient ones with many statuses, including 400.
const RETRIES: Retries = Retries {
    attempts: 3,
    pause: Duration::from_secs(1),
};

/// A signature outlasts all attempts.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(3600);

/// A page of a list has up to 1,000 objects.
const PAGES_MAX: usize = 1000;

const CONTENT_MD5: &str = "content-md5";

/// The names of objects are relative to the prefix.
pub(super) struct Client {
    web: WebClient,
    bucket: Bucket,
    prefix: String,
    credentials: Credentials,
}

impl Client {
    pub(super) fn new(address: &Address) -> Result<Self> {
        let variable = |name| {
            env::var(name)
                .ok()
                .filter(|value: &String| !value.is_empty())
        };

        let region = address.region.clone().or_else(|| variable("AWS_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let (endpoint, is_virtual_host) = match (&address.endpoint, variable("AWS_ENDPOINT_URL")) {
            (Some(endpoint), _) => (endpoint.clone(), address.is_virtual_host),
            (None, Some(endpoint)) => (
                endpoint.parse().context("AWS_ENDPOINT_URL is invalid")?,
                address.is_virtual_host,
            ),
            // Amazon's wildcard certificate does not cover a name with a dot.
            (None, None) => (
                format!("https://s3.{region}.amazonaws.com").parse()?,
                !address.bucket.contains('.'),
            ),
        };

        let credentials = address
            .credentials
            .as_ref()
            .map(|(key, secret)| Credentials::new(key, secret));
        let credentials = credentials.or_else(Credentials::from_env);
        let options = WebOptions {
            trust: address.ca_file.as_deref().map(Trust::read).transpose()?,
            identity: None,
            body_bytes_max: PART_BYTES as usize,
        };

        let style = if is_virtual_host {
            UrlStyle::VirtualHost
        } else {
            UrlStyle::Path
        };

        Ok(Self {
            credentials: credentials.context(
                "the bucket needs KEY:SECRET@ in its URL, or AWS_ACCESS_KEY_ID and \
                 AWS_SECRET_ACCESS_KEY",
            )?,
            web: WebClient::with_options(&endpoint.as_str().parse()?, options)
                .map_err(anyhow::Error::msg)?,
            bucket: Bucket::new(endpoint, style, address.bucket.clone(), region)?,
            prefix: address.prefix.clone(),
        })
    }

    /// The size of each object.
    pub(super) async fn list(&self) -> Result<BTreeMap<String, u64>> {
        let mut objects = BTreeMap::new();
        let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
        action.with_prefix(&self.prefix);

        for _ in 0..PAGES_MAX {
            let page = ListObjectsV2::parse_response(&self.call(signed(&action)).await?);
            let page = page.context("the answer is no list of S3")?;
            for object in page.contents {
                let name = object.key.strip_prefix(&self.prefix).map(str::to_owned);
                objects.extend(name.zip(object.size));
            }
            match page.next_continuation_token {
                Some(token) => action.with_continuation_token(token),
                None => return Ok(objects),
            }
        }

        Err(anyhow!(
            "there are too many objects: give the backups a prefix of their own"
        ))
    }

    /// The object appears whole, or not at all.
    pub(super) async fn upload(&self, name: &str, file: &Path) -> Result<()> {
        let key = self.key(name);
        let credentials = Some(&self.credentials);
        let answer = self
            .call(signed(
                &self.bucket.create_multipart_upload(credentials, &key),
            ))
            .await?;

        let upload = CreateMultipartUpload::parse_response(&answer)
            .context("the answer has no id of an upload")?;
        let uploaded = self.upload_parts(&key, upload.upload_id(), file).await;
        if uploaded.is_err() {
            let abort = signed(&self.bucket.abort_multipart_upload(
                credentials,
                &key,
                upload.upload_id(),
            ));
            let _parts_only_take_space = self.call(abort).await;
        }
        uploaded
    }

    async fn upload_parts(&self, key: &str, upload_id: &str, path: &Path) -> Result<()> {
        let mut file = File::open(path).await?;
        let mut etags = Vec::new();
        let parts = file.metadata().await?.len().div_ceil(PART_BYTES);
        ensure!(parts <= PARTS_MAX.into(), "the backup has more than 78 GiB");

        for number in 1..=parts as u16 {
            let mut part = Vec::new();
            (&mut file).take(PART_BYTES).read_to_end(&mut part).await?;

            let checksum = BASE64_STANDARD.encode(Md5::digest(&part));
            let mut action =
                self.bucket
                    .upload_part(Some(&self.credentials), key, number, upload_id);
            action.headers_mut().insert(CONTENT_MD5, checksum.clone());

            let response = self
                .send(
                    signed(&action).header(CONTENT_MD5, checksum),
                    part.into(),
                    PART_TIMEOUT,
                )
                .await?;
            let etag = response
                .headers()
                .get(header::ETAG)
                .context("a part has no ETag")?;
            etags.push(etag.to_str()?.to_owned());
        }

        let (request, body) = {
            let etags = etags.iter().map(String::as_str);
            let action = self.bucket.complete_multipart_upload(
                Some(&self.credentials),
                key,
                upload_id,
                etags,
            );
            (signed(&action), action.body())
        };

        self.send(request, body.into(), PART_TIMEOUT)
            .await
            .map(drop)
    }

    /// Copies an object of this size to a new file.
    pub(super) async fn download(&self, name: &str, bytes: u64, to: &Path) -> Result<()> {
        let key = self.key(name);
        let mut file = File::from_std(private::create_file(to)?);
        for start in (0..bytes).step_by(PART_BYTES as usize) {
            let end = bytes.min(start + PART_BYTES);
            let request = signed(&self.bucket.get_object(Some(&self.credentials), &key));
            let request = request.header(header::RANGE, format!("bytes={start}-{}", end - 1));
            let part = self
                .send(request, Bytes::new(), PART_TIMEOUT)
                .await?
                .into_body();
            ensure!(
                part.len() as u64 == end - start,
                "the object has another size than in the list"
            );
            file.write_all(&part).await?;
        }
        Ok(file.flush().await?)
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        let request = signed(
            &self
                .bucket
                .delete_object(Some(&self.credentials), &self.key(name)),
        );
        self.call(request).await.map(drop)
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    async fn call(&self, request: Builder) -> Result<String> {
        let response = self.send(request, Bytes::new(), CALL_TIMEOUT).await?;
        Ok(String::from_utf8_lossy(response.body()).into_owned())
    }

    async fn send(
        &self,
        request: Builder,
        body: Bytes,
        limit: Duration,
    ) -> Result<Response<Bytes>> {
        let request = request
            .header(header::CONTENT_LENGTH, body.len())
            .body(body)?;
        RETRIES.run(|| self.send_once(request.clone(), limit)).await
    }

    async fn send_once(&self, request: Request<Bytes>, limit: Duration) -> Result<Response<Bytes>> {
        // The completion of an upload can fail with status 200.
        let is_post = request.method() == http::Method::POST;
        let answer = timeout(limit, self.web.send(request))
            .await
            .context("no answer")?;
        let response = answer.map_err(anyhow::Error::msg)?;
        let status = response.status();
        if (is_post || !status.is_success())
            && let Some(cause) = refusal(response.body())
        {
            return Err(anyhow!(cause));
        }
        ensure!(status.is_success(), "the answer is {status}");
        Ok(response)
    }
}

fn signed<'a, A: S3Action<'a>>(action: &A) -> Builder {
    Request::builder()
        .method(A::METHOD.to_str())
        .uri(action.sign(SIGNATURE_VALIDITY).as_str())
}

/// The code and the message in an error of S3. Its other elements can have the signature.
fn refusal(body: &[u8]) -> Option<String> {
    let xml = String::from_utf8_lossy(body);
    let element = |name: &str| {
        let (_, rest) = xml.split_once(&format!("<{name}>"))?;
        Some(
            printable(&String::from_iter(
                rest.split('<').next()?.chars().take(300),
            ))
            .into_owned(),
        )
    };

    Some(format!(
        "{}: {}",
        element("Code")?,
        element("Message").unwrap_or_default()
    ))
}
