//! [`Followed`]: a value in the documents of the mesh.

use std::sync::Arc;

use catena_config::{Config, ConfigOptions, Keyring, Outcome, Reader, Result, StoreOptions};
use catena_util::task::spawn;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Follows the documents until it is dropped.
///
/// There is no value until the stored documents are known: without its rules, a service would admit
/// all callers. After that, an invalid document leaves the last good value in place.
pub struct Followed<T> {
    /// The last good value.
    pub value: watch::Receiver<Option<Arc<T>>>,
    /// Why there is no value, or which documents are rejected.
    pub problems: watch::Receiver<Vec<String>>,
    _task: AbortOnDropHandle<()>,
}

impl<T: Send + Sync + 'static> Followed<T> {
    /// Follows the value that `read` finds in the documents.
    pub fn start(store: StoreOptions, keys: Keyring, read: fn(&Reader<'_>) -> Result<T>) -> Self {
        let options = ConfigOptions {
            store: Some(store.with_optional_store().without_listener_report()),
            keys,
            ..ConfigOptions::default()
        };

        let (values, value) = watch::channel(None);
        let (reports, problems) = watch::channel(vec!["not read yet".to_owned()]);
        let task = spawn(async move {
            if let Err(error) = follow(options, read, &values, &reports).await {
                tracing::error!(%error, "cannot follow the documents of the mesh");
                reports.send_replace(vec![error.to_string()]);
            }
        });
        Self {
            value,
            problems,
            _task: AbortOnDropHandle::new(task),
        }
    }
}

async fn follow<T: Send + Sync + 'static>(
    options: ConfigOptions,
    read: fn(&Reader<'_>) -> Result<T>,
    values: &watch::Sender<Option<Arc<T>>>,
    problems: &watch::Sender<Vec<String>>,
) -> Result<()> {
    let config = Config::open(options).await?;
    let (mut status, mut watched) = (config.status(), config.watch_with(Arc::new(read))?);
    config.confirm();

    loop {
        // The problem is read first: if there is none, the value loaded next has the stored documents.
        let problem = config.problem();
        let value = watched.load();
        values.send_if_modified(|known| {
            let is_known = known.as_ref().is_some_and(|it| Arc::ptr_eq(it, &value));
            let is_new = problem.is_none() && !is_known;
            if is_new {
                *known = Some(value);
            }
            is_new
        });

        let report = status.borrow_and_update().report.clone();
        let rejected = report.iter().filter_map(|((_, name), state)| {
            let Outcome::Rejected(error) = &state.outcome else {
                return None;
            };
            let version = state.version;
            Some(format!("version {version} of {name} is rejected: {error}"))
        });
        problems.send_replace(problem.into_iter().chain(rejected).collect());

        tokio::select! {
            changed = watched.changed() => drop(changed?),
            Ok(()) = status.changed() => {}
        }
    }
}
