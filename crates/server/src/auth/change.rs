//! Replicates changes of users, roles and tokens.

use catena_api::etcd::etcdserverpb as pb;
use catena_store::{AuthChange, Request};
use tonic::Status;

use super::Caller;
use crate::server::Server;

/// The lowest cluster level at which all members can decode an [`AuthChange`]. Other commands carry
/// an identity only after the first such change has been applied.
const AUTH_LEVEL: u32 = 1;

impl Server {
    /// Replicates a change. Returns the header of the response.
    pub(crate) async fn change_auth(
        &self,
        caller: &Caller,
        change: AuthChange,
    ) -> Result<pb::ResponseHeader, Status> {
        Box::pin(self.require_level(AUTH_LEVEL)).await?;
        let (_, header) = Box::pin(self.write(caller, Request::Auth(change))).await?;
        Ok(header)
    }
}
