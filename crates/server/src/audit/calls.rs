//! The records of calls that are no commands, and of calls that are refused before they become one.

use catena_api::etcd::etcdserverpb::request_op::Request as Op;
use catena_audit::{Outcome, Record, key_text};
use catena_store::Operation;
use tonic::Status;

use super::recorder::{Recorder, abandoned, outcome, with_result};
use crate::{
    auth::Caller,
    server::Server,
    v3rpc::grpc::{
        interceptor::MeteredRequest,
        request::read_message,
        rpc_table::{Rpc, Service},
    },
};

/// Records a call when it is dropped, so also if its client has left.
struct AuditedCall<'a> {
    recorder: Recorder<'a>,
    action: &'a str,
    target: String,
    error: Option<Status>,
}

impl Drop for AuditedCall<'_> {
    fn drop(&mut self) {
        self.recorder.append(Record {
            action: self.action.into(),
            target: self.target.as_str().into(),
            ..with_result(self.error.as_ref())
        });
        self.recorder.audit.log.flush();
    }
}

impl Server {
    /// Runs the work of a call, and records it.
    pub(crate) async fn audited<T>(
        &self,
        caller: &Caller,
        action: &str,
        target: String,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut call = Recorder::new(self, caller).map(|recorder| AuditedCall {
            recorder: Recorder {
                identity: self.identify(caller).ok(),
                ..recorder
            },
            action,
            target,
            error: Some(abandoned()),
        });
        let result = work.await;
        if let Some(call) = &mut call {
            call.error = result.as_ref().err().cloned();
        }
        result
    }

    /// Records a change that no client has asked for.
    pub(crate) fn audit_own_change(&self, action: &str, target: &str, detail: &str) {
        if let Some(recorder) = Recorder::new(self, &Caller::MEMBER) {
            recorder.append(Record {
                action: action.into(),
                target: target.into(),
                detail: detail.into(),
                ..with_result(None)
            });
            recorder.audit.log.flush();
        }
    }

    /// Whether the audit log is on, and an error is one of credentials or rights.
    pub(crate) fn audits_as_refusal(&self, status: &Status) -> bool {
        self.audit.is_some() && outcome(status) == Outcome::Refused
    }

    /// Records a call that was refused before its handler.
    pub(crate) async fn audit_refused_call(
        &self,
        caller: &Caller,
        rpc: &Rpc,
        body: MeteredRequest,
        refusal: &Status,
    ) {
        // The first field of these requests is their target. `String` and `u64` decode only that.
        let target = match (rpc.service, rpc.method) {
            (Service::Auth, _) | (_, "MemberAdd") => read_message::<String>(body).await,
            (_, "MemberRemove" | "MemberUpdate" | "MemberPromote" | "MoveLeader") => {
                read_message::<u64>(body).await.map(|id| format!("{id:x}"))
            }
            _ => read_message::<()>(body).await.map(|()| String::new()),
        };
        let (action, target) = (kebab_case(rpc.method), target.unwrap_or_default());
        self.audit_refusal(caller, &action, (target.as_bytes(), &[]), refusal);
    }

    /// Records an operation that a handler has refused.
    pub(crate) fn audit_refused_operation(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
        refusal: &Status,
    ) {
        let record = |action, key: &[u8], range_end: &[u8]| {
            self.audit_refusal(caller, action, (key, range_end), refusal);
        };
        match operation {
            Operation::Range(range) => record("get", &range.key, &range.range_end),
            Operation::Watch(watch) => record("watch", &watch.key, &watch.range_end),
            Operation::Txn(txn) => {
                for compare in &txn.compare {
                    record("get", &compare.key, &compare.range_end);
                }
                for op in txn.success.iter().chain(&txn.failure) {
                    let inner = match &op.request {
                        Some(Op::RequestRange(range)) => Operation::Range(range),
                        Some(Op::RequestTxn(txn)) => Operation::Txn(txn),
                        _ => continue,
                    };
                    self.audit_refused_operation(caller, inner, refusal);
                }
            }
            Operation::RenewLease(id) => {
                record("lease-keep-alive", format!("{id:016x}").as_bytes(), &[]);
            }
            Operation::ListLeaseKeys(_) | Operation::ListLeases => record("lease-list", &[], &[]),
            Operation::GetUser(user) => record("user-get", user.as_bytes(), &[]),
            Operation::GetRole(role) => record("role-get", role.as_bytes(), &[]),
            // The command or the call has the record.
            Operation::Command(_)
            | Operation::Public
            | Operation::Inspect
            | Operation::Administer => {}
        }
    }

    /// Records a failed login. An unknown name may be a password that was typed in the wrong place.
    pub(crate) fn audit_failed_login(&self, caller: &Caller, user: &str, error: &Status) {
        if self.audits_as_refusal(error) {
            let auth = self.reader.auth();
            let is_unknown = auth.password_hash(user) == Err(catena_store::AuthError::Failed);
            let target = if is_unknown { "" } else { user };
            self.audit_refusal(caller, "authenticate", (target.as_bytes(), &[]), error);
        }
    }

    pub(super) fn audit_refusal(
        &self,
        caller: &Caller,
        action: &str,
        (target, range_end): (&[u8], &[u8]),
        refusal: &Status,
    ) {
        if let Some(recorder) = Recorder::new(self, caller) {
            recorder.append(Record {
                action: action.into(),
                target: key_text(target),
                range_end: key_text(range_end),
                ..with_result(Some(refusal))
            });
        }
    }
}

/// `UserAdd` becomes `user-add`, and `HashKV` becomes `hash-kv`.
fn kebab_case(method: &str) -> String {
    let mut name = String::new();
    for char in method.chars() {
        if char.is_uppercase() && name.ends_with(char::is_lowercase) {
            name.push('-');
        }
        name.push(char);
    }
    name.to_lowercase()
}
