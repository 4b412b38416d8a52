//! [`ChatService`]: the chat service, and its gRPC interface.

use std::{fmt, sync::Arc};

use catena_api::example::{Message, chat_service_server::ChatService as ChatRpc};
use catena_app::Identity;
use catena_middleware::error::{Error, Result, reasons};
use futures_util::{Stream, TryStreamExt};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{Request, Response, Status, Streaming};

use super::{ChatMetrics, ChatOptions, ChatStream, SlowReaderPolicy, room::Rooms, session};

/// The chat service: `example.ChatService`. Clones share their clients and rooms.
#[derive(Clone)]
pub struct ChatService(pub(super) Arc<Shared>);

/// What the sessions of a service share.
pub(super) struct Shared {
    pub(super) rooms: Rooms,
    pub(super) slow_readers: SlowReaderPolicy,
    pub(super) metrics: ChatMetrics,
    pub(super) draining: CancellationToken,
    pub(super) sessions: TaskTracker,
}

impl ChatService {
    /// Creates the service. It uses the store only while it has clients.
    pub fn new(options: ChatOptions) -> Self {
        Self(Arc::new(Shared {
            rooms: Rooms::new(&options),
            slow_readers: options.slow_readers,
            metrics: options.metrics,
            draining: CancellationToken::new(),
            sessions: TaskTracker::new(),
        }))
    }

    /// Connects a client in the same process. `input` has the client's messages, and the returned
    /// stream has the messages for the client. Dropping the returned stream disconnects the client.
    ///
    /// Pings are sent only if the current task has no [`Deadline`](catena_middleware::Deadline).
    /// Fails with `UNAVAILABLE` after [`drain`](Self::drain). Call it in a tokio runtime.
    pub fn connect<S>(&self, input: S) -> Result<ChatStream>
    where
        S: Stream<Item = Result<Message, Status>> + Send + 'static,
    {
        if self.0.draining.is_cancelled() {
            return Err(Error::of(&reasons::UNAVAILABLE));
        }
        Ok(session::start(self.0.clone(), input))
    }

    /// Ends all streams, and refuses new ones. Each client gets a last message: a `Leave` with the
    /// reason `draining` and the number after which to resume. Returns when the service has no
    /// clients any more; the server may still be sending them their last messages.
    pub async fn drain(&self) {
        self.0.draining.cancel();
        self.0.sessions.close();
        self.0.sessions.wait().await;
    }
}

impl fmt::Debug for ChatService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChatService").finish_non_exhaustive()
    }
}

/// `example.ChatService`. If a call has a token, its subject is the sender of all messages.
#[tonic::async_trait]
impl ChatRpc for ChatService {
    type BidirectionalChatStream = ChatStream;

    async fn bidirectional_chat(
        &self,
        request: Request<Streaming<Message>>,
    ) -> Result<Response<ChatStream>, Status> {
        let sender = request.extensions().get::<Identity>().cloned();
        let input = request.into_inner().map_ok(move |mut message| {
            if let Some(sender) = &sender {
                sender.user_id().clone_into(&mut message.from);
            }
            message
        });
        Ok(Response::new(self.connect(input)?))
    }
}
