//! Starts and stops the clients and watchers.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use checker::history::{Filter, Recorder, WatchArgs};
use framework::wait_until;
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use tokio::{task::JoinHandle, time::timeout};

use super::{
    client::{self, AnyWorkload, LoadContext},
    endpoints::{Endpoint, Endpoints},
    watcher::{self, Progress, WatcherOptions},
};

/// Number of clients.
const CLIENTS: usize = 8;
/// Number of watchers besides the witnesses.
const WATCHERS: usize = 7;
/// Time limit for clients to stop.
const ENDED_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit until every watch has received all events, after the last fault.
const WATCHED_TIMEOUT: Duration = Duration::from_secs(60);

/// The running clients and watchers.
pub(crate) struct Load {
    /// What they share.
    pub(crate) context: LoadContext,
    clients: Vec<JoinHandle<Result<()>>>,
    watchers: Vec<(String, Progress, JoinHandle<()>)>,
}

impl Load {
    /// No clients yet.
    pub(crate) fn new(endpoints: &Endpoints, recorder: &Recorder, workload: AnyWorkload) -> Self {
        let context = LoadContext {
            endpoints: endpoints.clone(),
            recorder: recorder.clone(),
            workload: Arc::new(Mutex::new(workload)),
            done: Arc::default(),
            stopped: Arc::default(),
        };
        Self {
            context,
            clients: Vec::new(),
            watchers: Vec::new(),
        }
    }

    /// Adds a witness, which watches one member until this member leaves.
    pub(crate) fn add_witness(&mut self, endpoint: &Arc<Endpoint>) {
        let everything = WatchArgs {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: 1,
            prev_kv: true,
            ..WatchArgs::default()
        };
        let options = WatcherOptions {
            args: everything,
            witness_of: Some(endpoint.clone()),
            seed: 0,
        };
        self.watch(format!("witness of {}", endpoint.name), options);
    }

    /// Starts the clients, and the watchers that are not witnesses. If the run is `secure`, the clients
    /// log in.
    pub(crate) fn start(&mut self, random: &mut StdRng, secure: bool) {
        for _ in 0..CLIENTS {
            let client = client::client(self.context.clone(), random.random(), secure);
            self.clients.push(tokio::spawn(client));
        }
        for number in 0..WATCHERS {
            let options = WatcherOptions {
                args: watch_args(number),
                witness_of: None,
                seed: random.random(),
            };
            self.watch(format!("watcher {number}"), options);
        }
    }

    /// Number of successful operations.
    pub(crate) fn done(&self) -> u64 {
        self.context.done.load(Ordering::Relaxed)
    }

    /// Stops the clients. Fails if one of them was denied access.
    pub(crate) async fn stop_clients(&mut self) -> Result<()> {
        self.context.stopped.store(true, Ordering::Release);
        for client in self.clients.drain(..) {
            let ended = timeout(ENDED_TIMEOUT, client).await;
            ended.context("a client did not stop")???;
        }
        Ok(())
    }

    /// Waits until every watcher has received all events up to `revision`, and stops them.
    pub(crate) async fn stop_watchers(&mut self, revision: i64) -> Result<()> {
        for (_, progress, _) in &self.watchers {
            progress.end_at(revision);
        }

        let ended = wait_until(
            "all watches have received all events",
            WATCHED_TIMEOUT,
            async || {
                let all = self
                    .watchers
                    .iter()
                    .all(|(_, progress, _)| progress.is_ended());
                all.then_some(())
            },
        );

        let ended = ended.await;
        let late: Vec<_> = self
            .watchers
            .iter()
            .filter(|(_, progress, _)| !progress.is_ended())
            .map(|(name, progress, _)| format!("{name} at {}", progress.seen()))
            .collect();
        ensure!(
            ended.is_ok(),
            "not all watches have reached revision {revision}: {}",
            late.join(", ")
        );

        self.watchers.clear();
        Ok(())
    }

    fn watch(&mut self, name: String, options: WatcherOptions) {
        let progress = Progress::default();
        let task = watcher::watcher(self.context.clone(), options, progress.clone());
        self.watchers.push((name, progress, tokio::spawn(task)));
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.clients.iter().for_each(JoinHandle::abort);
        self.watchers.iter().for_each(|(_, _, task)| task.abort());
    }
}

/// Returns the watch request of a watcher. Together, the watchers use every option.
fn watch_args(number: usize) -> WatchArgs {
    let all = WatchArgs {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: 1,
        ..WatchArgs::default()
    };

    match number % 6 {
        0 => WatchArgs {
            prev_kv: true,
            progress_notify: true,
            ..all
        },
        1 => WatchArgs {
            filters: vec![Filter::NoDelete],
            ..all
        },
        2 => WatchArgs {
            filters: vec![Filter::NoPut],
            prev_kv: true,
            ..all
        },
        3 => WatchArgs {
            fragment: true,
            ..all
        },
        4 => WatchArgs {
            start_revision: 0,
            prev_kv: true,
            ..all
        },
        _ => WatchArgs {
            key: "k".into(),
            range_end: "l".into(),
            ..all
        },
    }
}
