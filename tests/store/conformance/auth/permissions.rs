//! Every RPC, called with every kind of identity. The list of RPCs comes from the proto files, so
//! the cases fail if an RPC has no row in the table.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::{authpb::permission::Type, electionpb, etcdserverpb as pb, health, lockpb},
};
use framework::message::{self, Op};
use futures_util::{future::LocalBoxFuture, stream};
use tonic::{Code, Status, Streaming};

use super::fixture::{JWT, SIMPLE, User, call, permission};
use crate::session::{Case, Session, case};

pub(crate) const CASES: &[Case] = &[
    case!(every_rpc_checks_simple_tokens).fresh(SIMPLE),
    case!(every_rpc_checks_signed_tokens).members(1).fresh(JWT),
];

/// A lease with the key `k/leased`.
const LEASE: i64 = 7;
/// A lease with the key `secret`, which only root may use.
const FOREIGN_LEASE: i64 = 8;

/// A call, and its outcome for each identity:
///
/// 1. no token
/// 2. an invalid token
/// 3. a user without permissions
/// 4. a user who may read `[k, l)`
/// 5. a user who may write `[k, l)`
/// 6. a user who may do both
/// 7. the same user, with a token that was signed before the last change of a role
/// 8. root
///
/// The letters are those of [`outcome`]. With `-`, the call is left out. A call that is permitted
/// may fail for another reason; most administrative calls are built to do so.
struct Row {
    rpc: &'static str,
    expected: &'static str,
    call: for<'a> fn(&'a User) -> LocalBoxFuture<'a, Result<(), Status>>,
}

const OPEN: &str = "YYYYYYYY";
const ANY_USER: &str = "EUYYYYYY";
const READ: &str = "EUPYPYOY";
const WRITE: &str = "EUPPYYOY";
const READ_WRITE: &str = "EUPPPYOY";
/// Needs keys outside `[k, l)`.
const FOREIGN: &str = "EUPPPPOY";
const ADMIN: &str = "EUPPPPPY";

fn outcome(result: &Result<(), Status>) -> char {
    let text = result.as_ref().err().map_or("", Status::message);
    let refusals = [
        ('E', errors::USER_EMPTY),
        ('U', errors::INVALID_AUTH_TOKEN),
        ('O', errors::AUTH_OLD_REVISION),
        ('P', errors::PERMISSION_DENIED),
    ];
    let refusal = refusals
        .iter()
        .find(|(_, error)| text.ends_with(error.text));
    refusal.map_or('Y', |(letter, _)| *letter)
}

macro_rules! rows {
    ($u:ident; $($rpc:literal, $expected:expr, $call:expr;)*) => {
        [$(Row {
            rpc: $rpc,
            expected: $expected,
            call: |$u| Box::pin(async move { $call.map(drop) }),
        }),*]
    };
}

#[rustfmt::skip]
fn table() -> impl IntoIterator<Item = Row> {
    rows! { u;
        "KV/Range", READ, call!(u, kv.range(message::range("k", "l")));
        "KV/Range", FOREIGN, call!(u, kv.range(message::range("k", "l\0")));
        "KV/Range", FOREIGN, call!(u, kv.range { key: "k".into(), range_end: "\0".into(), serializable: true, count_only: true } as pb::RangeRequest);
        "KV/RangeStream", READ, first(call!(u, kv.range_stream(message::range("k", "l")))).await;
        "KV/Put", WRITE, u.put("k").await;
        "KV/Put", READ_WRITE, call!(u, kv.put(put("k", true, 0)));
        "KV/Put", WRITE, call!(u, kv.put(put("k/leased", false, LEASE)));
        "KV/Put", FOREIGN, call!(u, kv.put(put("k", false, FOREIGN_LEASE)));
        "KV/DeleteRange", WRITE, call!(u, kv.delete_range(message::delete("k", "k/")));
        "KV/DeleteRange", READ_WRITE, call!(u, kv.delete_range(delete_with_prev_kv()));
        "KV/Txn", READ, call!(u, kv.txn(message::txn(vec![message::exists("k", true)], vec![], vec![])));
        "KV/Txn", WRITE, nested(u, put("k", false, 0)).await;
        // CVE-2026-33343: nested operations, the branch that is not taken, prev_kv and leases.
        "KV/Txn", FOREIGN, nested(u, message::get("secret")).await;
        "KV/Txn", FOREIGN, nested(u, put("secret", false, 0)).await;
        "KV/Txn", FOREIGN, nested(u, message::txn(vec![message::exists("secret", true)], vec![], vec![])).await;
        "KV/Txn", READ_WRITE, nested(u, put("k", true, 0)).await;
        "KV/Txn", READ_WRITE, nested(u, delete_with_prev_kv()).await;
        "KV/Txn", FOREIGN, nested(u, put("k", false, FOREIGN_LEASE)).await;
        // CVE-2026-33413: compaction, leases, the list of members and alarms need an identity.
        "KV/Compact", ADMIN, call!(u, kv.compact { revision: i64::MAX } as pb::CompactionRequest);
        "Watch/Watch", READ, watch(u, "k", "l").await;
        // GHSA-xg4h-6gfc-h4m8: the right to read a key is not the right to watch from that key on.
        "Watch/Watch", FOREIGN, watch(u, "k", "\0").await;
        "Watch/Watch", FOREIGN, watch(u, "", "\0").await;
        "Lease/LeaseGrant", ANY_USER, call!(u, lease.lease_grant { ttl: 600 } as pb::LeaseGrantRequest);
        "Lease/LeaseRevoke", "EUPP--O-", call!(u, lease.lease_revoke { id: LEASE } as pb::LeaseRevokeRequest);
        "Lease/LeaseRevoke", "EUPPPPO-", call!(u, lease.lease_revoke { id: FOREIGN_LEASE } as pb::LeaseRevokeRequest);
        "Lease/LeaseRevoke", ANY_USER, call!(u, lease.lease_revoke { id: 1 } as pb::LeaseRevokeRequest);
        "Lease/LeaseKeepAlive", WRITE, first(call!(u, lease.lease_keep_alive(stream::iter([pb::LeaseKeepAliveRequest { id: LEASE }])))).await;
        "Lease/LeaseTimeToLive", ANY_USER, call!(u, lease.lease_time_to_live { id: FOREIGN_LEASE } as pb::LeaseTimeToLiveRequest);
        // CVE-2023-32082: the names of attached keys need the right to read.
        "Lease/LeaseTimeToLive", READ, call!(u, lease.lease_time_to_live { id: LEASE, keys: true } as pb::LeaseTimeToLiveRequest);
        "Lease/LeaseLeases", FOREIGN, call!(u, lease.lease_leases {} as pb::LeaseLeasesRequest);
        "Cluster/MemberAdd", "EUPPPPP-", call!(u, cluster.member_add { peer_urls: peer_urls(), is_learner: true } as pb::MemberAddRequest);
        "Cluster/MemberRemove", ADMIN, call!(u, cluster.member_remove { id: 1 } as pb::MemberRemoveRequest);
        "Cluster/MemberUpdate", ADMIN, call!(u, cluster.member_update { id: 1, peer_urls: peer_urls() } as pb::MemberUpdateRequest);
        "Cluster/MemberPromote", ADMIN, call!(u, cluster.member_promote { id: 1 } as pb::MemberPromoteRequest);
        "Cluster/MemberList", ANY_USER, call!(u, cluster.member_list {} as pb::MemberListRequest);
        "Maintenance/Alarm", ANY_USER, call!(u, maintenance.alarm {} as pb::AlarmRequest);
        "Maintenance/Alarm", ADMIN, call!(u, maintenance.alarm { action: pb::alarm_request::AlarmAction::Deactivate.into() } as pb::AlarmRequest);
        "Maintenance/Status", ANY_USER, call!(u, maintenance.status {} as pb::StatusRequest);
        "Maintenance/Defragment", ADMIN, call!(u, maintenance.defragment {} as pb::DefragmentRequest);
        "Maintenance/Hash", ADMIN, call!(u, maintenance.hash {} as pb::HashRequest);
        "Maintenance/HashKV", ADMIN, call!(u, maintenance.hash_kv {} as pb::HashKvRequest);
        "Maintenance/Snapshot", ADMIN, first(call!(u, maintenance.snapshot {} as pb::SnapshotRequest)).await;
        "Maintenance/MoveLeader", ADMIN, call!(u, maintenance.move_leader { target_id: 1 } as pb::MoveLeaderRequest);
        "Maintenance/Downgrade", ADMIN, call!(u, maintenance.downgrade {} as pb::DowngradeRequest);
        "Auth/AuthEnable", ADMIN, call!(u, auth.auth_enable {} as pb::AuthEnableRequest);
        "Auth/AuthDisable", "EUPPPPP-", call!(u, auth.auth_disable {} as pb::AuthDisableRequest);
        "Auth/AuthStatus", "YUYYYYYY", call!(u, auth.auth_status {} as pb::AuthStatusRequest);
        "Auth/Authenticate", OPEN, u.login("nobody").await;
        "Auth/UserAdd", ADMIN, call!(u, auth.user_add { name: "root".into() } as pb::AuthUserAddRequest);
        "Auth/UserGet", "EUPYPPPY", call!(u, auth.user_get { name: "reader".into() } as pb::AuthUserGetRequest);
        "Auth/UserList", ADMIN, call!(u, auth.user_list {} as pb::AuthUserListRequest);
        "Auth/UserDelete", ADMIN, call!(u, auth.user_delete {} as pb::AuthUserDeleteRequest);
        "Auth/UserChangePassword", "EUPPPPP-", call!(u, auth.user_change_password { name: "reader".into(), password: "x".into() } as pb::AuthUserChangePasswordRequest);
        "Auth/UserGrantRole", ADMIN, call!(u, auth.user_grant_role {} as pb::AuthUserGrantRoleRequest);
        "Auth/UserRevokeRole", ADMIN, call!(u, auth.user_revoke_role {} as pb::AuthUserRevokeRoleRequest);
        "Auth/RoleAdd", ADMIN, call!(u, auth.role_add {} as pb::AuthRoleAddRequest);
        "Auth/RoleGet", "EUPYPPPY", call!(u, auth.role_get { role: "reader".into() } as pb::AuthRoleGetRequest);
        "Auth/RoleList", ADMIN, call!(u, auth.role_list {} as pb::AuthRoleListRequest);
        "Auth/RoleDelete", ADMIN, call!(u, auth.role_delete {} as pb::AuthRoleDeleteRequest);
        "Auth/RoleGrantPermission", ADMIN, call!(u, auth.role_grant_permission {} as pb::AuthRoleGrantPermissionRequest);
        "Auth/RoleRevokePermission", ADMIN, call!(u, auth.role_revoke_permission {} as pb::AuthRoleRevokePermissionRequest);
        "Lock/Lock", READ_WRITE, call!(u, lock.lock { name: "k/lock".into(), lease: LEASE } as lockpb::LockRequest);
        "Lock/Unlock", WRITE, call!(u, lock.unlock { key: "k/lock/7".into() } as lockpb::UnlockRequest);
        "Election/Campaign", READ_WRITE, call!(u, election.campaign { name: "k/vote".into(), lease: LEASE } as electionpb::CampaignRequest);
        "Election/Proclaim", READ_WRITE, call!(u, election.proclaim { leader: other_leader() } as electionpb::ProclaimRequest);
        "Election/Leader", READ, call!(u, election.leader { name: "k/vote".into() } as electionpb::LeaderRequest);
        "Election/Observe", READ, first(call!(u, election.observe { name: "k/vote".into() } as electionpb::LeaderRequest)).await;
        "Election/Resign", READ_WRITE, call!(u, election.resign { leader: other_leader() } as electionpb::ResignRequest);
        "Health/Check", OPEN, call!(u, health.check {} as health::HealthCheckRequest);
        "Health/Watch", OPEN, first(call!(u, health.watch {} as health::HealthCheckRequest)).await;
    }
}

fn put(key: &'static str, prev_kv: bool, lease: i64) -> pb::PutRequest {
    pb::PutRequest {
        prev_kv,
        lease,
        ..message::put(key, "v")
    }
}

fn delete_with_prev_kv() -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        prev_kv: true,
        ..message::delete("k", "")
    }
}

fn peer_urls() -> Vec<String> {
    vec!["http://127.0.0.1:1".to_owned()]
}

fn other_leader() -> Option<electionpb::LeaderKey> {
    Some(electionpb::LeaderKey {
        name: "k/vote".into(),
        key: "k/vote/7".into(),
        rev: 1,
        lease: LEASE,
    })
}

/// Sends an operation two levels deep, in the branches that are not taken.
async fn nested(user: &User, operation: impl Op) -> Result<pb::TxnResponse, Status> {
    let inner = message::txn(vec![], vec![], vec![operation.op()]);
    call!(user, kv.txn(message::txn(vec![], vec![], vec![inner.op()])))
}

/// The status of a stream that ends without a message and without an error.
const NO_MESSAGE: &str = "no message";

async fn first<T>(stream: Result<Streaming<T>, Status>) -> Result<T, Status> {
    let message = stream?.message().await?;
    message.ok_or_else(|| Status::unknown(NO_MESSAGE))
}

async fn watch(user: &User, key: &'static str, range_end: &'static str) -> Result<(), Status> {
    let response = first(user.watch(&[(key, range_end)]).await).await?;
    match response.canceled {
        true => Err(Status::unknown(response.cancel_reason)),
        false => Ok(()),
    }
}

/// All RPCs, as `Service/Method`.
fn declared_rpcs() -> BTreeSet<String> {
    let files = [
        include_str!("../../../../proto/etcd/rpc.proto"),
        include_str!("../../../../proto/etcd/lock.proto"),
        include_str!("../../../../proto/etcd/election.proto"),
        include_str!("../../../../proto/etcd/health.proto"),
    ];

    let (mut service, mut rpcs) = ("", BTreeSet::new());
    for line in files.iter().flat_map(|file| file.lines()) {
        match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
            ["service", name, ..] => service = name,
            ["rpc", name, ..] => drop(rpcs.insert(format!("{service}/{name}"))),
            _ => {}
        }
    }
    rpcs
}

/// Creates the users and the leases. Returns the identities of the columns.
async fn identities(s: &Session<'_>) -> Result<[User; 8]> {
    let anonymous = User::anonymous(&s.client);
    for (id, key) in [(LEASE, "k/leased"), (FOREIGN_LEASE, "secret")] {
        s.client.grant(600, id).await?;
        s.client.put_with(put(key, false, id)).await?;
    }
    anonymous.add_user("nobody", &[]).await?;

    for (name, kind) in [
        ("reader", Type::Read),
        ("writer", Type::Write),
        ("both", Type::Readwrite),
    ] {
        anonymous
            .add_user(name, &[permission(kind, "k", "l")])
            .await?;
    }

    let root = anonymous.enable().await?;
    let outdated = anonymous.login("both").await?;
    call!(root, auth.role_add { name: "later".into() } as pb::AuthRoleAddRequest)?;

    let invalid = User {
        token: Some("abcdefghijklmnop.1".to_owned()),
        ..anonymous.clone()
    };
    Ok([
        anonymous.clone(),
        invalid,
        anonymous.login("nobody").await?,
        anonymous.login("reader").await?,
        anonymous.login("writer").await?,
        anonymous.login("both").await?,
        outdated,
        anonymous.login("root").await?,
    ])
}

async fn check_table(s: &Session<'_>, has_signed_tokens: bool) -> Result<()> {
    let listed: BTreeSet<String> = table().into_iter().map(|row| row.rpc.to_owned()).collect();
    ensure!(
        listed == declared_rpcs(),
        "the table lacks {:?}",
        &declared_rpcs() - &listed
    );

    let users = identities(s).await?;
    let mut wrong = Vec::new();
    for (number, row) in table().into_iter().enumerate() {
        let mut letters: Vec<char> = row.expected.chars().collect();
        if !has_signed_tokens {
            // A simple token does not become outdated.
            letters[6] = letters[5];
        }

        for (column, (user, expected)) in users.iter().zip(letters).enumerate() {
            if expected == '-' {
                continue;
            }

            let mut result = (row.call)(user).await;
            // During an election, a member cannot decide.
            while expected != 'Y'
                && result
                    .as_ref()
                    .is_err_and(|status| status.code() == Code::Unavailable)
            {
                result = (row.call)(user).await;
            }

            let is_silent = result
                .as_ref()
                .is_err_and(|status| status.message() == NO_MESSAGE);
            let is_right = match is_silent {
                true => {
                    expected != 'Y'
                        && row.rpc == "Election/Observe"
                        && !s.differs("refused-observer")
                }
                false => outcome(&result) == expected,
            };

            if !is_right {
                let (rpc, column) = (row.rpc, column + 1);
                wrong.push(format!(
                    "row {number} ({rpc}), identity {column}: {result:?}, not {expected}"
                ));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

async fn every_rpc_checks_simple_tokens(s: &Session<'_>) -> Result<()> {
    check_table(s, false).await
}

async fn every_rpc_checks_signed_tokens(s: &Session<'_>) -> Result<()> {
    check_table(s, true).await
}
