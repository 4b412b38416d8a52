//! `etcdctl auth`.

use catena_api::etcd::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthStatusResponse, AuthUserGrantRoleRequest,
};
use clap::Subcommand;
use prost::Message;

use super::{none, send};
use crate::{
    failure::Failure,
    globals::GlobalFlags,
    output::{Json, Object, Response, Text, Unsupported, print_bytes},
    session::Session,
};

/// The error for an administrator without the administrator's role.
const ROOT_ROLE_MISSING: &str = "etcdserver: root user does not have root role";

/// The administrator and the administrator's role.
const ROOT: &str = "root";

/// Arguments of `auth`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum AuthCommand {
    /// Enable authentication
    Enable {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Disable authentication
    Disable {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Show whether authentication is enabled
    Status {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
}

impl AuthCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        match self {
            Self::Enable { arguments } => {
                none(
                    arguments,
                    "auth enable command does not accept any arguments",
                )?;
                enable(&globals.connect().await?).await?;
                print_bytes(b"Authentication Enabled\n")
            }
            Self::Disable { arguments } => {
                none(
                    arguments,
                    "auth disable command does not accept any arguments",
                )?;
                let session = globals.connect().await?;
                send!(session, auth_disable, AuthDisableRequest {})?;
                print_bytes(b"Authentication Disabled\n")
            }
            Self::Status { arguments } => {
                none(
                    arguments,
                    "auth status command does not accept any arguments",
                )?;
                let session = globals.connect().await?;
                let status = send!(session, auth_status, AuthStatusRequest {})?;
                session.printer.print(&status)
            }
        }
    }
}

/// Enables authentication. If the administrator lacks the role for it, creates and grants the role
/// first.
async fn enable(session: &Session) -> Result<(), Failure> {
    let enabled = send!(session, auth_enable, AuthEnableRequest {});
    match enabled {
        Err(failure) if failure == Failure::error(ROOT_ROLE_MISSING) => {}
        enabled => return enabled.map(drop),
    }

    let role = AuthRoleAddRequest {
        name: ROOT.to_owned(),
    };
    send!(session, role_add, role)?;

    let grant = AuthUserGrantRoleRequest {
        user: ROOT.to_owned(),
        role: ROOT.to_owned(),
    };
    send!(session, user_grant_role, grant)?;
    send!(session, auth_enable, AuthEnableRequest {}).map(drop)
}

impl Response for AuthStatusResponse {
    fn simple(&self, text: &mut Text) {
        text.line(format!("Authentication Status: {}", self.enabled));
        text.line(format!("AuthRevision: {}", self.auth_revision));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.header)
            .optional("enabled", self.enabled)
            .optional("authRevision", self.auth_revision)
            .json()
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}
