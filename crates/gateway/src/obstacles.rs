//! [`Obstacles`]: the valid settings that this gateway cannot carry out.
//!
//! They depend on the machine, so no publication can refuse them. The gateway reports them with its verdict
//! on a document, and in a metric while they last, from which the collector raises an alert.

use std::{path::PathBuf, sync::Arc, time::Duration};

use catena_redis::Redis;

use parking_lot::Mutex;

use crate::{LiveFeatureSettings, NAME, https::Certificates, routing::read_page};

const REDIS_CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Obstacles {
    /// The value of `--gateway-folders`.
    folders: Vec<PathBuf>,
    certificates: Certificates,
    applied: Mutex<LiveFeatureSettings>,
    redis_problem: Mutex<Option<String>>,
}

impl Obstacles {
    pub(crate) fn new(folders: Vec<PathBuf>, certificates: Certificates) -> Arc<Self> {
        Arc::new(Self {
            folders,
            certificates,
            applied: Mutex::default(),
            redis_problem: Mutex::default(),
        })
    }

    /// The key of each setting that cannot work now, and the cause.
    pub(crate) fn find(&self, settings: &LiveFeatureSettings) -> Vec<(String, String)> {
        let folders = settings.routes.folder_problems(&self.folders);
        let mut found = Vec::from_iter(
            folders.map(|(place, problem)| (format!("{NAME}.{place}.folder"), problem)),
        );

        for (index, site) in settings.web.sites.iter().enumerate() {
            for (key, path) in &site.error_pages {
                if let Err(error) = read_page(&self.folders, path) {
                    let problem = format!("cannot read {}: {error}", path.display());
                    found.push((
                        format!("{NAME}.web.sites.{index}.error-pages.{key}"),
                        problem,
                    ));
                }
            }
        }

        let hosts = self.certificates.uncertifiable(settings.routes.hosts());
        if !hosts.is_empty() {
            let problem = format!(
                "ACME gives no certificate to a wildcard, an address or a local name: add one for {} \
                 with --gateway-tls-cert",
                hosts.join(", ")
            );
            found.push((format!("{NAME}.routes"), problem));
        }
        found
    }

    /// Sets the settings that the metric is about.
    pub(crate) fn apply(&self, settings: &LiveFeatureSettings) {
        self.applied.lock().clone_from(settings);
    }

    /// Runs until the future is dropped. A single failure is no obstacle yet.
    pub(crate) async fn check_redis(self: Arc<Self>, redis: Redis) {
        let mut has_failed = false;
        loop {
            let problem = redis.problem().await;
            *self.redis_problem.lock() = problem.clone().filter(|_| has_failed);
            has_failed = problem.is_some();
            tokio::time::sleep(REDIS_CHECK_INTERVAL).await;
        }
    }

    /// Like [`find`](Self::find), for the settings in effect.
    pub(crate) fn current(&self) -> Vec<(String, String)> {
        let mut found = self.find(&self.applied.lock());
        if let Some(problem) = &*self.redis_problem.lock() {
            found.push((
                format!("{NAME}.redis"),
                format!("cannot use Redis: {problem}"),
            ));
        }

        found
    }
}
