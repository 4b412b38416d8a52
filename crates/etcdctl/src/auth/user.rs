//! `etcdctl user`.

use catena_api::etcd::{
    authpb::UserAddOptions,
    etcdserverpb::{
        AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
        AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGetResponse, AuthUserGrantRoleRequest,
        AuthUserListRequest, AuthUserListResponse, AuthUserRevokeRoleRequest,
    },
};
use clap::Subcommand;
use prost::Message;

use super::{both, none, only, permission::RoleDetails, send};
use crate::{
    failure::Failure,
    flag_values::parse_bool,
    globals::GlobalFlags,
    output::{Acknowledgement, Json, Object, Response, Text, Unsupported, print_bytes},
    password,
    session::Session,
};

/// Arguments of `user`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Add a user
    Add {
        /// The name, or NAME:PASSWORD
        #[arg(value_name = "NAME")]
        name: Vec<String>,
        /// Ask for the password; with `false`, read it from standard input without a prompt
        #[arg(
            long, default_value = "true", num_args = 0..=1, require_equals = true,
            default_missing_value = "true", value_parser = parse_bool, action = clap::ArgAction::Set
        )]
        interactive: bool,
        /// The password
        #[arg(long, default_value = "")]
        new_user_password: String,
        /// Add a user who can only authenticate with a certificate
        #[arg(long)]
        no_password: bool,
    },
    /// Delete a user
    Delete {
        #[arg(value_name = "NAME")]
        name: Vec<String>,
    },
    /// Show the roles of a user
    Get {
        #[arg(value_name = "NAME")]
        name: Vec<String>,
        /// Also show the permissions of the roles
        #[arg(long)]
        detail: bool,
    },
    /// List all users
    List {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Change the password of a user
    Passwd {
        #[arg(value_name = "NAME")]
        name: Vec<String>,
        /// Ask for the password; with `false`, read it from standard input without a prompt
        #[arg(
            long, default_value = "true", num_args = 0..=1, require_equals = true,
            default_missing_value = "true", value_parser = parse_bool, action = clap::ArgAction::Set
        )]
        interactive: bool,
    },
    /// Grant a role to a user
    GrantRole {
        #[arg(value_name = "NAME ROLE")]
        names: Vec<String>,
    },
    /// Revoke a role from a user
    RevokeRole {
        #[arg(value_name = "NAME ROLE")]
        names: Vec<String>,
    },
}

impl UserCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        match self {
            Self::Add {
                name,
                interactive,
                new_user_password,
                no_password,
            } => {
                let name = only(name, "user add command requires user name as its argument")?;
                let request = match no_password {
                    true => AuthUserAddRequest {
                        name: name.to_owned(),
                        options: Some(UserAddOptions { no_password: true }),
                        ..AuthUserAddRequest::default()
                    },
                    false => with_password(name, new_user_password, *interactive)?,
                };
                add(&globals.connect().await?, request).await
            }
            Self::Delete { name } => {
                let name = only(
                    name,
                    "user delete command requires user name as its argument",
                )?;
                delete(&globals.connect().await?, name).await
            }
            Self::Get { name, detail } => {
                let name = only(name, "user get command requires user name as its argument")?;
                get(&globals.connect().await?, name, *detail).await
            }
            Self::List { arguments } => {
                none(arguments, "user list command requires no arguments")?;
                let session = globals.connect().await?;
                let users = send!(session, user_list, AuthUserListRequest {})?;
                session.printer.print(&users)
            }
            Self::Passwd { name, interactive } => {
                let name = only(
                    name,
                    "user passwd command requires user name as its argument",
                )?;
                let password = new_password(name, *interactive)?;
                change_password(&globals.connect().await?, name, password).await
            }
            Self::GrantRole { names } => {
                let usage = "user grant command requires user name and role name as its argument";
                let (user, role) = both(names, usage)?;
                grant_role(&globals.connect().await?, user, role).await
            }
            Self::RevokeRole { names } => {
                let usage = "user revoke-role requires user name and role name as its argument";
                let (user, role) = both(names, usage)?;
                revoke_role(&globals.connect().await?, user, role).await
            }
        }
    }
}

fn with_password(
    name: &str,
    password: &str,
    interactive: bool,
) -> Result<AuthUserAddRequest, Failure> {
    let (name, password) = match (password, name.split_once(':')) {
        ("", Some(("", _))) => return Err(Failure::arguments("empty user name is not allowed")),
        ("", Some((name, password))) => (name, password.to_owned()),
        ("", None) => (name, new_password(name, interactive)?),
        (password, _) => (name, password.to_owned()),
    };
    Ok(AuthUserAddRequest {
        name: name.to_owned(),
        password,
        options: Some(UserAddOptions { no_password: false }),
        ..AuthUserAddRequest::default()
    })
}

fn new_password(name: &str, interactive: bool) -> Result<String, Failure> {
    if !interactive {
        return password::read();
    }
    let password = password::ask(&format!("Password of {name}: "))?;
    if password.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    let prompt = format!("Type password of {name} again for confirmation: ");
    match password::ask(&prompt)? == password {
        true => Ok(password),
        false => Err(Failure::arguments("given passwords are different")),
    }
}

async fn add(session: &Session, request: AuthUserAddRequest) -> Result<(), Failure> {
    let line = format!("User {} created", request.name);
    let header = send!(session, user_add, request)?.header;
    session.printer.print(&Acknowledgement { line, header })
}

async fn delete(session: &Session, name: &str) -> Result<(), Failure> {
    let request = AuthUserDeleteRequest {
        name: name.to_owned(),
    };
    let header = send!(session, user_delete, request)?.header;
    let line = format!("User {name} deleted");
    session.printer.print(&Acknowledgement { line, header })
}

async fn get(session: &Session, name: &str, detail: bool) -> Result<(), Failure> {
    let request = AuthUserGetRequest {
        name: name.to_owned(),
    };
    let response = send!(session, user_get, request)?;
    if !detail {
        return session.printer.print(&User { name, response });
    }

    print_bytes(format!("User: {name}\n").as_bytes())?;
    for role in response.roles {
        print_bytes(b"\n")?;
        let request = AuthRoleGetRequest { role: role.clone() };
        let response = send!(session, role_get, request)?;
        session.printer.print(&RoleDetails { role, response })?;
    }
    Ok(())
}

async fn change_password(session: &Session, name: &str, password: String) -> Result<(), Failure> {
    let request = AuthUserChangePasswordRequest {
        name: name.to_owned(),
        password,
        ..AuthUserChangePasswordRequest::default()
    };
    let header = send!(session, user_change_password, request)?.header;
    let line = "Password updated".to_owned();
    session.printer.print(&Acknowledgement { line, header })
}

async fn grant_role(session: &Session, user: &str, role: &str) -> Result<(), Failure> {
    let request = AuthUserGrantRoleRequest {
        user: user.to_owned(),
        role: role.to_owned(),
    };
    let header = send!(session, user_grant_role, request)?.header;
    let line = format!("Role {role} is granted to user {user}");
    session.printer.print(&Acknowledgement { line, header })
}

async fn revoke_role(session: &Session, user: &str, role: &str) -> Result<(), Failure> {
    let request = AuthUserRevokeRoleRequest {
        name: user.to_owned(),
        role: role.to_owned(),
    };
    let header = send!(session, user_revoke_role, request)?.header;
    let line = format!("Role {role} is revoked from user {user}");
    session.printer.print(&Acknowledgement { line, header })
}

/// The response to `user get`.
struct User<'a> {
    name: &'a str,
    response: AuthUserGetResponse,
}

impl Response for User<'_> {
    fn simple(&self, text: &mut Text) {
        text.line(format!("User: {}", self.name));
        let roles = self.response.roles.iter();
        let roles: String = roles.map(|role| format!(" {role}")).collect();
        text.line(format!("Roles:{roles}"));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.response.header)
            .optional("roles", &self.response.roles)
            .json()
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.response.encode_to_vec())
    }
}

impl Response for AuthUserListResponse {
    fn simple(&self, text: &mut Text) {
        self.users.iter().for_each(|user| text.line(user));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.header)
            .optional("users", &self.users)
            .json()
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}
