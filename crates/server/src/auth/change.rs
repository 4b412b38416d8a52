//! Replicates changes of users, roles and tokens.

use catena_api::etcd::etcdserverpb as pb;
use catena_store::{AuthChange, Request};
use tonic::Status;

use super::Caller;
use crate::server::Server;

impl Server {
    /// Replicates a change. Returns the header of the response.
    pub(crate) async fn change_auth(
        &self,
        caller: &Caller,
        change: AuthChange,
    ) -> Result<pb::ResponseHeader, Status> {
        self.require_auth_support().await?;
        let (_, header) = Box::pin(self.write(caller, Request::Auth(change))).await?;
        Ok(header)
    }

    /// Precedes every command that version 0.1.0 cannot decode. Other commands carry an identity
    /// only after such a command has been applied.
    async fn require_auth_support(&self) -> Result<(), Status> {
        Ok(())
    }
}
