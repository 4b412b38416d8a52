//! Writers that run while members fail, and a check that no acknowledged write is lost.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tokio::{task::JoinHandle, time::timeout};

use super::{Client, message::text};

/// A write without a response within this time has an unknown outcome; the writer continues with
/// the next member.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause after a failed write.
const PAUSE: Duration = Duration::from_millis(20);
/// Keys that the check reads at a time.
const PAGE: i64 = 1000;

/// Concurrent writers. Each puts one new key after another, and each key through the next member.
#[derive(Debug)]
pub struct Load {
    stopped: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<Vec<String>>>,
    writers: Vec<JoinHandle<Result<()>>>,
}

impl Load {
    /// Starts writers against the members at these endpoints.
    pub fn start(endpoints: &[String], writers: usize) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let writers = (0..writers)
            .map(|writer| {
                let (stopped, acknowledged) = (stopped.clone(), acknowledged.clone());
                let endpoints = endpoints.to_vec();
                tokio::spawn(write(writer, endpoints, stopped, acknowledged))
            })
            .collect();
        Self {
            stopped,
            acknowledged,
            writers,
        }
    }

    /// The number of acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.lock().map_or(0, |keys| keys.len())
    }

    /// Stops the writers and returns the keys of all acknowledged writes. The value of each key is
    /// the key itself.
    pub async fn stop(self) -> Result<Vec<String>> {
        self.stopped.store(true, Ordering::Relaxed);
        for writer in self.writers {
            writer.await??;
        }
        let keys = self.acknowledged.lock().ok().context("no writer panics")?;
        Ok(keys.clone())
    }
}

async fn write(
    writer: usize,
    endpoints: Vec<String>,
    stopped: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<Vec<String>>>,
) -> Result<()> {
    let clients = endpoints.iter().map(|endpoint| Client::new(endpoint));
    let clients = clients.collect::<Result<Vec<_>>>()?;
    let mut number = 0_usize;
    while !stopped.load(Ordering::Relaxed) {
        let key = format!("load/{writer:02}/{number:08}");
        let client = &clients[(writer + number) % clients.len()];
        number += 1;
        match timeout(WRITE_TIMEOUT, client.put(key.clone(), key.clone())).await {
            Ok(Ok(_)) => acknowledged
                .lock()
                .ok()
                .context("no writer panics")?
                .push(key),
            // Refused or of unknown outcome: not acknowledged in either case.
            Ok(Err(_)) | Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
    Ok(())
}

/// Fails unless every acknowledged write is in the store.
pub async fn verify_acknowledged(client: &Client, acknowledged: &[String]) -> Result<()> {
    let mut stored = std::collections::BTreeSet::new();
    let (mut from, end) = ("load/".to_owned(), "load0");
    loop {
        let mut request = super::message::range(from, end);
        request.limit = PAGE;
        let page = client.range(request).await?;
        for kv in &page.kvs {
            ensure!(
                kv.key() == kv.value(),
                "{kv:?}: the value differs from the key"
            );
            stored.insert(text(&kv.key()));
        }

        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            break;
        };
        from = text(&last.key()) + "\0";
    }

    let lost: Vec<_> = acknowledged
        .iter()
        .filter(|key| !stored.contains(*key))
        .collect();
    ensure!(
        lost.is_empty(),
        "{} acknowledged writes are lost, the first {:?}",
        lost.len(),
        lost[0]
    );
    Ok(())
}
