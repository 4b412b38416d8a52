//! `--enable-store-auth`: a member enables the authentication of its cluster.
//!
//! The member connects to its own client port with its own certificate. Like any trusted
//! certificate, it has all rights until authentication is enabled. So no machine needs the
//! credentials of `root`. All members may do this at the same time.

use std::time::Duration;

use catena_api::etcd::{
    authpb::UserAddOptions,
    etcdserverpb::{self as pb, auth_client::AuthClient},
};
use catena_client::{Remote, Retry};
use tracing::{info, warn};

use crate::{cluster::ROOT, remote_store::RemoteStore};

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Failures are normal while the other members start, so only every so many is logged.
const FAILURES_PER_WARNING: u64 = 20;

/// Completes when authentication is enabled.
pub(super) async fn enable(own_port: RemoteStore) {
    for failures in 1_u64.. {
        let Err(error) = try_to_enable(&own_port).await else {
            return info!("authentication of the store is enabled");
        };
        if failures.is_multiple_of(FAILURES_PER_WARNING) {
            warn!(
                error = format!("{error:#}"),
                "cannot enable authentication of the store yet; until it is enabled, every trusted certificate has all rights"
            );
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn try_to_enable(own_port: &RemoteStore) -> anyhow::Result<()> {
    let store = own_port.connect()?;
    let request = pb::AuthStatusRequest {};
    let status = store.call(Retry::Always, request, |channel, request| async move {
        AuthClient::new(channel).auth_status(request).await
    });
    if status.await?.enabled {
        return Ok(());
    }
    add_root(&store).await?;
    let request = pb::AuthEnableRequest {};
    let enabled = store.call(Retry::IfUnsent, request, |channel, request| async move {
        AuthClient::new(channel).auth_enable(request).await
    });
    enabled.await?;
    Ok(())
}

/// Creates the user `root` without a password, unless it exists, and grants it the role `root`.
async fn add_root(store: &Remote) -> catena_client::Result<()> {
    let request = pb::AuthUserAddRequest {
        name: ROOT.to_owned(),
        options: Some(UserAddOptions { no_password: true }),
        ..Default::default()
    };
    let added = store.call(Retry::IfUnsent, request, |channel, request| async move {
        AuthClient::new(channel).user_add(request).await
    });
    if let Err(error) = added.await
        && !error.is(catena_api::errors::USER_EXISTS)
    {
        return Err(error);
    }
    let request = pb::AuthUserGrantRoleRequest {
        user: ROOT.to_owned(),
        role: ROOT.to_owned(),
    };
    let granted = store.call(Retry::IfUnsent, request, |channel, request| async move {
        AuthClient::new(channel).user_grant_role(request).await
    });
    granted.await.map(drop)
}
