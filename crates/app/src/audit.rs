//! What built-in services add to the store's audit log.
//!
//! The store records writes itself, and learns their account from the [`Actor`] of the request.
//! Services report what the store does not see: their refusals, and the changes that a handler
//! names with [`note_change`].

use std::{
    cell::Cell,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{extract::Request, response::Response};
pub use catena_audit::Record;
use catena_audit::{Outcome, REPORT_RECORDS_MAX};
use catena_client::{Kv, actor::Actor};
use catena_middleware::{chain::RouteRules, observe::Peer};
use catena_util::task::spawn;
use http::{Method, Uri};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

/// The most records that wait for the store. Refusals get half of them, so that a flood of
/// refusals leaves room for changes.
const QUEUED_MAX: usize = 512;

/// The pause after a report, which limits the load that refused clients cause in the store.
const REPORT_PAUSE: Duration = Duration::from_millis(100);

/// The pause after a report has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How long a command waits for its record. `ctl queue` also works while the store is down.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest path in a record.
const PATH_BYTES_MAX: usize = 1024;

tokio::task_local! {
    static CURRENT: AuditedRequest;
}

/// Names the change that the current request attempts. Its result is that of the response.
pub fn note_change(action: &str, target: &str) {
    if let Some(actor) = Actor::current() {
        actor.attempt(action, target);
    }
}

/// Records that the current request is refused, for protocols whose responses have the status 200.
pub fn note_refusal(target: &str, reason: &str) {
    let _not_audited = CURRENT.try_with(|request| {
        request.report("request", target, Outcome::Refused, reason);
    });
}

/// Says that a refusal of the current request only asks its client for credentials.
pub fn note_challenge() {
    let _not_audited = CURRENT.try_with(|request| request.is_challenge.set(true));
}

/// Records what a command has done, under the identity that it has in the store. The error is a
/// warning for its user.
pub async fn report_command(kv: &dyn Kv, record: Record<'_>) -> Result<(), String> {
    let sent = timeout(COMMAND_TIMEOUT, catena_audit::report(kv, &[record])).await;
    match sent.unwrap_or(Err(catena_client::Error::Deadline)) {
        Err(error) if !catena_audit::is_off(&error) => Err(format!(
            "warning: the audit log has no record of this command: {error}"
        )),
        _ => Ok(()),
    }
}

/// Sends the records of a service to the store. Its task ends when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Reporter {
    queue: mpsc::Sender<Record<'static>>,
    dropped: Arc<AtomicU64>,
}

impl Reporter {
    pub(crate) fn start(kv: Arc<dyn Kv>) -> Self {
        let (queue, records) = mpsc::channel(QUEUED_MAX);
        let dropped = Arc::<AtomicU64>::default();
        spawn(send_reports(kv, records, dropped.clone()));
        Self { queue, dropped }
    }

    /// `None` for a request that a gateway passes on to another service.
    pub(crate) fn begin(&self, request: &Request) -> Option<AuditedRequest> {
        let extensions = request.extensions();
        if (extensions.get::<RouteRules>()).is_some_and(|rules| rules.is_forwarded) {
            return None;
        }
        let Peer(address) = extensions.get()?;
        Some(AuditedRequest {
            reporter: self.clone(),
            actor: Actor::new(*address),
            method: request.method().clone(),
            uri: request.uri().clone(),
            status: Cell::default(),
            is_challenge: Cell::default(),
        })
    }

    fn send(&self, record: Record<'static>) {
        let has_room = record.result != Outcome::Refused || self.queue.capacity() > QUEUED_MAX / 2;
        if !has_room || self.queue.try_send(record).is_err() {
            self.dropped.fetch_add(1, Relaxed);
        }
    }
}

async fn send_reports(
    kv: Arc<dyn Kv>,
    mut records: mpsc::Receiver<Record<'static>>,
    dropped: Arc<AtomicU64>,
) {
    let mut batch = Vec::new();
    while records.recv_many(&mut batch, REPORT_RECORDS_MAX - 1).await > 0 {
        let count = dropped.swap(0, Relaxed);
        batch.extend((count > 0).then(|| Record {
            action: "audit-gap".into(),
            detail: format!("{count} requests to a service came too fast to be recorded").into(),
            result: Outcome::Refused,
            ..Record::default()
        }));

        while let Err(error) = catena_audit::report(&*kv, &batch).await {
            sleep(RETRY_PAUSE).await;
            let is_outage = matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded);
            if !is_outage || records.is_closed() {
                if !catena_audit::is_off(&error) {
                    tracing::warn!(%error, records = batch.len(), "cannot report to the audit log");
                }
                break;
            }
        }

        batch.clear();
        sleep(REPORT_PAUSE).await;
    }
}

/// A request that is being handled. It is reported when it is dropped, so also after a timeout.
pub(crate) struct AuditedRequest {
    reporter: Reporter,
    actor: Arc<Actor>,
    method: Method,
    uri: Uri,
    /// The HTTP status and the gRPC code of the response.
    status: Cell<Option<(u16, Code)>>,
    is_challenge: Cell<bool>,
}

impl AuditedRequest {
    /// Runs the handler of the request.
    pub(crate) fn scope(
        self,
        respond: impl Future<Output = Response>,
    ) -> impl Future<Output = Response> {
        let respond = futures_util::FutureExt::inspect(respond, |response| {
            let code = response.headers().get(Status::GRPC_STATUS);
            let code = code.map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()));
            CURRENT.with(|request| request.status.set(Some((response.status().as_u16(), code))));
        });
        self.actor.clone().scope(CURRENT.scope(self, respond))
    }

    fn report(&self, action: &str, target: &str, result: Outcome, error: &str) {
        self.reporter.send(Record {
            account: self.actor.account().to_owned().into(),
            account_address: self.actor.address.to_string().into(),
            action: action.to_owned().into(),
            target: String::from(catena_util::shorten(target, PATH_BYTES_MAX)).into(),
            detail: match action {
                "request" => self.method.to_string().into(),
                _ => "".into(),
            },
            result,
            error: error.to_owned().into(),
            ..Record::default()
        });
    }
}

impl Drop for AuditedRequest {
    fn drop(&mut self) {
        let status = self.status.get();
        let result = match status {
            Some((401 | 403, _) | (_, Code::Unauthenticated | Code::PermissionDenied)) => {
                Outcome::Refused
            }
            Some((..=399, Code::Ok)) => Outcome::Ok,
            None | Some((503 | 504, _) | (_, Code::Unavailable | Code::DeadlineExceeded)) => {
                Outcome::Unknown
            }
            Some(_) => Outcome::Failed,
        };

        let (action, target) = match self.actor.attempted() {
            Some((action, target)) => (action.as_str(), target.as_str()),
            None if result != Outcome::Refused || self.is_challenge.get() => return,
            // The id of a job can fetch its response.
            None if self.uri.path().starts_with("/jobs/") => ("request", "/jobs/***"),
            None => ("request", self.uri.path()),
        };

        // The message of an error can quote a value.
        let error = match status {
            None | Some((..=399, Code::Ok)) => String::new(),
            Some((status, Code::Ok)) => format!("status {status}"),
            Some((_, code)) => format!("code {code:?}"),
        };
        self.report(action, target, result, &error);
    }
}
