//! Reports to the store which versions of its documents this instance has applied.
//!
//! An instance that uses documents is called a *listener*. Its record has a lease, so it disappears
//! with the process. The record is replaced when the state of a document changes, but at most every
//! [`REPORT_INTERVAL_MIN`]: intermediate states are skipped.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use catena_client::{Backoff, Kv, Session, SessionOptions, pb::PutRequest, request};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::{
    DocumentState, Layer, Outcome, Report, Status,
    apply::{Updater, Warning},
};

/// The shortest time between two writes of the record.
const REPORT_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The longest text about one document. Messages name keys, which can have any length, and the
/// record must fit into a request.
const ERROR_CHARS_MAX: usize = 2000;

/// Pauses between attempts to get a lease.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// The pause before a failed watch of the record starts again.
const WATCH_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Time limit for deleting the record at shutdown.
pub(crate) const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(1);

/// The beginning of the ids of Nacos' clients. Unlike other listeners, they use only some documents
/// of an application.
#[doc(hidden)]
pub const NACOS_LISTENER: &str = "nacos2-";

/// The state of a document at an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerState {
    /// The latest version that the instance has received.
    pub version: u64,
    /// What the instance did with this version.
    pub state: ListenerOutcome,
    /// Why the version was rejected. For a version in effect, its warnings, each after `warning: `.
    #[serde(default)]
    pub error: String,
}

/// What an instance did with a version of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListenerOutcome {
    /// The version is in effect.
    Applied,
    /// The previous version stays in effect.
    Rejected,
    /// The version is in effect, but some of its changes take effect only after a restart.
    RestartRequired,
}

/// The states of an instance's documents, by name. Documents of other applications have the name
/// `{application}/{document}`.
pub(crate) type ListenerRecord = BTreeMap<String, ListenerState>;

/// Converts a report to the record. The record has only documents from the store.
fn listener_record(report: &Report, warnings: &BTreeSet<Warning>, app: &str) -> ListenerRecord {
    let stored = report.iter().filter(|((layer, _), _)| layer.is_stored());
    let entry = |((_, name), state): (&(Layer, Arc<str>), &DocumentState)| {
        let own = name.strip_prefix(app).and_then(|doc| doc.strip_prefix('/'));
        // A warning without a document is shown with all of them.
        let warnings = warnings.iter();
        let warnings =
            warnings.filter(|warning| warning.document.as_ref().is_none_or(|of| of == name));
        let warnings: Vec<_> = warnings
            .map(|warning| format!("warning: {warning}"))
            .collect();
        let (outcome, error) = match &state.outcome {
            Outcome::Applied => (ListenerOutcome::Applied, warnings.join("; ")),
            Outcome::Rejected(error) => (ListenerOutcome::Rejected, error.to_string()),
            Outcome::RestartRequired => (ListenerOutcome::RestartRequired, warnings.join("; ")),
        };

        let listener = ListenerState {
            version: state.version,
            state: outcome,
            error: error.chars().take(ERROR_CHARS_MAX).collect(),
        };
        (own.unwrap_or(name).to_owned(), listener)
    };
    stored.map(entry).collect()
}

/// Keeps the record of this instance up to date.
pub(crate) struct ListenerReporter {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) key: String,
    /// The instance's application.
    pub(crate) app: String,
    pub(crate) ttl_secs: i64,
    /// See [`StoreOptions::reported_status`](crate::StoreOptions::reported_status).
    pub(crate) status: Option<watch::Receiver<Status>>,
    /// Cancelled at shutdown.
    pub(crate) closing: CancellationToken,
}

impl ListenerReporter {
    /// Runs until shutdown. Gets a new lease whenever the old one is lost.
    pub(crate) async fn run(self, updater: Arc<Updater>) {
        let mut status = self.status.clone().unwrap_or_else(|| updater.status());
        let mut backoff = BACKOFF;
        loop {
            let options = SessionOptions {
                ttl_secs: self.ttl_secs,
                lease: 0,
            };
            match Session::open(self.kv.clone(), options).await {
                Ok(session) => {
                    backoff.reset();
                    if self.report(&session, &updater, &mut status).await {
                        // If the store is unreachable, the lease expires and deletes the record.
                        let _in_time = timeout(DEREGISTER_TIMEOUT, session.close()).await;
                        return;
                    }
                }
                Err(error) => {
                    debug!(%error, "cannot get a lease to report the state of configuration documents")
                }
            }

            tokio::select! {
                () = sleep(backoff.pause(&mut rand::rng())) => {}
                () = self.closing.cancelled() => return,
            }
        }
    }

    /// Reports changes as long as the lease is valid. Returns true at shutdown, false if the lease
    /// is lost.
    async fn report(
        &self,
        session: &Session,
        updater: &Updater,
        status: &mut watch::Receiver<Status>,
    ) -> bool {
        // The record in the store; `None` if it must be written again.
        let mut written = None;
        loop {
            let record = {
                let status = status.borrow_and_update();
                listener_record(&status.report, &updater.warnings(), &self.app)
            };
            if written.as_ref() != Some(&record) {
                match self.write(session, &record).await {
                    Ok(()) => written = Some(record),
                    Err(error) => {
                        debug!(%error, "cannot report the state of configuration documents");
                        written = None;
                    }
                }
            }

            let changed_or_retry = async {
                if written.is_none() {
                    return true;
                }
                tokio::select! {
                    changed = status.changed() => changed.is_ok(),
                    () = self.deleted() => {
                        written = None;
                        true
                    }
                }
            };

            let continues = tokio::select! {
                continues = changed_or_retry => continues,
                () = self.closing.cancelled() => return true,
                _lost = session.lost() => return false,
            };
            if !continues {
                return true;
            }

            tokio::select! {
                () = sleep(REPORT_INTERVAL_MIN) => {}
                () = self.closing.cancelled() => return true,
            }
        }
    }

    /// Completes when the record is missing. The health checks would take a gateway without one for lost.
    async fn deleted(&self) {
        while self.watch_until_deleted().await.is_err() {
            sleep(WATCH_RETRY_PAUSE).await;
        }
    }

    async fn watch_until_deleted(&self) -> Result<(), catena_client::Error> {
        let mut watcher = self.kv.watch(request::watch(self.key.clone())).await?;
        while self.kv.range(request::get(self.key.clone())).await?.count > 0 {
            watcher.next().await?;
        }
        Ok(())
    }

    async fn write(
        &self,
        session: &Session,
        record: &ListenerRecord,
    ) -> Result<(), catena_client::Error> {
        // Cannot fail: the record has only strings and numbers.
        let value = serde_json::to_vec(record).unwrap_or_default();
        let put = PutRequest {
            lease: session.lease(),
            ..request::put(self.key.clone(), value)
        };
        // The put is idempotent, so it may be repeated after an unknown outcome.
        self.kv.put(put).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;

    #[test]
    fn a_record_has_the_state_of_each_stored_document() {
        let state = |version, outcome| DocumentState { version, outcome };
        let rejected = Outcome::Rejected(Error::Missing {
            path: "a".to_owned(),
        });
        let report = Report::from([
            (
                (Layer::File(0), "app.toml".into()),
                state(0, Outcome::Applied),
            ),
            (
                (Layer::Shared, "_shared/base".into()),
                state(3, Outcome::RestartRequired),
            ),
            ((Layer::App, "user/main".into()), state(7, rejected)),
            (
                (Layer::Profile, "user@eu/main".into()),
                state(1, Outcome::Applied),
            ),
        ]);

        let warnings = BTreeSet::from([Warning {
            document: Some("user@eu/main".into()),
            path: "b".to_owned(),
            message: "has no effect".to_owned(),
            is_advice: false,
        }]);
        let text = serde_json::to_string(&listener_record(&report, &warnings, "user")).unwrap();
        assert_eq!(
            text,
            r#"{"_shared/base":{"version":3,"state":"restart_required","error":""},"main":{"version":7,"state":"rejected","error":"a is not configured"},"user@eu/main":{"version":1,"state":"applied","error":"warning: b: has no effect"}}"#
        );
    }
}
