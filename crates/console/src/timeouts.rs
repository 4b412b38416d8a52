//! The timeouts of requests, and of the parts of a page.

use std::time::Duration;

use catena_middleware::Result;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::{errors::unavailable, language::t};

/// The time limit of requests. Pages have shorter limits for each of their parts; a reconciliation
/// can take this long.
pub const TIME_LIMIT: Duration = Duration::from_secs(120);

/// How long a page waits for one of its parts. It shows the other parts in any case.
pub(crate) const PART_TIMEOUT: Duration = Duration::from_secs(3);

/// Limits the time for a part of a page.
pub fn part<'a, T: 'a>(
    read: impl Future<Output = Result<T>> + Send + 'a,
) -> BoxFuture<'a, Result<T>> {
    within(PART_TIMEOUT, Box::pin(read))
}

pub(crate) fn within<'a, T: 'a>(
    limit: Duration,
    read: BoxFuture<'a, Result<T>>,
) -> BoxFuture<'a, Result<T>> {
    Box::pin(async move {
        let late = |_| unavailable(t("no answer within the timeout", "未在时限内响应"));
        timeout(limit, read).await.map_err(late)?
    })
}
