//! The life of tokens, and what happens to open streams and to the work of members when
//! permissions change.

use std::{fs, path::Path, time::Duration};

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::{authpb::permission::Type, etcdserverpb as pb},
};
use framework::{message, wait_until};
use futures_util::stream;

use super::fixture::{JWT, SIMPLE, User, call, next, password, permission};
use crate::session::{Case, Session, case, ensure_error};

const WAIT: Duration = Duration::from_secs(30);

pub(crate) const CASES: &[Case] = &[
    case!(simple_token_is_valid_on_every_member_until_its_user_changes)
        .members(3)
        .fresh(SIMPLE),
    case!(unused_simple_token_expires)
        .members(1)
        .fresh(&["--bcrypt-cost=4", "--auth-token-ttl=1"]),
    case!(new_password_ends_signed_tokens).members(1).fresh(JWT),
    case!(lost_right_ends_a_watch).members(1).fresh(JWT),
    case!(refused_renewal_ends_its_stream)
        .members(1)
        .fresh(SIMPLE),
    case!(member_keeps_all_rights).members(1).fresh(SIMPLE),
    case!(secrets_reach_neither_log_nor_disk)
        .members(1)
        .fresh(&["--bcrypt-cost=4", "--log-level=debug"])
        .catena_only(),
];

async fn simple_token_is_valid_on_every_member_until_its_user_changes(
    s: &Session<'_>,
) -> Result<()> {
    let root = User::anonymous(&s.client).enable().await?;
    root.add_user("alice", &[permission(Type::Readwrite, "k", "")])
        .await?;
    let alice = root.login("alice").await?;
    for member in 0..3 {
        alice.on(s.cluster.client(member)?).get("k").await?;
    }
    let mut request = tonic::Request::new(message::put("k", "v"));
    let bearer = format!("Bearer {}", alice.token.as_deref().unwrap_or_default());
    request
        .metadata_mut()
        .insert("authorization", bearer.parse()?);
    s.client.kv().put(request).await?;

    call!(root, auth.user_change_password { name: "alice".into(), password: "new".into() } as pb::AuthUserChangePasswordRequest)?;
    for member in 0..3 {
        let read = alice.on(s.cluster.client(member)?).get("k").await;
        ensure_error(read, errors::INVALID_AUTH_TOKEN)?;
    }
    ensure_error(root.login("alice").await.map(drop), errors::AUTH_FAILED)?;
    let alice = root.login_with("alice", "new").await?;
    alice.put("k").await?;

    call!(root, auth.user_delete { name: "alice".into() } as pb::AuthUserDeleteRequest)?;
    call!(root, auth.user_add { name: "alice".into() } as pb::AuthUserAddRequest)?;
    ensure_error(alice.get("k").await, errors::INVALID_AUTH_TOKEN)
}

async fn unused_simple_token_expires(s: &Session<'_>) -> Result<()> {
    let root = User::anonymous(&s.client).enable().await?;
    // Each use extends the token, so the pauses must be longer than its lifetime.
    wait_until("the token expires", WAIT, async || {
        tokio::time::sleep(Duration::from_millis(2200)).await;
        ensure_error(root.get("k").await, errors::INVALID_AUTH_TOKEN).ok()
    })
    .await
}

async fn new_password_ends_signed_tokens(s: &Session<'_>) -> Result<()> {
    let root = User::anonymous(&s.client).enable().await?;
    call!(root, auth.user_change_password { name: "root".into(), password: "new".into() } as pb::AuthUserChangePasswordRequest)?;
    ensure_error(root.get("k").await, errors::AUTH_OLD_REVISION)?;
    let administered = call!(root, auth.user_list(pb::AuthUserListRequest {}));
    match s.differs("signed-token-after-new-password") {
        true => ensure_error(administered, errors::AUTH_OLD_REVISION),
        false => Ok(administered.map(drop)?),
    }
}

async fn lost_right_ends_a_watch(s: &Session<'_>) -> Result<()> {
    let anonymous = User::anonymous(&s.client);
    let rights = ["a", "b"].map(|key| permission(Type::Read, key, ""));
    anonymous.add_user("alice", &rights).await?;
    let mut early = anonymous.watch(&[("a", "")]).await?;
    next(&mut early).await?;
    let root = anonymous.enable().await?;

    let mut stream = root
        .login("alice")
        .await?
        .watch(&[("c", ""), ("a", ""), ("b", "")])
        .await?;
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    let refused = next(&mut stream).await?;
    ensure!(
        refused.created && refused.canceled && refused.watch_id == -1,
        "{refused:?}"
    );
    ensure!(refused.cancel_reason == denied, "{refused:?}");
    let (a, b) = (
        next(&mut stream).await?.watch_id,
        next(&mut stream).await?.watch_id,
    );

    call!(root, auth.role_revoke_permission { role: "alice".into(), key: "a".into() } as pb::AuthRoleRevokePermissionRequest)?;
    let root = root.login("root").await?;
    if s.differs("watch-after-lost-right") {
        let ended = next(&mut stream).await?;
        ensure!(
            ended.canceled && ended.watch_id == a && ended.cancel_reason == denied,
            "{ended:?}"
        );
        root.put("a").await?;
        let ended = next(&mut early).await?;
        ensure!(
            ended.canceled && ended.cancel_reason.ends_with(errors::USER_EMPTY.text),
            "{ended:?}"
        );
    } else {
        root.put("a").await?;
        ensure!(next(&mut stream).await?.events.len() == 1);
        ensure!(next(&mut early).await?.events.len() == 1);
    }
    root.put("b").await?;
    let response = next(&mut stream).await?;
    ensure!(
        response.watch_id == b && response.events.len() == 1,
        "{response:?}"
    );
    Ok(())
}

async fn refused_renewal_ends_its_stream(s: &Session<'_>) -> Result<()> {
    for (lease, key) in [(1, "own"), (2, "foreign")] {
        s.client.grant(600, lease).await?;
        s.client
            .put_with(pb::PutRequest {
                lease,
                ..message::put(key, "v")
            })
            .await?;
    }

    let root = User::anonymous(&s.client).enable().await?;
    root.add_user("alice", &[permission(Type::Write, "own", "")])
        .await?;

    let alice = root.login("alice").await?;
    let renewals = [1, 2, 1].map(|id| pb::LeaseKeepAliveRequest { id });
    let mut responses = call!(alice, lease.lease_keep_alive(stream::iter(renewals)))?;
    ensure!(next(&mut responses).await?.ttl == 600);
    ensure_error(responses.message().await, errors::PERMISSION_DENIED)?;

    call!(alice, lease.lease_revoke { id: 1 } as pb::LeaseRevokeRequest)?;
    ensure!(root.get("own").await?.kvs.is_empty());
    Ok(())
}

/// The member expires leases and answers probes, and services in its process use the store.
async fn member_keeps_all_rights(s: &Session<'_>) -> Result<()> {
    let member = &s.cluster.members[0];
    let embedded = member.embedded();
    let create = pb::WatchCreateRequest {
        key: "k".into(),
        ..Default::default()
    };
    let watcher = match &embedded {
        Some(kv) => Some(kv.watch(create).await?),
        None => None,
    };
    s.client.grant(600, 1).await?;

    let root = User::anonymous(&s.client).enable().await?;
    call!(root, lease.lease_grant { id: 2, ttl: 1 } as pb::LeaseGrantRequest)?;
    if let Some((kv, mut watcher)) = embedded.zip(watcher) {
        let put = kv
            .put(pb::PutRequest {
                lease: 1,
                ..message::put("k", "v")
            })
            .await?;
        ensure!(watcher.next().await?.events.len() == 1);
        ensure!(kv.lease_renew(1).await?.ttl == 600);

        let revision = put.header.unwrap_or_default().revision;
        kv.compact(pb::CompactionRequest {
            revision,
            physical: false,
        })
        .await?;
        ensure!(kv.range(message::get("k")).await?.count == 1);
    }

    wait_until("the lease expires", WAIT, async || {
        let leases = call!(root, lease.lease_leases(pb::LeaseLeasesRequest {}))
            .ok()?
            .leases;
        (leases.len() == 1).then_some(())
    })
    .await?;
    ensure!(
        framework::http_get(&member.address(), "/health")
            .await?
            .status
            == 200
    );
    Ok(())
}

/// CVE-2021-28235.
async fn secrets_reach_neither_log_nor_disk(s: &Session<'_>) -> Result<()> {
    let root = User::anonymous(&s.client).enable().await?;
    root.put("marker").await?;
    // A password in the place of the name, and a wrong password.
    ensure!(root.login_with(&password("root"), "").await.is_err());
    ensure!(
        root.login_with("root", &password("root again"))
            .await
            .is_err()
    );

    let member = &s.cluster.members[0];
    let mut written = member.log();
    read_files(&member.data_dir(), &mut written)?;
    ensure!(
        written.contains("marker"),
        "the write-ahead log was not read"
    );

    for secret in [
        &password("root"),
        root.token.as_ref().unwrap_or(&String::new()),
    ] {
        ensure!(!written.contains(secret), "{secret} was written");
    }
    ensure!(!member.log().contains("$2a$"), "a hash was logged");
    Ok(())
}

fn read_files(path: &Path, text: &mut String) -> Result<()> {
    if !path.is_dir() {
        // The member may have renamed the file meanwhile.
        text.push_str(&String::from_utf8_lossy(
            &fs::read(path).unwrap_or_default(),
        ));
        return Ok(());
    }
    fs::read_dir(path)?.try_for_each(|entry| read_files(&entry?.path(), text))
}
