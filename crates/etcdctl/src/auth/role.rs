//! `etcdctl role`.

use bytes::Bytes;
use catena_api::etcd::{
    authpb::{Permission, permission::Type},
    etcdserverpb::{
        AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
        AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleListResponse,
        AuthRoleRevokePermissionRequest,
    },
};
use clap::Subcommand;
use prost::Message;

use super::{
    none, only,
    permission::{RoleDetails, key_range, revoked_line},
    send,
};
use crate::{
    failure::Failure,
    globals::GlobalFlags,
    go_text::quote,
    output::{Acknowledgement, Json, Object, Response, Text, Unsupported},
    session::Session,
};

/// Arguments of `role`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RoleCommand {
    /// Add a role
    Add {
        #[arg(value_name = "ROLE")]
        role: Vec<String>,
    },
    /// Delete a role
    Delete {
        #[arg(value_name = "ROLE")]
        role: Vec<String>,
    },
    /// Show the permissions of a role
    Get {
        #[arg(value_name = "ROLE")]
        role: Vec<String>,
    },
    /// List all roles
    List {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Grant a permission to a role
    GrantPermission {
        /// The role, `read`, `write` or `readwrite`, and the keys
        #[arg(value_name = "ROLE TYPE KEY [RANGE_END]")]
        arguments: Vec<String>,
        /// Grant it for all keys that begin with the given one
        #[arg(long)]
        prefix: bool,
        /// Grant it for all keys from the given one on
        #[arg(long)]
        from_key: bool,
    },
    /// Revoke a permission from a role
    RevokePermission {
        /// The role and the keys
        #[arg(value_name = "ROLE KEY [RANGE_END]")]
        arguments: Vec<String>,
        /// Revoke it for all keys that begin with the given one
        #[arg(long)]
        prefix: bool,
        /// Revoke it for all keys from the given one on
        #[arg(long)]
        from_key: bool,
    },
}

impl RoleCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        match self {
            Self::Add { role } => {
                let role = only(role, "role add command requires role name as its argument")?;
                add(&globals.connect().await?, role).await
            }
            Self::Delete { role } => {
                let role = only(
                    role,
                    "role delete command requires role name as its argument",
                )?;
                delete(&globals.connect().await?, role).await
            }
            Self::Get { role } => {
                let role = only(role, "role get command requires role name as its argument")?;
                let role = role.to_owned();
                let session = globals.connect().await?;
                let request = AuthRoleGetRequest { role: role.clone() };
                let response = send!(session, role_get, request)?;
                session.printer.print(&RoleDetails { role, response })
            }
            Self::List { arguments } => {
                none(arguments, "role list command requires no arguments")?;
                let session = globals.connect().await?;
                let roles = send!(session, role_list, AuthRoleListRequest {})?;
                session.printer.print(&roles)
            }
            Self::GrantPermission {
                arguments,
                prefix,
                from_key,
            } => {
                let [role, kind, keys @ ..] = &arguments[..] else {
                    return Err(Failure::arguments(GRANT_USAGE));
                };
                if keys.is_empty() {
                    return Err(Failure::arguments(GRANT_USAGE));
                }

                let perm_type = permission_type(kind)?;
                let (key, range_end) = key_range(keys, *prefix, *from_key)?;
                let permission = Permission {
                    perm_type: perm_type.into(),
                    key,
                    range_end,
                };
                grant(&globals.connect().await?, role, permission).await
            }
            Self::RevokePermission {
                arguments,
                prefix,
                from_key,
            } => {
                let (role, keys) = match &arguments[..] {
                    [role, keys @ ..] if !keys.is_empty() => (role, keys),
                    _ => return Err(Failure::arguments(REVOKE_USAGE)),
                };
                let (key, range_end) = key_range(keys, *prefix, *from_key)?;
                revoke(&globals.connect().await?, role, key, range_end).await
            }
        }
    }
}

const GRANT_USAGE: &str =
    "role grant command requires role name, permission type, and key [endkey] as its argument";

const REVOKE_USAGE: &str =
    "role revoke-permission command requires role name and key [endkey] as its argument";

fn permission_type(text: &str) -> Result<Type, Failure> {
    Type::from_str_name(&text.to_uppercase())
        .ok_or_else(|| Failure::arguments(format!("invalid permission type: {text}")))
}

async fn add(session: &Session, role: &str) -> Result<(), Failure> {
    let request = AuthRoleAddRequest {
        name: role.to_owned(),
    };
    let header = send!(session, role_add, request)?.header;
    let line = format!("Role {role} created");
    session.printer.print(&Acknowledgement { line, header })
}

async fn delete(session: &Session, role: &str) -> Result<(), Failure> {
    let request = AuthRoleDeleteRequest {
        role: role.to_owned(),
    };
    let header = send!(session, role_delete, request)?.header;
    let line = format!("Role {role} deleted");
    session.printer.print(&Acknowledgement { line, header })
}

async fn grant(session: &Session, role: &str, permission: Permission) -> Result<(), Failure> {
    let request = AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(permission),
    };
    let header = send!(session, role_grant_permission, request)?.header;
    let line = format!("Role {role} updated");
    session.printer.print(&Acknowledgement { line, header })
}

async fn revoke(
    session: &Session,
    role: &str,
    key: Bytes,
    range_end: Bytes,
) -> Result<(), Failure> {
    let line = revoked_line(role, &key, &range_end);
    let request = AuthRoleRevokePermissionRequest {
        role: role.to_owned(),
        key,
        range_end,
    };
    let header = send!(session, role_revoke_permission, request)?.header;
    session.printer.print(&Acknowledgement { line, header })
}

impl Response for AuthRoleListResponse {
    fn simple(&self, text: &mut Text) {
        self.roles.iter().for_each(|role| text.line(role));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.header)
            .optional("roles", &self.roles)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        let roles = self.roles.iter();
        let roles: String = roles.map(|role| format!(" {}", quote(role))).collect();
        text.line(format!("\"Roles\" :{roles}"));
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}
