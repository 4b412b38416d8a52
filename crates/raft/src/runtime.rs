//! Blocking work and timeouts on [`catena_runtime`], so that they work in a simulation too.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use catena_runtime::{Clock, Runtime};
use tokio::sync::oneshot;

/// Runs `work`, which blocks in disk calls, on a thread for blocking work. Never completes if the
/// executor shuts down before `work` begins.
pub(crate) async fn blocking<T: Send + 'static>(
    runtime: &Runtime,
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let (done, mut result) = oneshot::channel();
    let work = Box::new(move || {
        // This fails if the caller no longer waits for the result.
        let _received = done.send(work());
    });
    runtime.tasks.blocking(name, work).await;
    match result.try_recv() {
        Ok(result) => result,
        // The executor shuts down and has dropped `work`. The caller is a task of the same executor
        // and ends with it.
        Err(_never_begun) => std::future::pending().await,
    }
}

/// Waits for `future` for at most `limit`; `None` after that.
pub(crate) async fn timeout<F: Future>(
    clock: &dyn Clock,
    limit: Duration,
    future: F,
) -> Option<F::Output> {
    let mut future = pin!(future);
    // Many futures are ready at once, and need no timer.
    let mut sleep = None;
    poll_fn(|cx| {
        if let Poll::Ready(output) = future.as_mut().poll(cx) {
            return Poll::Ready(Some(output));
        }
        let sleep = sleep.get_or_insert_with(|| clock.sleep(limit));
        sleep.as_mut().poll(cx).map(|()| None)
    })
    .await
}
