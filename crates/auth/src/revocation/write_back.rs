//! The task that writes revocations back into a store that has lost them.

use std::{sync::Arc, time::Duration};

use catena_client::{Kv, Result};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::{RevokedIds, store};
use crate::clock::now;

/// The longest pause between two rounds. Each round also forgets the lost revocations that have expired.
const ROUND_PAUSE: Duration = Duration::from_secs(60);

/// The pause after an outage of the store has ended a round.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A key that ends this much before its time has probably expired, and only the clocks differ.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// Runs until it is dropped.
pub(super) async fn run(kv: Arc<dyn Kv>, prefix: String, revoked: Arc<RevokedIds>) {
    loop {
        match round(&*kv, &prefix, &revoked).await {
            Ok(0) => {}
            Ok(count) => {
                warn!(
                    count,
                    prefix, "the store had lost revocations of tokens; wrote them back"
                );
            }
            Err(error) if error.is_transient() => {
                sleep(RETRY_PAUSE).await;
                continue;
            }
            // Services may only read these keys, and leave the write to the gateways.
            Err(error) => debug!(%error, "cannot write lost revocations back"),
        }
        let _round_is_due = timeout(ROUND_PAUSE, revoked.wait_for_loss()).await;
    }
}

/// Returns the number of keys that this process has written.
async fn round(kv: &dyn Kv, prefix: &str, revoked: &RevokedIds) -> Result<usize> {
    let mut count = 0;
    for (id, revocation) in revoked.lost(now()) {
        let remaining = revocation.remaining(now());
        if let Some(ttl) = remaining.filter(|ttl| *ttl > CLOCK_TOLERANCE)
            && store::put_back(kv, store::key(prefix, id), &revocation, ttl).await?
        {
            count += 1;
        }
    }
    Ok(count)
}
