//! [`Bucket`]: as much of S3 as backups need. It knows the real age of each object.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::{
    Router,
    extract::{DefaultBodyLimit, State},
    http::{Method, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpListener;

/// As Amazon, Google and Aliyun write it.
const NAMESPACES: [&str; 3] = [
    r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#,
    " xmlns='http://doc.s3.amazonaws.com/2006-03-01'",
    "",
];

#[derive(Clone)]
pub(crate) struct Bucket {
    namespace: &'static str,
    /// All requests fail while this file exists.
    failure_switch: PathBuf,
    contents: Arc<Mutex<Contents>>,
}

#[derive(Default)]
struct Contents {
    objects: BTreeMap<String, (Bytes, Instant)>,
    /// The backups of a run have only one part.
    parts: BTreeMap<String, Bytes>,
    /// After each deletion, the age of the oldest object in that folder.
    histories: Vec<Duration>,
}

impl Bucket {
    pub(crate) fn new(seed: u64, failure_switch: PathBuf) -> Self {
        Self {
            namespace: NAMESPACES[seed as usize % NAMESPACES.len()],
            failure_switch,
            contents: Arc::default(),
        }
    }

    pub(crate) async fn serve(self, listener: TcpListener) -> anyhow::Result<()> {
        let router = Router::new().fallback(answer).with_state(self);
        Ok(axum::serve(listener, router.layer(DefaultBodyLimit::disable())).await?)
    }

    /// The shortest history that a deletion has left.
    pub(super) fn shortest_history(&self) -> Option<Duration> {
        self.contents.lock().histories.iter().min().copied()
    }

    fn xml(&self, name: &str, content: &str) -> Response {
        format!("<{name}{}>{content}</{name}>", self.namespace).into_response()
    }
}

impl Contents {
    fn list(&self) -> String {
        let mut list = "<Name>backups</Name><IsTruncated>false</IsTruncated>".to_owned();
        for (key, (bytes, _)) in &self.objects {
            list += &format!(
                "<Contents><Key>{key}</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified>\
                 <ETag>1</ETag><Size>{}</Size></Contents>",
                bytes.len()
            );
        }
        list
    }

    fn delete(&mut self, key: &str) {
        let (folder, _) = key.rsplit_once('/').unwrap_or_default();
        let oldest = |objects: &BTreeMap<String, (Bytes, Instant)>| {
            let in_folder = objects.iter().filter(|(key, _)| key.starts_with(folder));
            in_folder.map(|(_, (_, uploaded))| *uploaded).min()
        };

        let before = oldest(&self.objects);
        self.objects.remove(key);
        let after = oldest(&self.objects);
        if after != before {
            self.histories
                .push(after.map_or(Duration::ZERO, |time| time.elapsed()));
        }
    }
}

async fn answer(State(bucket): State<Bucket>, method: Method, uri: Uri, body: Bytes) -> Response {
    if bucket.failure_switch.exists() {
        let error = bucket.xml("Error", "<Code>SlowDown</Code>");
        return (StatusCode::SERVICE_UNAVAILABLE, error).into_response();
    }

    let key = uri.path().trim_start_matches("/backups").trim_matches('/');
    let is_of_upload = uri.query().unwrap_or_default().contains("uploadId");
    let mut contents = bucket.contents.lock();

    match method {
        Method::GET if key.is_empty() => bucket.xml("ListBucketResult", &contents.list()),
        Method::GET => match contents.objects.get(key) {
            Some((bytes, _)) => bytes.clone().into_response(),
            None => StatusCode::NOT_FOUND.into_response(),
        },
        Method::PUT => {
            contents.parts.insert(key.to_owned(), body);
            [("etag", "1")].into_response()
        }
        Method::POST if is_of_upload => {
            if let Some(bytes) = contents.parts.remove(key) {
                contents
                    .objects
                    .insert(key.to_owned(), (bytes, Instant::now()));
            }
            bucket.xml("CompleteMultipartUploadResult", "<ETag>1</ETag>")
        }
        Method::POST => bucket.xml("InitiateMultipartUploadResult", "<UploadId>1</UploadId>"),
        Method::DELETE if !is_of_upload => {
            contents.delete(key);
            StatusCode::NO_CONTENT.into_response()
        }
        _ => StatusCode::NO_CONTENT.into_response(),
    }
}
