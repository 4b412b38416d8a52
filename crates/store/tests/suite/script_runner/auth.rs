//! Commands on users, roles and tokens, and checks of permissions.

use std::error::Error;

use catena_api::etcd::{authpb::permission::Type, etcdserverpb as pb};
use catena_store::{AuthChange, AuthInfo, Identity, Operation, Request, TokenId, backend::Bucket};
use goldenscript::ArgumentConsumer;

use super::{
    format, parse,
    runner::{Outcome, Script, number, take},
};
use crate::requests::bytes;

fn word(args: &mut ArgumentConsumer<'_>) -> String {
    args.next_pos().unwrap_or("").to_owned()
}

/// A token is named by its time of expiry.
fn token(args: &mut ArgumentConsumer<'_>) -> Result<TokenId, Box<dyn Error>> {
    Ok(TokenId {
        expires_at: number(args)?,
        digest: [0; 32],
    })
}

impl Script {
    pub(super) fn run_auth(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let action = word(args);
        let auth = self.member.reader().auth();
        let change = match (name, action.as_str()) {
            ("as", kind) => return self.set_identity(kind, args),
            ("may", operation) => return self.check_permission(operation, args),
            ("auth", "enable") => AuthChange::Enable,
            ("auth", "disable") => AuthChange::Disable,
            ("auth", "status") => {
                let (enabled, revision) = (auth.is_enabled(), auth.revision());
                return Ok(format!("enabled {enabled}, auth revision {revision}"));
            }
            ("auth", "records") => {
                let buckets = [Bucket::Auth, Bucket::AuthUsers, Bucket::AuthRoles];
                let counts = buckets.map(|bucket| (bucket.name(), self.member.backend.len(bucket)));
                return Ok(format!("{counts:?}"));
            }
            ("token", "issue") => AuthChange::IssueToken {
                now: take(args, "now")?.unwrap_or(0),
                id: token(args)?,
                login: self.login(args)?,
            },
            ("token", "get") => return Ok(format!("{:?}", auth.token(&token(args)?))),
            ("user", "list") => return Ok(format!("{:?}", auth.user_names())),
            ("user", "get") => return Ok(format!("{:?}", auth.roles_of(&word(args))?)),
            ("user", "hash") => {
                return Ok(auth.password_hash(&word(args))?.escape_ascii().to_string());
            }
            ("role", "list") => return Ok(format!("{:?}", auth.role_names())),
            ("role", "get") => {
                let permissions = auth
                    .permissions_of(&word(args))?
                    .into_iter()
                    .map(|granted| {
                        let (key, end) =
                            (format::text(&granted.key), format::text(&granted.range_end));
                        format!("{} [{key}, {end})", granted.perm_type().as_str_name())
                    });
                return Ok(permissions.collect::<Vec<_>>().join("\n"));
            }
            ("user", action) => user_change(action, args)?,
            (_, action) => role_change(action, args)?,
        };

        self.member.apply(Request::Auth(change))?;
        Ok(format!(
            "auth revision {}",
            self.member.reader().auth().revision()
        ))
    }

    /// A login at the current auth revision, or at `rev`.
    fn login(&self, args: &mut ArgumentConsumer<'_>) -> Result<AuthInfo, Box<dyn Error>> {
        let current = self.member.reader().auth().revision();
        Ok(AuthInfo {
            auth_revision: take(args, "rev")?.unwrap_or(current),
            user: word(args).into(),
        })
    }

    /// Sets the sender of the following commands.
    fn set_identity(&mut self, kind: &str, args: &mut ArgumentConsumer<'_>) -> Outcome {
        self.member.identity = match kind {
            "anonymous" => Identity::Anonymous,
            "member" => Identity::Member,
            "certificate" => Identity::Certificate(word(args).into()),
            "session" => Identity::Session(self.login(args)?),
            "signed" => Identity::Signed(self.login(args)?),
            _ => return Err(format!("unknown identity {kind}").into()),
        };
        Ok(String::new())
    }

    fn check_permission(&mut self, operation: &str, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let (reader, identity) = (self.member.reader(), self.member.identity.clone());
        let check = |operation: Operation<'_>| reader.authorize(&identity, operation);
        match operation {
            "read" => check(Operation::Range(&parse::range(args)?)),
            "watch" => check(Operation::Watch(&pb::WatchCreateRequest {
                key: bytes(&word(args)),
                range_end: bytes(&word(args)),
                ..Default::default()
            })),
            "keep-watching" => {
                let forbidden = self.stream("").forbidden(&identity.for_open_stream());
                return Ok(format!("forbidden: {forbidden:?}"));
            }
            "renew" => check(Operation::RenewLease(number(args)?)),
            "list-keys" => {
                let lease = reader.lease(number(args)?).ok_or("no such lease")?;
                check(Operation::ListLeaseKeys(&lease.keys))
            }
            "list-leases" => check(Operation::ListLeases),
            "inspect" => check(Operation::Inspect),
            "administer" => check(Operation::Administer),
            _ => return Err(format!("unknown operation {operation}").into()),
        }?;
        Ok("permitted".into())
    }
}

fn user_change(
    action: &str,
    args: &mut ArgumentConsumer<'_>,
) -> Result<AuthChange, Box<dyn Error>> {
    let user = word(args).repeat(take(args, "times")?.unwrap_or(1));
    Ok(match action {
        "add" => AuthChange::AddUser {
            user,
            password_hash: args.next_pos().map(bytes),
        },
        "delete" => AuthChange::DeleteUser { user },
        "passwd" => AuthChange::ChangePassword {
            user,
            password_hash: bytes(&word(args)),
        },
        "grant" => AuthChange::GrantRole {
            user,
            role: word(args),
        },
        "revoke" => AuthChange::RevokeRole {
            user,
            role: word(args),
        },
        _ => return Err(format!("unknown action {action}").into()),
    })
}

fn role_change(
    action: &str,
    args: &mut ArgumentConsumer<'_>,
) -> Result<AuthChange, Box<dyn Error>> {
    let role = word(args).repeat(take(args, "times")?.unwrap_or(1));
    Ok(match action {
        "add" => AuthChange::AddRole { role },
        "delete" => AuthChange::DeleteRole { role },
        "grant" => AuthChange::GrantPermission {
            role,
            perm_type: Type::from_str_name(&word(args)).map_or(-1, i32::from),
            key: bytes(&word(args)),
            range_end: bytes(&word(args)),
        },
        "revoke" => AuthChange::RevokePermission {
            role,
            key: bytes(&word(args)),
            range_end: bytes(&word(args)),
        },
        _ => return Err(format!("unknown action {action}").into()),
    })
}
