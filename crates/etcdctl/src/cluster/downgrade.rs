//! `etcdctl downgrade`.

use catena_api::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use catena_client::pb::{DowngradeRequest, DowngradeResponse, downgrade_request::DowngradeAction};
use clap::Subcommand;
use prost::Message;

use crate::{
    failure::Failure,
    globals::GlobalFlags,
    output::{Json, Object, Response, Text, Unsupported},
    session::send,
};

/// Arguments of `downgrade`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum DowngradeCommand {
    /// Check whether the cluster can be downgraded to a version
    Validate {
        #[arg(value_name = "TARGET_VERSION")]
        version: Vec<String>,
    },
    /// Not supported by Catena's members: start a downgrade of etcd
    Enable {
        #[arg(value_name = "TARGET_VERSION")]
        version: Vec<String>,
    },
    /// Cancel a downgrade
    Cancel,
}

impl DowngradeCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let (name, action, version) = match self {
            Self::Validate { version } => ("validate", DowngradeAction::Validate, target(version)?),
            Self::Enable { version } => ("enable", DowngradeAction::Enable, target(version)?),
            Self::Cancel => ("cancel", DowngradeAction::Cancel, String::new()),
        };
        let request = DowngradeRequest {
            action: action.into(),
            version,
        };
        let session = globals.connect().await?;
        let response = send!(session, MaintenanceClient<_>, downgrade, request)?;
        session.printer.print(&Downgrade { name, response })
    }
}

/// The response to the subcommand `name`.
struct Downgrade {
    name: &'static str,
    response: DowngradeResponse,
}

impl Response for Downgrade {
    fn simple(&self, text: &mut Text) {
        let (name, version) = (self.name, &self.response.version);
        text.line(format!(
            "Downgrade {name} success, cluster version {version}"
        ));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.response.header)
            .optional("version", &self.response.version)
            .json()
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.response.encode_to_vec())
    }
}

fn target(version: &[String]) -> Result<String, Failure> {
    match version {
        [] => Err(Failure::arguments("TARGET_VERSION not provided")),
        [version] if version.is_empty() => Err(Failure::arguments("target version not provided")),
        [version] => Ok(version.clone()),
        _ => Err(Failure::arguments("too many arguments")),
    }
}
