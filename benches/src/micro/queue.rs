//! The throughput of the SQL queue.

use std::time::Instant;

use anyhow::Result;
use catena_app::queue::{self, Message, Options};

const MESSAGES: usize = 100_000;
const BATCH: usize = 100;

/// Messages per second, from the first publish to the last commit.
pub(crate) async fn queue_rate() -> Result<f64> {
    let dir = tempfile::tempdir()?;
    let url = format!("sqlite:{}", dir.path().join("queue.db").display());
    let queue = queue::connect(&url, &Options::default())
        .await
        .map_err(anyhow::Error::msg)?;
    let mut subscription = queue.subscribe("bench", "bench").await?;

    let start = Instant::now();
    let publish = async {
        for first in (0..MESSAGES).step_by(BATCH) {
            let batch =
                (first..first + BATCH).map(|key| Message::new("bench", key.to_string(), [7; 500]));
            queue.publish(&batch.collect::<Vec<_>>()).await?;
        }
        anyhow::Ok(())
    };

    let consume = async {
        let mut received = 0;
        while received < MESSAGES {
            received += subscription.receive().await?.len();
            subscription.commit().await?;
        }
        Ok(())
    };
    tokio::try_join!(publish, consume)?;

    let rate = MESSAGES as f64 / start.elapsed().as_secs_f64();
    queue.close().await;
    Ok(rate)
}
