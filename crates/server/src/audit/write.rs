//! [`AuditedWrite`]: the records of a command.
//!
//! A command that was applied has a record for each key that it has changed, so a search finds a
//! key also if a range, a transaction or a lease has deleted it. Any other command has records for
//! what it has asked for.

use catena_api::{
    EventType,
    etcd::{
        authpb::permission,
        etcdserverpb::{self as pb, alarm_request::AlarmAction, request_op::Request as Op},
    },
};
use catena_audit::{Outcome, Record, key_text};
use catena_store::{AuthChange, Identity, Operation, Request};
use tonic::Status;

use super::recorder::{Recorder, abandoned, outcome, with_result};
use crate::{auth::Caller, error::to_status, server::Server};

/// The most keys of a command with a record of their own. One record has the range of the others,
/// so that the deletion of a million keys does not replace the whole log.
const KEYS_MAX: usize = 1000;

/// A command on its way through the Raft log. If it is dropped without a result, the command can
/// still be applied, and is recorded with an unknown outcome.
pub(crate) struct AuditedWrite<'a> {
    recorder: Recorder<'a>,
    request: Request,
    /// The keys of a lease that is being revoked.
    leased_keys: catena_store::LeaseKeys,
    is_expiry: bool,
    is_recorded: bool,
}

/// A change of a key or a range.
struct KeyWrite<'a> {
    kind: EventType,
    key: &'a [u8],
    range_end: &'a [u8],
    /// Whether it is a put with a lease, a deletion together with one, or the end of a lease.
    is_leased: bool,
}

impl<'a> AuditedWrite<'a> {
    /// `None` if the audit log is off. It is boxed, to keep the futures of writes small.
    pub(crate) fn begin(
        server: &'a Server,
        caller: &'a Caller,
        request: &Request,
    ) -> Option<Box<Self>> {
        let recorder = Recorder::new(server, caller)?;
        let leased_keys = match request {
            Request::LeaseRevoke(revoke) => server.reader.lease_keys(revoke.id),
            _ => Default::default(),
        };
        Some(Box::new(Self {
            recorder,
            request: request.clone(),
            leased_keys,
            is_expiry: false,
            is_recorded: false,
        }))
    }

    /// Like [`begin`](Self::begin), for the revocation of a lease that has expired.
    pub(crate) fn begin_expiry(server: &'a Server, request: &Request) -> Option<Box<Self>> {
        static MEMBER: Caller = Caller::MEMBER;
        let mut write = Self::begin(server, &MEMBER, request)?;
        write.is_expiry = true;
        Some(write)
    }

    /// Sets the identity with which the command is proposed.
    pub(crate) fn set_identity(&mut self, identity: &Identity) {
        self.recorder.identity = Some(identity.clone());
    }

    /// Records the result of the proposal.
    pub(crate) fn end(&mut self, result: Result<&catena_store::Outcome, &Status>) {
        self.is_recorded = true;
        let applied = match result {
            Ok(applied) => applied,
            Err(status) => return self.record_attempt(status),
        };
        if let Err(error) = &applied.result {
            return self.record_attempt(&to_status(error.clone()));
        }

        let is_revoke = matches!(self.request, Request::LeaseRevoke(_));
        // A draining instance updates one of its keys, and deletes those of other layouts.
        let (mut has_leased_put, mut only_puts) = (false, true);
        for (kind, _, lease) in applied.changed_keys() {
            has_leased_put |= lease != 0;
            only_puts &= kind == EventType::Put;
        }

        let mut keys = applied.changed_keys().map(|(kind, key, lease)| KeyWrite {
            kind,
            key,
            range_end: &[],
            is_leased: match kind {
                EventType::Put => lease != 0,
                EventType::Delete => is_revoke || has_leased_put,
            },
        });

        let base = Record {
            revision: Some(applied.revision),
            ..Record::default()
        };
        self.record_keys(&mut keys, &base);
        self.record_other(None);

        let log = &self.recorder.audit.log;
        match self.request {
            // The thread of consensus, which revokes expired leases, never waits for this disk.
            _ if self.is_expiry => {}
            // A system call for each put of a burst would add a fifth to its CPU time.
            Request::Put(_) | Request::Txn(_) if only_puts => log.flush_unless_recent(),
            _ => log.flush(),
        }
    }

    fn record_attempt(&self, status: &Status) {
        let mut keys = Vec::from_iter(self.leased_keys.iter().map(|key| KeyWrite {
            kind: EventType::Delete,
            key,
            range_end: &[],
            is_leased: true,
        }));

        match &self.request {
            Request::Put(put) => keys.push(put.into()),
            Request::DeleteRange(delete) => keys.push(delete.into()),
            Request::Txn(txn) => add_writes(txn, &mut keys),
            Request::LeaseGrant(_) if outcome(status) == Outcome::Refused => {
                self.recorder.append(Record {
                    action: "lease-grant".into(),
                    ..with_result(Some(status))
                });
            }
            _ => self.record_other(Some(status)),
        }
        self.record_keys(&mut keys.into_iter(), &with_result(Some(status)));
    }

    fn record_keys(&self, keys: &mut dyn Iterator<Item = KeyWrite<'_>>, base: &Record<'_>) {
        let cause = match (&self.request, self.is_expiry) {
            (Request::LeaseRevoke(lease), true) => format!("lease {:016x} expired", lease.id),
            (Request::LeaseRevoke(lease), false) => format!("lease {:016x} revoked", lease.id),
            _ => String::new(),
        };

        let append = |write: &KeyWrite<'_>, detail: &str| {
            let action = match write.kind {
                EventType::Put => "put",
                EventType::Delete => "delete",
            };
            self.recorder.append(Record {
                action: action.into(),
                target: key_text(write.key),
                range_end: key_text(write.range_end),
                detail: detail.into(),
                result: base.result,
                error: (*base.error).into(),
                revision: base.revision,
                ..Record::default()
            });
        };

        let keys = keys.filter(|write| {
            base.result == Outcome::Refused || !self.is_routine(write, base.revision)
        });
        let mut others = Vec::new();
        for (index, write) in keys.enumerate() {
            // The size of a request limits its puts and its ranges.
            match index < KEYS_MAX || write.kind == EventType::Put || !write.range_end.is_empty() {
                true => append(&write, &cause),
                false => others.push(write.key),
            }
        }

        if let Some((first, last)) = others.iter().min().zip(others.iter().max()) {
            let range = KeyWrite {
                kind: EventType::Delete,
                key: first,
                range_end: &[last, &[0][..]].concat(),
                is_leased: false,
            };
            let detail = format!("{} keys in this range; {cause}", others.len());
            append(&range, detail.trim_end_matches("; "));
        }
    }

    /// A client's explicit deletion, or its put without a lease, is never routine.
    fn is_routine(&self, write: &KeyWrite<'_>, revision: Option<i64>) -> bool {
        let config = &self.recorder.audit.config;
        let is_own_service = self.recorder.is_internal() && !self.is_expiry;
        if config.records_routine || !(write.is_leased || is_own_service) {
            return false;
        }
        // The registrations for go-zero and gRPC naming have no common prefix.
        let is_own_registration =
            is_own_service && write.is_leased && self.recorder.caller.actor.is_none();
        is_own_registration
            || (config.has_routine_prefix(write.key) && !self.is_intervention(write, revision))
    }

    /// Whether an administrator revokes a lease, or a client attaches a permanent key to one.
    fn is_intervention(&self, write: &KeyWrite<'_>, revision: Option<i64>) -> bool {
        let reader = &self.recorder.server.reader;
        match (&self.request, &self.recorder.identity, revision) {
            _ if self.recorder.is_internal() => false,
            (Request::LeaseRevoke(_), Some(identity), _) => {
                reader.is_auth_enabled()
                    && reader.authorize(identity, Operation::Administer).is_ok()
            }
            (Request::Put(_) | Request::Txn(_), _, Some(revision)) => {
                let before = reader.range(&pb::RangeRequest {
                    key: write.key.to_vec().into(),
                    revision: revision - 1,
                    ..pb::RangeRequest::default()
                });
                before.is_ok_and(|(found, _)| found.kvs.iter().any(|kv| kv.view().lease == 0))
            }
            _ => false,
        }
    }

    /// Records a command that changes something else than keys.
    fn record_other(&self, error: Option<&Status>) {
        let described = match &self.request {
            Request::Compact(to) => Some(("compact", to.revision.to_string(), String::new())),
            Request::Alarm(alarm) => {
                let action = match alarm.action() {
                    AlarmAction::Activate => "alarm-raise",
                    AlarmAction::Deactivate | AlarmAction::Get => "alarm-disarm",
                };
                let member = format!("member {:x}", alarm.member_id);
                Some((action, alarm.alarm().as_str_name().to_owned(), member))
            }
            Request::Auth(change) => describe_auth(change),
            _ => None,
        };

        if let Some((action, target, detail)) = described {
            self.recorder.append(Record {
                action: action.into(),
                target: target.into(),
                detail: detail.into(),
                ..with_result(error)
            });
        }
    }
}

impl Drop for AuditedWrite<'_> {
    fn drop(&mut self) {
        if !self.is_recorded {
            self.record_attempt(&abandoned());
        }
    }
}

impl<'a> From<&'a pb::PutRequest> for KeyWrite<'a> {
    fn from(put: &'a pb::PutRequest) -> Self {
        Self {
            kind: EventType::Put,
            key: &put.key,
            range_end: &[],
            is_leased: put.lease != 0,
        }
    }
}

impl<'a> From<&'a pb::DeleteRangeRequest> for KeyWrite<'a> {
    fn from(delete: &'a pb::DeleteRangeRequest) -> Self {
        Self {
            kind: EventType::Delete,
            key: &delete.key,
            range_end: &delete.range_end,
            is_leased: false,
        }
    }
}

/// Adds the writes of both branches, since it is unknown which would run.
fn add_writes<'a>(txn: &'a pb::TxnRequest, writes: &mut Vec<KeyWrite<'a>>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            _ if writes.len() >= KEYS_MAX => return,
            Some(Op::RequestPut(put)) => writes.push(put.into()),
            Some(Op::RequestDeleteRange(delete)) => writes.push(delete.into()),
            Some(Op::RequestTxn(inner)) => add_writes(inner, writes),
            Some(Op::RequestRange(_)) | None => {}
        }
    }
}

/// The action, the target and the detail. The actions are the names of the RPCs.
fn describe_auth(change: &AuthChange) -> Option<(&'static str, String, String)> {
    use AuthChange::*;

    let range = |key: &[u8], end: &[u8]| match end {
        [] => key_text(key).into_owned(),
        _ => format!("{} up to {}", key_text(key), key_text(end)),
    };
    let (action, target, detail): (_, &str, _) = match change {
        IssueToken { .. } => return None,
        Enable => ("auth-enable", "", None),
        Disable => ("auth-disable", "", None),
        AddUser { user, .. } => ("user-add", user, None),
        DeleteUser { user } => ("user-delete", user, None),
        ChangePassword { user, .. } => ("user-change-password", user, None),
        GrantRole { user, role } => ("user-grant-role", user, Some(format!("role {role}"))),
        RevokeRole { user, role } => ("user-revoke-role", user, Some(format!("role {role}"))),
        AddRole { role } => ("role-add", role, None),
        DeleteRole { role } => ("role-delete", role, None),
        GrantPermission {
            role,
            perm_type,
            key,
            range_end,
        } => {
            let right = permission::Type::try_from(*perm_type).unwrap_or_default();
            let detail = format!("{} {}", right.as_str_name(), range(key, range_end));
            ("role-grant-permission", role, Some(detail))
        }
        RevokePermission {
            role,
            key,
            range_end,
        } => ("role-revoke-permission", role, Some(range(key, range_end))),
    };
    Some((action, target.to_owned(), detail.unwrap_or_default()))
}
