//! A member enables the authentication of its cluster, so no machine needs the credentials of `root`.
//! All members may do this at the same time.

use std::{sync::Arc, time::Duration};

use catena_store::AuthChange;
use tonic::Status;

use super::Caller;
use crate::server::{Server, StartStage};

const ROOT: &str = "root";

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Failures are normal while the other members start, so they are logged only after this time.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

impl Server {
    /// Completes when the member has reached a stage, and clients need not wait for authentication.
    pub(crate) async fn admits_clients(&self, stage: StartStage) {
        self.reached(stage).await;
        let mut is_pending = self.is_auth_pending.subscribe();
        let _sender_is_alive = is_pending.wait_for(|is_pending| !is_pending).await;
    }
}

/// Completes when authentication is enabled.
pub(crate) async fn enable_at_start(server: Arc<Server>, root_password: Option<String>) {
    // `catena migrate` is a client, and authentication cannot change before it has finished.
    if server.reader.is_auth_enabled() || crate::migration::is_in_progress(&server.reader) {
        server.is_auth_pending.send_replace(false);
    }

    server.reached(StartStage::Ready).await;
    let clock = &server.runtime.clock;
    let mut warn_at = clock.now() + WARNING_PAUSE;
    loop {
        let Err(status) = enable(&server, root_password.clone()).await else {
            server.is_auth_pending.send_replace(false);
            return tracing::info!("authentication of the store is enabled");
        };

        if clock.now() >= warn_at {
            warn_at = clock.now() + WARNING_PAUSE;
            let effect = if *server.is_auth_pending.borrow() {
                "clients wait"
            } else {
                "every client has all rights"
            };
            tracing::warn!(
                error = status.message(),
                "cannot enable authentication of the store yet; until it is enabled, {effect}"
            );
        }
        clock.sleep(RETRY_PAUSE).await;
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
            Some(password) => Some(server.hash_password(&Caller::MEMBER, password).await?),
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
