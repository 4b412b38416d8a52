//! The reserve above the quota, for the writes that end someone's access or renew a certificate.
//!
//! The store refuses every put while it has the alarm NOSPACE, and all releases must agree on that.
//! So such a write is proposed between commands that disarm the alarms and raise them again. These
//! almost always share one log entry. If they do not, members without room still refuse other writes.

use catena_api::etcd::etcdserverpb::{
    self as pb, alarm_request::AlarmAction, request_op::Request as Op,
};
use catena_raft::ProposeError;
use catena_store::{Command, Identity, Outcome, Request};
use catena_util::task::join_all;

use crate::{server::Server, v3rpc::lease::TTL_SECS_MAX};

/// How far the data may exceed the quota.
const RESERVE_BYTES: u64 = 64 << 20;

fn is_revocation(key: &[u8]) -> bool {
    auth_folder(key) == Some(b"revoked")
}

/// `FOLDER` in `/auth/v1/NAMESPACE/FOLDER/…`.
fn auth_folder(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(b"/auth/v1/")?
        .split(|byte| *byte == b'/')
        .nth(1)
}

/// Whether the request may use the reserve.
fn is_covered(request: &Request) -> bool {
    match request {
        Request::Put(put) => is_revocation(&put.key) || put.key.starts_with(b"/certificates/v1/"),
        // The leases of revocations have this TTL in a full store.
        Request::LeaseGrant(grant) => grant.ttl == TTL_SECS_MAX,
        Request::Txn(txn) => txn.failure.is_empty() && only_revokes(&txn.success),
        _ => false,
    }
}

/// Whether the operations write a revocation, and otherwise at most accounts.
fn only_revokes(operations: &[pb::RequestOp]) -> bool {
    let mut has_revocation = false;
    for operation in operations {
        match &operation.request {
            Some(Op::RequestPut(put)) if is_revocation(&put.key) => has_revocation = true,
            Some(Op::RequestPut(put)) if auth_folder(&put.key) == Some(b"accounts") => {}
            Some(Op::RequestDeleteRange(_)) => {}
            _ => return false,
        }
    }
    has_revocation
}

impl Server {
    /// Whether the request ignores the quota.
    pub(crate) fn may_use_reserve(&self, request: &Request) -> bool {
        let has_room = |quota: u64| {
            let used = self.reader.sizes().in_use + self.reader.unflushed_bytes();
            used < quota.saturating_add(RESERVE_BYTES)
        };
        is_covered(request) && self.config.quota().is_none_or(has_room)
    }

    pub(crate) async fn propose_despite_alarms(
        &self,
        command: Command,
    ) -> Result<Outcome, ProposeError> {
        let mut alarms = self.reader.alarms();
        alarms.retain(|alarm| alarm.alarm() == pb::AlarmType::Nospace);
        let identity = match command.identity {
            Identity::Anonymous => Identity::Anonymous,
            _ => Identity::Member,
        };
        let change = |alarm: &pb::AlarmMember, action: AlarmAction| Command {
            identity: identity.clone(),
            request: Request::Alarm(pb::AlarmRequest {
                action: action.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            }),
        };

        let mut commands = Vec::from_iter(
            alarms
                .iter()
                .map(|alarm| change(alarm, AlarmAction::Deactivate)),
        );
        commands.push(command);
        commands.extend(
            alarms
                .iter()
                .map(|alarm| change(alarm, AlarmAction::Activate)),
        );

        // The first poll queues all of them, in this order.
        let proposals = commands
            .into_iter()
            .map(|command| self.node.propose(command));
        join_all(proposals).await.swap_remove(alarms.len())
    }
}

#[cfg(test)]
mod tests {
    use catena_client::request::{self, Operation};

    use super::*;

    #[test]
    fn other_data_cannot_use_the_reserve_beside_a_revocation() {
        let revocation = "/auth/v1/default/revoked/id";
        let account = "/auth/v1/default/accounts/ann";

        for (keys, expected) in [
            (&[revocation][..], true),
            (&[account, revocation], true),
            (&[account], false),
            (&[revocation, "/shop"], false),
            (&["/auth/v1/revoked/sessions/id"], false),
        ] {
            let txn = pb::TxnRequest {
                success: keys.iter().map(|&key| request::put(key, "").op()).collect(),
                ..pb::TxnRequest::default()
            };
            assert_eq!(is_covered(&Request::Txn(txn)), expected, "{keys:?}");
        }
    }
}
