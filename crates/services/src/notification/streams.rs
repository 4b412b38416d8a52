//! [`Streams`]: the gRPC service `catena.notification.v1.Notifications`.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use catena_api::notification::{
    FollowNotificationsRequest, ListNotificationsRequest, ListNotificationsResponse, Notification,
    notifications_server::Notifications,
};
use catena_data::{Bucket, Database, FromRow, Row, row, values};
use catena_middleware::{Error, Result, reasons, validate::Checker};
use futures_util::{StreamExt, stream};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response};

use super::inbox::SIGNAL;
use crate::chain::{
    Callers, RpcResult, Stream, follower_permit, page_size, parse_id, split, timestamp,
};

/// The longest pause of a stream. On a database server, it is not woken for a row that commits late.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

const STREAM_PAGE: usize = 100;

row! { struct Recipient { id: i64, user_name: String } }
row! { struct Stored { id: i64, order_id: String, state: String, reason: String, created_ms: i64 } }

#[derive(Clone)]
pub(super) struct Streams {
    database: Database,
    callers: Callers,
    closing: CancellationToken,
    /// For each bucket of users, wakes their streams.
    wakers: Arc<[watch::Sender<()>]>,
}

impl Streams {
    pub(super) fn new(database: Database, callers: Callers, closing: CancellationToken) -> Self {
        let wakers = (0..Bucket::COUNT).map(|_| watch::Sender::new(())).collect();
        Self {
            database,
            callers,
            closing,
            wakers,
        }
    }

    fn waker(&self, user: &str) -> &watch::Sender<()> {
        &self.wakers[Bucket::of_user(user).number() as usize]
    }

    /// Reads the users of new notifications, so that a commit does not make every stream run a query.
    pub(super) async fn wake_followers(self) {
        let (mut listener, mut seen) = (self.database.listen(SIGNAL), None);
        loop {
            let earlier = seen;
            seen = match self.wakers.iter().any(|waker| waker.receiver_count() > 0) {
                // The streams report errors themselves.
                true => self.wake_after(seen).await.ok(),
                false => None,
            };
            if !listener.wait_for_write().await {
                listener.wait(seen != earlier).await;
            }
        }
    }

    /// Returns the last id that it has seen.
    async fn wake_after(&self, seen: Option<i64>) -> Result<i64> {
        let Some(seen) = seen else {
            let last = self
                .database
                .query(
                    "SELECT COALESCE(MAX(id), 0) FROM order_notifications",
                    values![],
                )
                .await?;
            self.wakers.iter().for_each(|waker| waker.send_replace(()));
            return last.first().map_or(Ok(0), |row| row.integer(0));
        };

        let new =
            &Recipient::select("FROM order_notifications WHERE id > ? ORDER BY id LIMIT 10000");
        let rows = Recipient::all(&self.database.query(new, values![seen]).await?)?;
        for row in &rows {
            self.waker(&row.user_name).send_replace(());
        }
        Ok(rows.last().map_or(seen, |row| row.id))
    }

    async fn read(&self, user: &str, after: i64, limit: usize) -> Result<Vec<Notification>> {
        let read = &Stored::select(
            "FROM order_notifications WHERE user_name = ? AND id > ? ORDER BY id LIMIT ?",
        );

        let notification = |row: &Row| {
            let row = Stored::from_row(row)?;
            Ok(Notification {
                id: row.id,
                user: user.to_owned(),
                order_id: row.order_id,
                state: row.state,
                reason: row.reason,
                time: timestamp(row.created_ms),
            })
        };

        self.database
            .query(read, values![user, after, limit as i64])
            .await?
            .iter()
            .map(notification)
            .collect()
    }

    /// Waits until the user has notifications after an id.
    async fn next_page(&self, user: &str, after: i64) -> Result<Vec<Notification>> {
        let mut woken = self.waker(user).subscribe();
        loop {
            let page = self.read(user, after, STREAM_PAGE).await?;
            if !page.is_empty() {
                return Ok(page);
            }
            let waited = self
                .closing
                .run_until_cancelled(timeout(POLL_INTERVAL, woken.changed()))
                .await;
            let _woken_or_not = waited.ok_or_else(|| Error::of(&reasons::UNAVAILABLE))?;
        }
    }
}

#[tonic::async_trait]
impl Notifications for Streams {
    type FollowStream = Stream<Notification>;

    async fn list(
        &self,
        request: Request<ListNotificationsRequest>,
    ) -> RpcResult<ListNotificationsResponse> {
        let (call, request) = split(request);
        let (user, mut checker) = (
            self.callers.user(&call, &request.user).await?,
            Checker::new(),
        );
        let (size, after) = (
            page_size(&mut checker, request.limit),
            parse_id(&mut checker, "cursor", &request.cursor),
        );
        checker.finish()?;

        let mut notifications = self.read(&user, after.unwrap_or(0), size + 1).await?;
        let next_cursor = notifications
            .get(size)
            .map(|_| notifications[size - 1].id.to_string())
            .unwrap_or_default();
        notifications.truncate(size);
        Ok(Response::new(ListNotificationsResponse {
            notifications,
            next_cursor,
        }))
    }

    async fn follow(
        &self,
        request: Request<FollowNotificationsRequest>,
    ) -> RpcResult<Self::FollowStream> {
        let (call, request) = split(request);
        let (user, permit) = (
            self.callers.user(&call, &request.user).await?,
            follower_permit()?,
        );

        // A browser that reconnects repeats its URL, and adds this header.
        let (last, mut checker) = (call.metadata().get("last-event-id"), Checker::new());
        let last = last.map_or("", |id| id.to_str().unwrap_or("?"));
        let last = parse_id(&mut checker, "Last-Event-ID", last);
        checker.finish()?;

        let after = match last.or(request.after) {
            Some(after) => after,
            None => {
                let last =
                    "SELECT COALESCE(MAX(id), 0) FROM order_notifications WHERE user_name = ?";
                self.database
                    .query(last, values![&user])
                    .await?
                    .first()
                    .map_or(Ok(0), |row| row.integer(0))?
            }
        };

        let start = (self.clone(), user, after, VecDeque::new(), permit);
        let stream =
            stream::try_unfold(start, |(this, user, after, mut page, permit)| async move {
                if page.is_empty() {
                    page = this.next_page(&user, after).await?.into();
                }
                let next: Option<Notification> = page.pop_front();
                Ok(next
                    .map(|next| (next.id, next))
                    .map(|(id, next)| (next, (this, user, id, page, permit))))
            });
        Ok(Response::new(stream.boxed()))
    }
}
