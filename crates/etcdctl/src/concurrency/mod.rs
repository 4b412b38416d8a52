//! Commands that coordinate processes.

mod elect;
mod lock;

use tokio::signal::unix::{SignalKind, signal};

pub(super) use self::{elect::ElectCommand, lock::LockCommand};
use super::failure::Failure;

/// Takes over SIGINT and SIGTERM. The returned future completes at the first one.
pub(super) fn stop_signal() -> Result<impl Future<Output = ()>, Failure> {
    let listen = |kind| {
        signal(kind).map_err(|error| Failure::error(format!("cannot handle signals: {error}")))
    };
    let (mut interrupt, mut terminate) = (
        listen(SignalKind::interrupt())?,
        listen(SignalKind::terminate())?,
    );
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
