//! Threads for blocking calls. They are not those of `spawn_blocking`, because a runtime waits for
//! these when it shuts down, and a call takes long when the brokers are down.

use std::{ops::Deref, thread, time::Duration};

use catena_middleware::{Error, Result};
use tokio::{sync::oneshot, time::timeout};

/// How long closing waits for the brokers. After that, it continues in the background.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a call to its end, also if the future is dropped.
pub(super) async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, receiver) = oneshot::channel();
    (thread::Builder::new().spawn(move || drop(sender.send(call())))).map_err(Error::internal)?;
    receiver.await.map_err(Error::internal)?
}

/// Drops a value that has clients.
pub(super) async fn close(value: impl Send + 'static) {
    let closed = blocking(move || {
        drop(value);
        Ok(())
    });
    let _continues_otherwise = timeout(CLOSE_TIMEOUT, closed).await;
}

/// A value that is dropped on another thread.
pub(super) struct DropOnThread<T: Send + 'static>(Option<T>);

impl<T: Send> DropOnThread<T> {
    pub(super) fn new(value: T) -> Self {
        Self(Some(value))
    }

    pub(super) async fn close(mut self) {
        close(self.0.take()).await;
    }
}

impl<T: Send> Deref for DropOnThread<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("the value is taken only at the end")
    }
}

impl<T: Send> Drop for DropOnThread<T> {
    fn drop(&mut self) {
        if let Some(value) = self.0.take() {
            let _dropped_here_otherwise = thread::Builder::new().spawn(move || drop(value));
        }
    }
}
