//! `etcdctl move-leader`.

use catena_api::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use catena_client::pb::MoveLeaderRequest;

use super::status;
use crate::{
    failure::Failure, globals::GlobalFlags, go_text::parse_uint, output::Acknowledgement,
    session::send,
};

/// Arguments of `move-leader`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MoveLeaderCommand {
    /// Id of the next leader, in hexadecimal
    #[arg(value_name = "MEMBER")]
    target: Vec<String>,
}

impl MoveLeaderCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let [target] = &self.target[..] else {
            return Err(Failure::arguments("move-leader command needs 1 argument"));
        };

        let target_id = parse_uint(target, 16).map_err(Failure::arguments)?;
        let endpoints = globals.endpoints();
        for endpoint in &endpoints {
            let session = globals.connect_to(std::slice::from_ref(endpoint)).await?;
            let status = session.request(status).await?;
            let leader = status.leader;
            if status.header.unwrap_or_default().member_id != leader {
                continue;
            }

            // Only the leader accepts the request.
            let request = MoveLeaderRequest { target_id };
            let response = send!(session, MaintenanceClient<_>, move_leader, request)?;
            return session.printer.print(&Acknowledgement {
                line: format!("Leadership transferred from {leader:x} to {target_id:x}"),
                header: response.header,
            });
        }

        Err(Failure::arguments(format!(
            "no leader endpoint given at [{}]",
            endpoints.join(" ")
        )))
    }
}
