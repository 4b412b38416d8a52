//! The users of a secure run.
//!
//! Faults, watchers and the final checks use one token of `root`, from before the first fault. So
//! this token must survive every crash and snapshot, and reach every member that joins. The clients
//! of the load log in as [`CLIENT`] again and again.

use std::time::Duration;

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::{
        authpb::{Permission, permission::Type},
        etcdserverpb as pb,
    },
};
use framework::{Client, Cluster, Security, wait_until};
use tonic::{Code, Status};

/// Flags of the members. Tokens outlast a run, even if the clock jumps, and logins are cheap.
pub(crate) const FLAGS: &[&str] = &["--auth-token-ttl=86400", "--bcrypt-cost=4"];

/// The user of the load. It may read and write all keys, and has no other rights.
pub(crate) const CLIENT: &str = "client";
const ROOT: &str = "root";

/// The password of both users.
pub(crate) const PASSWORD: &str = "secret";

/// Time limit of a step, which may have to wait for an election on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Adds the users and enables authentication. From then on, the clients of `cluster` act as `root`.
pub(crate) async fn enable_authentication(cluster: &Cluster, security: &Security) -> Result<()> {
    let client = cluster.client(0)?;
    let token = wait_until("root logs in", STEP_TIMEOUT, async || {
        // This is refused if an earlier attempt has succeeded without a response.
        let _attempt = configure(&client).await;
        client.login(ROOT, PASSWORD).await.ok()
    })
    .await?;
    security.set_default_token(token)
}

/// Can be repeated after a failure.
async fn configure(client: &Client) -> Result<(), Status> {
    let mut auth = client.auth();
    for name in [ROOT, CLIENT].map(str::to_owned) {
        let user = pb::AuthUserAddRequest {
            name: name.clone(),
            password: PASSWORD.to_owned(),
            ..Default::default()
        };
        may_exist(auth.user_add(user).await)?;
        let role = pb::AuthRoleAddRequest { name: name.clone() };
        may_exist(auth.role_add(role).await)?;
        let (user, role) = (name.clone(), name);
        let grant = pb::AuthUserGrantRoleRequest { user, role };
        auth.user_grant_role(grant).await?;
    }

    let all_keys = pb::AuthRoleGrantPermissionRequest {
        name: CLIENT.to_owned(),
        perm: Some(Permission {
            perm_type: Type::Readwrite.into(),
            key: "\0".into(),
            range_end: "\0".into(),
        }),
    };
    auth.role_grant_permission(all_keys).await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await.map(drop)
}

fn may_exist<T>(result: Result<T, Status>) -> Result<(), Status> {
    let exists = [errors::USER_EXISTS.text, errors::ROLE_EXISTS.text];
    match result {
        Err(status) if !exists.contains(&status.message()) => Err(status),
        _ => Ok(()),
    }
}

/// Checks that every member refuses a stranger and a wrong password, and lets [`CLIENT`] read keys
/// but not list users.
pub(crate) async fn check_access(cluster: &Cluster, security: &Security) -> Result<()> {
    for member in &cluster.members {
        let stranger = security.client_named("stranger", &member.endpoint())?;
        let decisions = wait_until("the member decides", STEP_TIMEOUT, async || {
            let token = stranger.login(CLIENT, PASSWORD).await.ok()?;
            let client = stranger.with_token(&token).ok()?;
            Some([
                decision(stranger.get("k").await)?,
                decision(stranger.login(CLIENT, "wrong").await)?,
                decision(client.get("k").await)?,
                decision(client.auth().user_list(pb::AuthUserListRequest {}).await)?,
            ])
        })
        .await?;

        let denied = Code::PermissionDenied;
        ensure!(
            decisions == [denied, Code::InvalidArgument, Code::Ok, denied],
            "{} decides {decisions:?}",
            member.name
        );
    }
    Ok(())
}

/// `None` if the member could not decide, as during an election.
fn decision<T>(result: Result<T, Status>) -> Option<Code> {
    let code = result.map_or_else(|status| status.code(), |_| Code::Ok);
    matches!(
        code,
        Code::Ok | Code::PermissionDenied | Code::InvalidArgument
    )
    .then_some(code)
}
