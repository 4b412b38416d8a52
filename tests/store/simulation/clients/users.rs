//! Users that log in and write, and an administrator who changes their rights meanwhile.
//!
//! They propose commands with an identity, as a member does after it has verified a token or a
//! certificate. A member would first check a command against its own state. That check is left out,
//! so every refusal is a decision of the replicated state machine.

use std::{sync::Arc, time::Duration};

use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_client::Error;
use catena_raft::{LEVEL, Node};
use catena_store::{
    AuthChange, AuthInfo, Command, Identity, Operation, Request, Response, TokenId,
};
use checker::history::Put;
use futures_util::future;
use tonic::Status;

use super::{client::put_as, with_timeout};
use crate::{
    cluster::{Cluster, Process},
    sim::{self, Event, SimRng, count_event},
};

/// The users besides [`ROOT`].
pub(crate) const USERS: [&str; 2] = ["alice", "bob"];
/// The name of the administrator, and of the role that may do everything.
pub(crate) const ROOT: &str = "root";
const ROLES: [&str; 2] = ["r1", "r2"];

/// The ranges of permissions. Users write new keys in them, which no other client changes.
pub(crate) const RANGES: [(&str, &str); 2] = [("a/", "a0"), ("b/", "b0")];

/// Longest pause between two commands of a user or of the administrator.
const PAUSE_MICROS_MAX: u64 = 150_000;

/// One put in this many is sent together with a revocation.
const RACE_ONCE_IN: u64 = 8;

/// Changes users, roles and permissions until `done` returns true.
pub(crate) async fn run_administrator(cluster: Cluster, rng: SimRng, done: impl Fn() -> bool) {
    let root = Identity::Certificate(ROOT.into());
    let mut first_changes = first_changes().into_iter().peekable();
    while !done() {
        let Some(process) = pick_process(&cluster, &rng).await else {
            continue;
        };
        let next = first_changes.peek().cloned();
        let next = next.unwrap_or_else(|| draw_change(&rng));
        let decided = change(&cluster, &process, root.clone(), next).await;
        if decided.is_some() {
            first_changes.next();
        }
    }
}

fn first_changes() -> Vec<AuthChange> {
    let mut changes = Vec::new();
    for (user, role) in [(ROOT, ROOT), (USERS[0], ROLES[0]), (USERS[1], ROLES[1])] {
        let (user, role) = (user.to_owned(), role.to_owned());
        changes.extend([
            AuthChange::AddUser {
                user: user.clone(),
                password_hash: Some("hash".into()),
            },
            AuthChange::AddRole { role: role.clone() },
            AuthChange::GrantRole { user, role },
        ]);
    }
    changes.push(AuthChange::Enable);
    changes
}

/// A random change. It never concerns the user or the role [`ROOT`].
fn draw_change(rng: &SimRng) -> AuthChange {
    let (user, role) = (*rng.pick(&USERS), *rng.pick(&ROLES));
    let (user, role) = (user.to_owned(), role.to_owned());
    let (key, range_end) = *rng.pick(&RANGES);
    let (key, range_end) = (key.into(), range_end.into());
    let password_hash = rng.below(1000).to_string().into();
    match rng.below(48) {
        0..6 => AuthChange::Enable,
        6 => AuthChange::Disable,
        7..12 => AuthChange::AddUser {
            user,
            password_hash: Some(password_hash),
        },
        12 => AuthChange::DeleteUser { user },
        13 => AuthChange::ChangePassword {
            user,
            password_hash,
        },
        14..25 => AuthChange::GrantRole { user, role },
        25 => AuthChange::RevokeRole { user, role },
        26..31 => AuthChange::AddRole { role },
        31 => AuthChange::DeleteRole { role },
        32..45 => AuthChange::GrantPermission {
            role,
            perm_type: rng.below(3) as i32,
            key,
            range_end,
        },
        _ => AuthChange::RevokePermission {
            role,
            key,
            range_end,
        },
    }
}

/// Writes new keys as `user` until `done` returns true. Now and then the user logs in, changes to
/// its certificate, or tries to administer.
pub(crate) async fn run_user(cluster: Cluster, user: &str, rng: SimRng, done: impl Fn() -> bool) {
    let mut identity = Identity::Anonymous;
    let mut writes = 0;
    while !done() {
        let Some(process) = pick_process(&cluster, &rng).await else {
            continue;
        };

        match rng.below(20) {
            0..3 => {
                let session = login(&cluster, &process, user, &rng).await;
                identity = session.unwrap_or(identity);
            }
            3 => identity = Identity::Certificate(user.into()),
            4 => drop(change(&cluster, &process, identity.clone(), draw_change(&rng)).await),
            _ => {
                writes += 1;
                let key = format!("{}{user}-{writes}", rng.pick(&RANGES).0);
                let put = Put {
                    key: key.clone().into(),
                    value: key.into(),
                    ..Put::default()
                };
                let put = put_as(&cluster, &rng, process.id, Some(identity.clone()), put);
                future::join(maybe_revoke(&cluster, &process, user, &rng), put).await;
            }
        }
    }
}

/// Now and then, takes a role or the tokens from `user`. The put that is sent at the same time then
/// follows the revocation closely in the log.
async fn maybe_revoke(cluster: &Cluster, via: &Process, user: &str, rng: &SimRng) {
    if !rng.once_in(RACE_ONCE_IN) {
        return;
    }

    let user = user.to_owned();
    let revocation = match rng.once_in(2) {
        true => AuthChange::RevokeRole {
            user,
            role: (*rng.pick(&ROLES)).to_owned(),
        },
        false => AuthChange::ChangePassword {
            user,
            password_hash: "new".into(),
        },
    };
    change(cluster, via, Identity::Certificate(ROOT.into()), revocation).await;
}

/// Pauses, and returns a random running member.
async fn pick_process(cluster: &Cluster, rng: &SimRng) -> Option<Arc<Process>> {
    sim::sleep(rng.micros(PAUSE_MICROS_MAX) + Duration::from_millis(1)).await;
    cluster.process(*rng.pick(&cluster.ids()))
}

/// Has a token issued, as a member does after it has checked a password against its own state.
async fn login(cluster: &Cluster, via: &Process, user: &str, rng: &SimRng) -> Option<Identity> {
    let login = AuthInfo {
        user: user.into(),
        auth_revision: via.node.reader().auth().revision(),
    };
    let issue = AuthChange::IssueToken {
        id: TokenId {
            expires_at: u64::MAX,
            digest: std::array::from_fn(|_| rng.below(256) as u8),
        },
        login: login.clone(),
        now: 0,
    };
    let is_issued = change(cluster, via, Identity::Anonymous, issue).await?;
    is_issued.then_some(Identity::Session(login))
}

/// Proposes a change. Returns whether it succeeded; `None` if that is unknown.
async fn change(
    cluster: &Cluster,
    via: &Process,
    identity: Identity,
    change: AuthChange,
) -> Option<bool> {
    sim::trace(|| format!("{identity:?} proposes at {:x}: {change:?}", via.id));
    let (node, request) = (via.node.clone(), Request::Auth(change));
    let call = via.call(async move {
        node.require_level(LEVEL).await.ok()?;
        node.propose(Command { identity, request }).await.ok()
    });
    let outcome = with_timeout(cluster.settings().timeout, call).await???;
    Some(outcome.result.is_ok())
}

/// Proposes a put with the identity of a user, in the process of a member.
pub(super) async fn propose_put(
    node: &Node,
    identity: Identity,
    put: pb::PutRequest,
) -> Result<pb::PutResponse, Error> {
    let request = Request::Put(put);
    let (reader, operation) = (node.reader(), Operation::Command(&request));
    let was_permitted = reader.is_auth_enabled() && reader.authorize(&identity, operation).is_ok();

    let outcome = node.propose(Command { identity, request }).await;
    let outcome = outcome.map_err(|error| Status::unavailable(error.to_string()))?;
    match outcome.result {
        Ok(Response::Put(response)) => Ok(pb::PutResponse {
            header: Some(pb::ResponseHeader {
                cluster_id: node.cluster_id(),
                member_id: node.member_id(),
                revision: outcome.revision,
                raft_term: outcome.position.term,
            }),
            ..response
        }),
        Err(catena_store::Error::Auth(_)) => {
            if was_permitted {
                count_event(Event::RevokedInFlight);
            }
            Err(Status::from(errors::PERMISSION_DENIED).into())
        }
        other => panic!("a put has the outcome {other:?}"),
    }
}
