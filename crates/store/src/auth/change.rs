//! The commands that change users, roles and tokens. Their checks are in etcd's order.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::etcd::authpb::{self, permission::Type};
use prost::Message;
use serde::{Deserialize, Serialize};

use super::{
    AuthError, AuthInfo, AuthState, TokenId,
    state::{ROOT, UserRecord},
};
use crate::{
    backend::{Bucket, Change},
    mvcc::Interval,
};

/// Maximum length of the name of a new user or role. A name is a key in snapshot files, where keys
/// have at most 32 KiB, and the name of a user is part of each of its commands.
const NAME_BYTES_MAX: usize = 4096;

/// A change of users, roles or tokens. The order of variants and fields is their encoding in the
/// log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of etcd's requests")]
pub enum AuthChange {
    /// Starts checking requests.
    Enable,
    /// Stops checking requests, and ends all tokens.
    Disable,
    /// Records a simple token. `now` is the time of the proposer, in seconds since the Unix epoch.
    IssueToken {
        id: TokenId,
        login: AuthInfo,
        now: u64,
    },
    /// Adds a user. Without a hash, the user can only be identified by a certificate.
    AddUser {
        user: String,
        password_hash: Option<Bytes>,
    },
    /// Deletes a user, which ends its tokens.
    DeleteUser { user: String },
    /// Replaces the password of a user who has one, and ends the tokens of the user.
    ChangePassword { user: String, password_hash: Bytes },
    /// Gives a role to a user. The role `root` need not exist.
    GrantRole { user: String, role: String },
    /// Takes a role from a user.
    RevokeRole { user: String, role: String },
    /// Adds a role without permissions.
    AddRole { role: String },
    /// Deletes a role, and takes it from all users.
    DeleteRole { role: String },
    /// Gives a permission to a role, or changes its type.
    GrantPermission {
        role: String,
        perm_type: i32,
        key: Bytes,
        range_end: Bytes,
    },
    /// Takes the permission with exactly this range from a role.
    RevokePermission {
        role: String,
        key: Bytes,
        range_end: Bytes,
    },
}

impl AuthState {
    /// Executes a change. Returns the changes of the records in the engine. After an error, the
    /// state is unchanged.
    pub(crate) fn apply(&mut self, change: &AuthChange) -> Result<Vec<Change>, AuthError> {
        let mut update = Update {
            state: self,
            changes: Vec::new(),
        };
        update.execute(change)?;
        Ok(update.changes)
    }
}

/// A change in progress.
struct Update<'a> {
    state: &'a mut AuthState,
    changes: Vec<Change>,
}

type Result<T = (), E = AuthError> = std::result::Result<T, E>;

fn ensure(condition: bool, otherwise: AuthError) -> Result {
    condition.then_some(()).ok_or(otherwise)
}

impl Update<'_> {
    fn execute(&mut self, change: &AuthChange) -> Result {
        match change {
            AuthChange::Enable => self.enable(),
            AuthChange::Disable => {
                self.disable();
                Ok(())
            }
            AuthChange::IssueToken { id, login, now } => self.issue_token(id, login, *now),
            AuthChange::AddUser {
                user,
                password_hash,
            } => self.add_user(user, password_hash.as_deref()),
            AuthChange::DeleteUser { user } => self.delete_user(user),
            AuthChange::ChangePassword {
                user,
                password_hash,
            } => self.change_password(user, password_hash),
            AuthChange::GrantRole { user, role } => self.grant_role(user, role),
            AuthChange::RevokeRole { user, role } => self.revoke_role(user, role),
            AuthChange::AddRole { role } => self.add_role(role),
            AuthChange::DeleteRole { role } => self.delete_role(role),
            AuthChange::GrantPermission {
                role,
                perm_type,
                key,
                range_end,
            } => self.grant_permission(role, *perm_type, key, range_end),
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            } => self.revoke_permission(role, key, range_end),
        }
    }

    fn enable(&mut self) -> Result {
        let root = self.state.users.get(ROOT);
        let root = root.ok_or(AuthError::RootUserMissing)?;
        ensure(root.is_root, AuthError::RootRoleMissing)?;
        self.state.is_enabled = true;
        self.store_status();
        Ok(())
    }

    fn disable(&mut self) {
        if !self.state.is_enabled {
            return;
        }
        self.state.is_enabled = false;
        let revision = self.raise_revision();
        for mut record in self.users_where(&|_| true) {
            record.tokens_valid_from = revision;
            self.store_user(record);
        }
    }

    fn issue_token(&mut self, id: &TokenId, login: &AuthInfo, now: u64) -> Result {
        ensure(self.state.is_enabled, AuthError::NotEnabled)?;
        // The password may have changed since the proposer checked it.
        let user = self.state.user(&login.user);
        let is_current =
            user.is_ok_and(|user| user.record.tokens_valid_from <= login.auth_revision);
        ensure(is_current, AuthError::Failed)?;
        self.changes = self.state.tokens.insert(id, login, now);
        Ok(())
    }

    fn add_user(&mut self, name: &str, password_hash: Option<&[u8]>) -> Result {
        ensure(!name.is_empty(), AuthError::UserEmpty)?;
        ensure(name.len() <= NAME_BYTES_MAX, AuthError::NameTooLong)?;
        ensure(self.state.user(name).is_err(), AuthError::UserExists)?;
        let no_password = password_hash.is_none();
        let record = UserRecord {
            name: name.to_owned(),
            password: password_hash.unwrap_or_default().to_vec(),
            roles: Vec::new(),
            options: Some(authpb::UserAddOptions { no_password }),
            tokens_valid_from: self.raise_revision(),
        };
        self.store_user(record);
        Ok(())
    }

    fn delete_user(&mut self, name: &str) -> Result {
        self.protect_root(name == ROOT)?;
        self.state.user(name)?;
        Arc::make_mut(&mut self.state.users).remove(name);
        let key = name.to_owned().into();
        self.changes.push(Change::Delete(Bucket::AuthUsers, key));
        self.raise_revision();
        Ok(())
    }

    fn change_password(&mut self, name: &str, password_hash: &[u8]) -> Result {
        let mut record = self.state.user(name)?.record.clone();
        if record.has_password() {
            record.password = password_hash.to_vec();
        }
        record.tokens_valid_from = self.raise_revision();
        self.store_user(record);
        Ok(())
    }

    fn grant_role(&mut self, user: &str, role: &str) -> Result {
        let mut record = self.state.user(user)?.record.clone();
        if role != ROOT {
            self.state.role(role)?;
        }
        if !record.has_role(role) {
            let position = record.roles.partition_point(|held| held.as_str() < role);
            record.roles.insert(position, role.to_owned());
            self.store_user(record);
            self.raise_revision();
        }
        Ok(())
    }

    fn revoke_role(&mut self, user: &str, role: &str) -> Result {
        self.protect_root(user == ROOT && role == ROOT)?;
        let mut record = self.state.user(user)?.record.clone();
        ensure(record.has_role(role), AuthError::RoleNotGranted)?;
        record.roles.retain(|held| held != role);
        self.store_user(record);
        self.raise_revision();
        Ok(())
    }

    fn add_role(&mut self, name: &str) -> Result {
        ensure(!name.is_empty(), AuthError::RoleEmpty)?;
        ensure(name.len() <= NAME_BYTES_MAX, AuthError::NameTooLong)?;
        ensure(self.state.role(name).is_err(), AuthError::RoleExists)?;
        self.store_role(name, Vec::new());
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Result {
        self.protect_root(name == ROOT)?;
        self.state.role(name)?;
        Arc::make_mut(&mut self.state.roles).remove(name);
        let key = name.to_owned().into();
        self.changes.push(Change::Delete(Bucket::AuthRoles, key));
        for mut record in self.users_where(&|user| user.has_role(name)) {
            record.roles.retain(|held| held != name);
            self.store_user(record);
        }
        self.raise_revision();
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, perm_type: i32, key: &Bytes, end: &Bytes) -> Result {
        let has_keys = !key.is_empty() && !Interval::new(key, end).is_empty();
        let is_valid = has_keys && Type::try_from(perm_type).is_ok();
        ensure(is_valid, AuthError::InvalidManagement)?;

        let mut permissions = self.state.role(role)?.key_permission.clone();
        let mut is_new = true;
        for granted in &mut permissions {
            if granted.key == key && granted.range_end == end {
                granted.perm_type = perm_type;
                is_new = false;
            }
        }

        if is_new {
            // The keys are copied, because they may share the memory of a whole log entry.
            let permission = authpb::Permission {
                perm_type,
                key: Bytes::copy_from_slice(key),
                range_end: Bytes::copy_from_slice(end),
            };
            let position = permissions.partition_point(|granted| granted.key <= key);
            permissions.insert(position, permission);
        }

        self.store_role(role, permissions);
        Ok(())
    }

    fn revoke_permission(&mut self, role: &str, key: &Bytes, end: &Bytes) -> Result {
        let mut permissions = self.state.role(role)?.key_permission.clone();
        let count = permissions.len();
        permissions.retain(|granted| granted.key != key || granted.range_end != end);
        ensure(permissions.len() < count, AuthError::PermissionNotGranted)?;
        self.store_role(role, permissions);
        Ok(())
    }

    /// Fails if the change would leave a store with authentication without an administrator.
    fn protect_root(&self, removes_root: bool) -> Result {
        let is_allowed = !(removes_root && self.state.is_enabled);
        ensure(is_allowed, AuthError::InvalidManagement)
    }

    fn users_where(&self, is_wanted: &dyn Fn(&UserRecord) -> bool) -> Vec<UserRecord> {
        let records = self.state.users.values().map(|user| &user.record);
        records.filter(|user| is_wanted(user)).cloned().collect()
    }

    fn store_user(&mut self, record: UserRecord) {
        let (key, value) = (record.name.clone().into(), record.encode_to_vec().into());
        self.changes
            .push(Change::Put(Bucket::AuthUsers, key, value));
        self.state.insert_user(record);
    }

    /// Stores a role in a new revision, and computes the rights of its users again.
    fn store_role(&mut self, name: &str, key_permission: Vec<authpb::Permission>) {
        let role = authpb::Role {
            name: name.to_owned().into(),
            key_permission,
        };
        let (key, value) = (role.name.clone(), role.encode_to_vec().into());
        self.changes
            .push(Change::Put(Bucket::AuthRoles, key, value));
        Arc::make_mut(&mut self.state.roles).insert(name.to_owned(), Arc::new(role));
        for record in self.users_where(&|user| user.has_role(name)) {
            self.state.insert_user(record);
        }
        self.raise_revision();
    }

    /// Returns the new auth revision.
    fn raise_revision(&mut self) -> u64 {
        self.state.revision = self.state.revision.saturating_add(1);
        self.store_status();
        self.state.revision
    }

    fn store_status(&mut self) {
        for (key, value) in self.state.status_records() {
            self.changes.push(Change::Put(Bucket::Auth, key, value));
        }
    }
}
