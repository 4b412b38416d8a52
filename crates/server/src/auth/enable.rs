//! A member enables the authentication of its cluster, so no machine needs the credentials of `root`.
//! All members may do this at the same time.

use std::{sync::Arc, time::Duration};

use catena_store::AuthChange;
use tonic::Status;

use super::Caller;
use crate::server::{Server, StartStage};

const ROOT: &str = "root";

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Failures are normal while the other members start, so only every so many is logged.
const FAILURES_PER_WARNING: u64 = 50;

/// Completes when authentication is enabled.
pub(crate) async fn enable_at_start(server: Arc<Server>, root_password: Option<String>) {
    server.reached(StartStage::Ready).await;
    for failures in 1_u64.. {
        let Err(status) = enable(&server, root_password.clone()).await else {
            return tracing::info!("authentication of the store is enabled");
        };
        if failures.is_multiple_of(FAILURES_PER_WARNING) {
            tracing::warn!(
                error = status.message(),
                "cannot enable authentication of the store yet; until it is enabled, every client has all rights"
            );
        }
        server.runtime.clock.sleep(RETRY_PAUSE).await;
    }
}

async fn enable(server: &Server, password: Option<String>) -> Result<(), Status> {
    let auth = server.reader.auth();
    if auth.is_enabled() {
        return Ok(());
    }
    if crate::migration::is_in_progress(&server.reader) {
        return Err(Status::unavailable(
            "the data is being moved to another cluster",
        ));
    }

    let mut changes = Vec::new();
    if auth.roles_of(ROOT).is_err() {
        let password_hash = match password {
            Some(password) => Some(server.hash_password(password).await?),
            None => None,
        };
        changes.push(AuthChange::AddUser {
            user: ROOT.to_owned(),
            password_hash,
        });
    }

    changes.push(AuthChange::GrantRole {
        user: ROOT.to_owned(),
        role: ROOT.to_owned(),
    });
    changes.push(AuthChange::Enable);

    for change in changes {
        server.change_auth(&Caller::MEMBER, change).await?;
    }
    Ok(())
}
