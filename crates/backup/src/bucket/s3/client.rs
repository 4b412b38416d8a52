//! [`Client`]: the four operations on objects that backups need.

use std::{collections::BTreeMap, path::Path, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use catena_middleware::web_client::WebOptions;
use catena_tls::Trust;
use catena_util::private;
use http::{Method, header};
use md5::{Digest, Md5};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
};

use super::{
    connection::Connection,
    xml::{self, Answer},
};
use crate::bucket::Address;

/// S3 takes 10,000 parts, so a backup can have 78 GiB.
const PART_BYTES: u64 = 8 << 20;
const PARTS_MAX: u64 = 10_000;

/// The timeout of a part allows 0.25 Mbit/s.
const PART_TIMEOUT: Duration = Duration::from_secs(300);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// A page of a list has up to 1,000 objects.
const PAGES_MAX: usize = 1000;

/// The names of objects are relative to the prefix.
pub(in crate::bucket) struct Client {
    address: Address,
    options: WebOptions,
}

impl Client {
    pub(in crate::bucket) fn new(address: &Address) -> Result<Self> {
        let options = WebOptions {
            trust: address.ca_file.as_deref().map(Trust::read).transpose()?,
            identity: None,
            body_bytes_max: PART_BYTES as usize,
        };
        Ok(Self {
            address: address.clone(),
            options,
        })
    }

    /// Each operation looks for the credentials again, so new keys in a file need no restart.
    async fn connect(&self) -> Result<Connection> {
        Connection::open(&self.address, self.options.clone()).await
    }

    /// The size of each object.
    pub(in crate::bucket) async fn list(&self) -> Result<BTreeMap<String, u64>> {
        let connection = self.connect().await?;
        let prefix = self.address.prefix.as_str();
        let mut objects = BTreeMap::new();
        let mut position: Option<(&str, String)> = None;

        for _ in 0..PAGES_MAX {
            let mut query = vec![("list-type", "2"), ("prefix", prefix)];
            query.extend(position.iter().map(|(name, value)| (*name, value.as_str())));
            let request = connection.request(Method::GET, "", &query);
            let response = connection.send(request, Bytes::new(), CALL_TIMEOUT).await?;
            let Some(Answer::ListBucketResult(mut page)) = xml::parse(&response) else {
                bail!("expected a list of S3, but {}", xml::describe(&response));
            };

            for object in &page.contents {
                let name = object.key.strip_prefix(prefix).map(str::to_owned);
                objects.extend(name.zip(object.size));
            }
            let next = Some(match page.contents.pop() {
                _ if page.is_truncated == Some(false) => return Ok(objects),
                _ if !page.next_continuation_token.is_empty() => {
                    ("continuation-token", page.next_continuation_token)
                }
                // The server knows only the first version of lists.
                Some(last) if page.is_truncated.is_some() => ("marker", last.key),
                _ => return Ok(objects),
            });
            ensure!(next != position, "the server repeats a page of its list");
            position = next;
        }
        bail!("there are too many objects: give the backups a prefix of their own")
    }

    /// The object appears whole, or not at all.
    pub(in crate::bucket) async fn upload(&self, name: &str, file: &Path) -> Result<()> {
        let connection = self.connect().await?;
        let key = self.key(name);
        let mut request = connection.request(Method::POST, &key, &[("uploads", "")]);
        if let Some(encryption) = &self.address.server_encryption {
            request = request.header("x-amz-server-side-encryption", encryption);
        }

        let response = connection.send(request, Bytes::new(), CALL_TIMEOUT).await?;
        let Some(Answer::InitiateMultipartUploadResult(upload)) = xml::parse(&response) else {
            bail!(
                "expected the id of an upload, but {}",
                xml::describe(&response)
            );
        };

        let uploaded = upload_parts(&connection, &key, &upload.upload_id, file).await;
        if uploaded.is_err() {
            let abort =
                connection.request(Method::DELETE, &key, &[("uploadId", &upload.upload_id)]);
            let _parts_only_take_space = connection.send(abort, Bytes::new(), CALL_TIMEOUT).await;
        }
        uploaded
    }

    /// Copies an object of this size to a new file.
    pub(in crate::bucket) async fn download(
        &self,
        name: &str,
        bytes: u64,
        to: &Path,
    ) -> Result<()> {
        let connection = self.connect().await?;
        let mut file = File::from_std(private::create_file(to)?);

        for start in (0..bytes).step_by(PART_BYTES as usize) {
            let end = bytes.min(start + PART_BYTES);
            let request = connection.request(Method::GET, &self.key(name), &[]);
            let request = request.header(header::RANGE, format!("bytes={start}-{}", end - 1));
            let part = connection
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

    pub(in crate::bucket) async fn delete(&self, name: &str) -> Result<()> {
        let connection = self.connect().await?;
        let request = connection.request(Method::DELETE, &self.key(name), &[]);
        connection
            .send(request, Bytes::new(), CALL_TIMEOUT)
            .await
            .map(drop)
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.address.prefix)
    }
}

async fn upload_parts(
    connection: &Connection,
    key: &str,
    upload_id: &str,
    path: &Path,
) -> Result<()> {
    let mut file = File::open(path).await?;
    let parts = file.metadata().await?.len().div_ceil(PART_BYTES);
    ensure!(parts <= PARTS_MAX, "the backup has more than 78 GiB");

    let mut etags = Vec::new();
    for number in 1..=parts {
        let mut part = Vec::new();
        (&mut file).take(PART_BYTES).read_to_end(&mut part).await?;

        // A bucket with object lock requires the checksum.
        let request = connection
            .request(
                Method::PUT,
                key,
                &[("partNumber", &number.to_string()), ("uploadId", upload_id)],
            )
            .header("content-md5", BASE64_STANDARD.encode(Md5::digest(&part)));
        let response = connection.send(request, part.into(), PART_TIMEOUT).await?;

        let etag = response
            .headers()
            .get(header::ETAG)
            .context("a part has no ETag")?;
        etags.push(etag.to_str()?.to_owned());
    }

    let request = connection.request(Method::POST, key, &[("uploadId", upload_id)]);
    connection
        .send(request, xml::completion(&etags).into(), PART_TIMEOUT)
        .await
        .map(drop)
}
