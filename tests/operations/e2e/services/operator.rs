//! An operator who publishes documents, and callers that run meanwhile.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use framework::{Tool, ToolOutput, http_request, wait_until};
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::process::{STEP_TIMEOUT, Service, catena, get_user};
use crate::fixture::Fixture;

/// Time limit for a change to reach the instances. It takes a second; the limit leaves room for a
/// busy machine and a debug build.
pub(super) const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(20);

/// Concurrent callers for each gateway.
pub(super) const CALLERS_PER_GATEWAY: usize = 4;

/// Number of new answers that proves that callers are being served.
pub(super) const PROGRESS: u64 = 40;

/// An operator who publishes documents with `catena ctl config`.
pub(super) struct Operator {
    endpoints: String,
    pub(super) dir: tempfile::TempDir,
}

impl Operator {
    pub(super) fn new(f: &Fixture<'_>) -> Result<Self> {
        Ok(Self {
            endpoints: f.cluster.endpoints(),
            dir: tempfile::tempdir()?,
        })
    }

    pub(super) fn run(&self, args: &[&str]) -> Result<ToolOutput> {
        let endpoints = format!("--endpoints={}", self.endpoints);
        catena()?.run(&[&["ctl", "config", &endpoints], args].concat())
    }

    pub(super) fn file(&self, name: &str, text: &str) -> Result<String> {
        let path = self.dir.path().join(name);
        fs::write(&path, text)?;
        Ok(path.display().to_string())
    }

    pub(super) fn put(&self, app: &str, text: &str) -> Result<()> {
        let file = self.file("document", text)?;
        self.run(&["put", app, "app.toml", &file])?.ok()?;
        Ok(())
    }

    /// Stores a document without checks. The command fails if an instance rejects it in time, so
    /// callers check the states of the instances.
    pub(super) fn put_invalid(&self, app: &str, text: &str) -> Result<()> {
        let file = self.file("document", text)?;
        self.run(&["put", app, "app.toml", &file, "--force"])?;
        Ok(())
    }

    /// The output of `catena config explain --live` with these flags, with columns separated by
    /// single spaces.
    pub(super) fn explain(&self, more: &[&str]) -> Result<String> {
        let endpoints = format!("--endpoints={}", self.endpoints);
        let args = ["config", "explain", "--live", &endpoints];
        let output = catena()?.run(&[&args, more].concat())?.ok()?;
        let rows = output
            .lines()
            .map(|row| row.split_whitespace().collect::<Vec<_>>().join(" "));
        Ok(rows.collect::<Vec<_>>().join("\n"))
    }

    /// Starts a service that uses this store.
    pub(super) async fn start(&self, name: &str, more: &[&str]) -> Result<Service> {
        self.start_as(&catena()?, name, more).await
    }

    pub(super) async fn start_as(&self, tool: &Tool, name: &str, more: &[&str]) -> Result<Service> {
        Service::start_as(tool, name, &self.endpoints, self.dir.path(), more).await
    }

    /// Waits until `service` reports `state` (version and state) for `document`; returns the
    /// instance's id and the reason it gives.
    pub(super) async fn wait_for_state(
        &self,
        app: &str,
        service: &Service,
        document: &str,
        state: &str,
    ) -> Result<(String, String)> {
        let port = service.address.rsplit(':').next().unwrap_or_default();
        let (end, state) = (format!("-{port}"), format!("{document} {state}"));
        let mut last = String::new();
        let found = wait_until(&state, PROPAGATION_TIMEOUT, async || {
            last = self.run(&["listeners", app]).ok()?.ok().ok()?;
            last.lines().find_map(|line| {
                let columns: Vec<&str> = line.split_whitespace().collect();
                let (id, rest) = columns.split_first()?;
                let rest = rest.join(" ");
                let why = rest.strip_prefix(&state).filter(|_| id.ends_with(&end))?;
                Some(((*id).to_owned(), why.trim().to_owned()))
            })
        })
        .await;
        found.with_context(|| last)
    }

    /// Stops the services and deletes all documents and registrations.
    pub(super) async fn clean_up(&self, f: &Fixture<'_>, services: Vec<Service>) -> Result<()> {
        for service in services {
            let (code, printed) = service.running.terminate().await?;
            ensure!(code == 0, "{printed}");
        }
        for prefix in ["/config", "/registry"] {
            f.ok(&["del", "--prefix", prefix])?;
        }
        Ok(())
    }
}

/// Concurrent callers that request a user until they are stopped. Every request must succeed.
pub(super) struct Load {
    answered: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
    failed: Arc<Mutex<Option<String>>>,
    callers: Vec<JoinHandle<()>>,
}

impl Load {
    pub(super) fn start(gateways: &[&Service]) -> Self {
        let (answered, stopped) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let failed = Arc::<Mutex<Option<String>>>::default();
        let caller = |gateway: &&Service| {
            let (address, answered) = (gateway.address.clone(), answered.clone());
            let (stopped, failed) = (stopped.clone(), failed.clone());
            tokio::spawn(async move {
                while !stopped.load(Ordering::Relaxed) {
                    if let Err(error) = get_user(&address).await {
                        failed.lock().get_or_insert(format!("{error:#}"));
                        return;
                    }
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            })
        };

        let gateways = gateways
            .iter()
            .cycle()
            .take(CALLERS_PER_GATEWAY * gateways.len());
        Self {
            callers: gateways.map(caller).collect(),
            answered,
            stopped,
            failed,
        }
    }

    /// The number of answered requests; an error if any request failed.
    pub(super) fn answered(&self) -> Result<u64> {
        let answered = self.answered.load(Ordering::Relaxed);
        match &*self.failed.lock() {
            Some(error) => bail!("after {answered} answers: {error}"),
            None => Ok(answered),
        }
    }

    /// Waits until [`PROGRESS`] more requests are answered.
    pub(super) async fn wait_for_progress(&self) -> Result<()> {
        let before = self.answered()?;
        wait_until("requests are answered", STEP_TIMEOUT, async || {
            match self.answered() {
                Ok(answered) => (answered >= before + PROGRESS).then_some(Ok(())),
                Err(error) => Some(Err(error)),
            }
        })
        .await?
    }

    /// Stops the callers; returns the number of answered requests, or an error if any request
    /// failed.
    pub(super) async fn stop(mut self) -> Result<u64> {
        self.stopped.store(true, Ordering::Relaxed);
        try_join_all(self.callers.drain(..)).await?;
        self.answered()
    }
}

/// The status with which a gateway answers a request body of `bytes` bytes that is not a valid
/// user: 413 if the body is too large, else 400.
pub(super) async fn status_for_body(gateway: &Service, bytes: usize) -> Result<u16> {
    let body = format!("{{\"name\":\"{}\"}}", "x".repeat(bytes.saturating_sub(11)));
    ensure!(body.len() == bytes, "{} bytes", body.len());
    Ok(http_request(&gateway.address, "POST", "/users", &body)
        .await?
        .status)
}

/// Waits until a gateway answers a body of `bytes` bytes with `status`.
pub(super) async fn wait_for_status(gateway: &Service, bytes: usize, status: u16) -> Result<()> {
    let what = format!("{bytes} bytes are answered {status}");
    wait_until(&what, PROPAGATION_TIMEOUT, async || {
        (status_for_body(gateway, bytes).await.ok()? == status).then_some(())
    })
    .await
}

/// The number of requests in the log of a process.
pub(super) fn request_log_lines(service: &Service) -> usize {
    service.running.output().matches("trace-id").count()
}
