//! [`Session`]: the connection of a command to the store, and its output.

use std::{sync::Arc, time::Duration};

use catena_client::{Error, Remote, Result, Retry, SessionOptions};
use tokio::time::{Instant, sleep, timeout_at};

use super::{failure::Failure, output::Printer};

/// The pause before the next attempt to connect.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);

/// The connection to the store that the global flags describe. Not to be confused with
/// [`catena_client::Session`], which is a lease that is kept alive.
#[derive(Clone, Debug)]
pub(super) struct Session {
    /// The store.
    pub(super) store: Remote,
    /// Prints responses in the chosen format.
    pub(super) printer: Printer,
    /// The value of `--command-timeout`.
    pub(super) timeout: Duration,
}

/// Sends a request that changes something, with a method of a generated client:
/// `send!(session, ClusterClient<_>, member_remove, request)`.
// rustfmt would indent the inner call further each time.
#[rustfmt::skip]
macro_rules! send {
    ($session:expr, $client:ty, $method:ident, $request:expr) => {{
        let request = $request;
        $session
            .request(async |store| {
                store
                    .call(
                        catena_client::Retry::IfUnsent,
                        Clone::clone(&request),
                        |channel, request| async move {
                            <$client>::new(channel).$method(request).await
                        },
                    )
                    .await
            })
            .await
    }};
}
pub(super) use send;

impl Session {
    /// Sends a request. While no endpoint accepts connections, tries again until the timeout, so
    /// that a command can be started together with the store.
    pub(super) async fn request<T>(
        &self,
        send: impl AsyncFn(&Remote) -> Result<T>,
    ) -> Result<T, Failure> {
        Ok(self.try_request(send).await?)
    }

    /// Like [`request`](Self::request), with the error of the client.
    pub(super) async fn try_request<T>(
        &self,
        send: impl AsyncFn(&Remote) -> Result<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + self.timeout;
        let mut unreachable = None;
        loop {
            match timeout_at(deadline, send(&self.store)).await {
                Ok(Err(error @ Error::Unreachable(_))) if Instant::now() < deadline => {
                    unreachable = Some(error);
                    sleep(CONNECT_PAUSE).await;
                }
                Ok(result) => return result,
                Err(_elapsed) => return Err(unreachable.unwrap_or(Error::Deadline)),
            }
        }
    }

    /// Checks the name and the password, if there are any. Without this call, the first request
    /// does so.
    pub(super) async fn log_in(&self) -> Result<()> {
        self.try_request(async |store| {
            // The client gets a token before it calls the closure, which sends nothing.
            store
                .call(Retry::Always, (), |_channel, _request| async {
                    Ok(tonic::Response::new(()))
                })
                .await
        })
        .await
    }

    /// Grants a lease that is kept alive, as the basis of locks and elections.
    pub(super) async fn open_lease(
        &self,
        options: SessionOptions,
    ) -> Result<catena_client::Session, Failure> {
        self.request(async |store| {
            catena_client::Session::open(Arc::new(store.clone()), options).await
        })
        .await
    }
}
