//! A watch stream, read message by message.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use catena_api::{
    EventType,
    etcd::etcdserverpb::{self as pb, watch_request::RequestUnion},
};
use tokio::{sync::mpsc, task::JoinHandle, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, metadata::MetadataValue};

use super::{Client, message::text};

/// Time limit for a response that must come.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Bound of the request queue; a test sends few.
const REQUESTS_MAX: usize = 1024;

/// One watch stream.
///
/// A task makes the call, because a Go server sends the response headers only with the first
/// message: the test can send requests before the call has returned.
#[derive(Debug)]
pub struct WatchStream {
    requests: Option<mpsc::Sender<pb::WatchRequest>>,
    responses: mpsc::Receiver<Result<pb::WatchResponse, Status>>,
    task: JoinHandle<()>,
}

impl WatchStream {
    /// Opens a stream.
    pub fn open(client: &Client) -> Self {
        Self::open_with(client, &[])
    }

    /// Opens a stream with metadata.
    pub fn open_with(client: &Client, metadata: &[(&'static str, &'static str)]) -> Self {
        let (requests, queue) = mpsc::channel(REQUESTS_MAX);
        // One response at a time, so that a test that does not read is a slow watcher.
        let (forward, responses) = mpsc::channel(1);
        let mut call = Request::new(ReceiverStream::new(queue));
        for (name, value) in metadata {
            call.metadata_mut()
                .insert(*name, MetadataValue::from_static(value));
        }

        let mut watch = client.watch();
        let task = tokio::spawn(async move {
            let mut stream = match watch.watch(call).await {
                Ok(response) => response.into_inner(),
                Err(status) => return drop(forward.send(Err(status)).await),
            };
            while let Some(response) = stream.message().await.transpose() {
                if forward.send(response).await.is_err() {
                    break;
                }
            }
        });

        Self {
            requests: Some(requests),
            responses,
            task,
        }
    }

    /// Sends a request.
    pub async fn send(&self, request: RequestUnion) -> Result<()> {
        let request_union = Some(request);
        self.send_raw(pb::WatchRequest { request_union }).await
    }

    /// Sends a raw request, which may be invalid.
    pub async fn send_raw(&self, request: pb::WatchRequest) -> Result<()> {
        let requests = self
            .requests
            .as_ref()
            .context("the stream is half closed")?;
        Ok(requests.send(request).await?)
    }

    /// Closes the sending side of the stream.
    pub fn half_close(&mut self) {
        self.requests = None;
    }

    /// Creates a watch and returns the response, which may say that the watch is refused.
    pub async fn create(&mut self, request: pb::WatchCreateRequest) -> Result<pb::WatchResponse> {
        self.send(RequestUnion::CreateRequest(request)).await?;
        let response = self.next().await?;
        if !response.created {
            bail!("expected the response to a create request: {response:?}");
        }
        Ok(response)
    }

    /// Requests the cancellation of a watch.
    pub async fn cancel(&self, watch_id: i64) -> Result<()> {
        self.send(RequestUnion::CancelRequest(pb::WatchCancelRequest {
            watch_id,
        }))
        .await
    }

    /// Requests a progress notification.
    pub async fn progress(&self) -> Result<()> {
        self.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}))
            .await
    }

    /// Returns the next response.
    pub async fn next(&mut self) -> Result<pb::WatchResponse> {
        Ok(self
            .next_or_end()
            .await?
            .context("the watch stream has ended")??)
    }

    /// Returns the next response, or the error with which the stream ends; `None` at the end of the
    /// stream.
    pub async fn next_or_end(&mut self) -> Result<Option<Result<pb::WatchResponse, Status>>> {
        let response = timeout(RESPONSE_TIMEOUT, self.responses.recv()).await;
        response.context("no watch response within the time limit")
    }

    /// Reads responses until they have `count` events, and returns these as [`format_events`]
    /// writes them.
    pub async fn events(&mut self, count: usize) -> Result<Vec<String>> {
        let mut events = Vec::new();
        while events.len() < count {
            let response = self.next().await?;
            if response.canceled {
                bail!("canceled after {events:?}: {response:?}");
            }
            events.extend(format_events(&response));
        }
        Ok(events)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Formats the events of a response, each as `PUT key=value@revision` or `DELETE key@revision`,
/// with ` was value@revision` if the response has the previous pair.
pub fn format_events(response: &pb::WatchResponse) -> Vec<String> {
    let event = |event: &catena_api::Event| {
        let kv = event.kv().unwrap_or_default().view();
        let (key, value, revision) = (text(&kv.key), text(&kv.value), kv.mod_revision);
        let mut line = match event.kind() {
            EventType::Put => format!("PUT {key}={value}@{revision}"),
            EventType::Delete => format!("DELETE {key}@{revision}"),
        };
        if let Some(prev) = event.prev_kv() {
            let prev = prev.view();
            line += &format!(" was {}@{}", text(&prev.value), prev.mod_revision);
        }
        line
    };
    response.events.iter().map(event).collect()
}
