//! Users and roles, and their records in the storage engine, which are those of etcd.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use catena_api::etcd::authpb::{self, permission::Type};
use prost::Message;

use super::{AuthError, AuthInfo, TokenId, is_token_key, key_ranges::KeyRanges, tokens::Tokens};
use crate::{Fatal, backend::Bucket, mvcc::Interval};

/// The name of the administrator, and of the role that may do everything.
pub(super) const ROOT: &str = "root";

/// The auth revision of a store that never had a user or a role.
const INITIAL_REVISION: u64 = 1;

/// Keys in [`Bucket::Auth`].
const ENABLED: &[u8] = b"authEnabled";
const REVISION: &[u8] = b"authRevision";

/// Users, roles and tokens. A clone is cheap and does not see later changes.
#[derive(Clone)]
pub struct AuthState {
    pub(super) is_enabled: bool,
    pub(super) revision: u64,
    pub(super) users: Arc<BTreeMap<String, Arc<User>>>,
    pub(super) roles: Arc<BTreeMap<String, Arc<authpb::Role>>>,
    pub(super) tokens: Tokens,
}

/// Grows with each change that may permit different operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuthVersion {
    revision: u64,
    /// As in etcd, enabling does not raise the revision.
    is_enabled: bool,
}

/// A user, with the rights that its roles give.
pub(super) struct User {
    pub(super) record: UserRecord,
    pub(super) is_root: bool,
    pub(super) readable: KeyRanges,
    pub(super) writable: KeyRanges,
}

/// etcd's `authpb.User` with one more field, which etcd ignores.
#[derive(Clone, Message)]
pub(super) struct UserRecord {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// The bcrypt hash.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) password: Vec<u8>,
    /// In ascending order.
    #[prost(string, repeated, tag = "3")]
    pub(super) roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<authpb::UserAddOptions>,
    /// Tokens from an earlier auth revision are invalid.
    #[prost(uint64, tag = "1000")]
    pub(super) tokens_valid_from: u64,
}

impl UserRecord {
    pub(super) fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|held| held == role)
    }

    pub(super) fn has_password(&self) -> bool {
        !self.options.is_some_and(|options| options.no_password)
    }
}

impl Default for AuthState {
    fn default() -> Self {
        Self {
            is_enabled: false,
            revision: INITIAL_REVISION,
            users: Arc::default(),
            roles: Arc::default(),
            tokens: Tokens::default(),
        }
    }
}

impl AuthState {
    /// Whether requests are checked.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Whether a user or a role was ever added. Until then the store has no record in the buckets
    /// of authentication, and the cluster may have members of a version without authentication.
    pub fn is_used(&self) -> bool {
        self.is_enabled
            || self.revision > INITIAL_REVISION
            || !self.users.is_empty()
            || !self.roles.is_empty()
    }

    /// The auth revision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn version(&self) -> AuthVersion {
        AuthVersion {
            revision: self.revision,
            is_enabled: self.is_enabled,
        }
    }

    /// The names of all users, in ascending order.
    pub fn user_names(&self) -> Vec<String> {
        self.users.keys().cloned().collect()
    }

    /// The names of all roles, in ascending order.
    pub fn role_names(&self) -> Vec<String> {
        self.roles.keys().cloned().collect()
    }

    /// The roles of a user, in ascending order.
    pub fn roles_of(&self, user: &str) -> Result<Vec<String>, AuthError> {
        Ok(self.user(user)?.record.roles.clone())
    }

    /// The permissions of a role, ordered by key.
    pub fn permissions_of(&self, role: &str) -> Result<Vec<authpb::Permission>, AuthError> {
        let permissions = &self.role(role)?.key_permission;
        let all_keys = authpb::Permission {
            perm_type: Type::Readwrite.into(),
            key: Bytes::new(),
            range_end: Bytes::from_static(b"\0"),
        };
        Ok(match role {
            ROOT => vec![all_keys],
            _ => permissions.clone(),
        })
    }

    /// The bcrypt hash that a login of this user is checked against.
    pub fn password_hash(&self, user: &str) -> Result<&[u8], AuthError> {
        if !self.is_enabled {
            return Err(AuthError::NotEnabled);
        }
        let record = &self.users.get(user).ok_or(AuthError::Failed)?.record;
        match record.has_password() {
            true => Ok(&record.password),
            false => Err(AuthError::NoPassword),
        }
    }

    /// The login for which a simple token was issued. The caller checks the time of expiry.
    pub fn token(&self, id: &TokenId) -> Option<AuthInfo> {
        self.tokens.get(id)
    }

    pub(super) fn user(&self, name: &str) -> Result<&User, AuthError> {
        let user = self.users.get(name);
        user.map(Arc::as_ref).ok_or(AuthError::UserNotFound)
    }

    pub(super) fn role(&self, name: &str) -> Result<&authpb::Role, AuthError> {
        let role = self.roles.get(name);
        role.map(Arc::as_ref).ok_or(AuthError::RoleNotFound)
    }

    /// Adds or replaces a user, and computes its rights from the current roles.
    pub(super) fn insert_user(&mut self, record: UserRecord) {
        let ranges = |wanted: Type| {
            let roles = record.roles.iter().filter_map(|name| self.roles.get(name));
            let granted = roles
                .flat_map(|role| &role.key_permission)
                .filter(|grant| [wanted as i32, Type::Readwrite as i32].contains(&grant.perm_type))
                .map(|grant| Interval::new(&grant.key, &grant.range_end));
            KeyRanges::new(granted.collect())
        };

        let user = User {
            is_root: record.has_role(ROOT),
            readable: ranges(Type::Read),
            writable: ranges(Type::Write),
            record,
        };
        Arc::make_mut(&mut self.users).insert(user.record.name.clone(), Arc::new(user));
    }

    /// The records that say whether authentication is enabled, and the auth revision.
    pub(super) fn status_records(&self) -> [(Bytes, Bytes); 2] {
        let enabled = Bytes::copy_from_slice(&[u8::from(self.is_enabled)]);
        let revision = Bytes::copy_from_slice(&self.revision.to_be_bytes());
        [(ENABLED.into(), enabled), (REVISION.into(), revision)]
    }

    /// All records in the engine.
    pub(crate) fn records(&self) -> Vec<(Bucket, Bytes, Bytes)> {
        if !self.is_used() {
            return Vec::new();
        }

        let mut records = Vec::new();
        for (key, value) in self.tokens.records().chain(self.status_records()) {
            records.push((Bucket::Auth, key, value));
        }

        for role in self.roles.values() {
            let value = role.encode_to_vec().into();
            records.push((Bucket::AuthRoles, role.name.clone(), value));
        }
        for (name, user) in self.users.iter() {
            let value = user.record.encode_to_vec().into();
            records.push((Bucket::AuthUsers, name.clone().into(), value));
        }
        records
    }

    /// Restores a record of [`Bucket::Auth`].
    pub(crate) fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fatal> {
        let invalid = || Fatal::value(Bucket::Auth, key);
        match (key, value) {
            (ENABLED, [enabled @ (0 | 1)]) => self.is_enabled = *enabled == 1,
            (ENABLED, _) => return Err(invalid()),
            (REVISION, _) => {
                let revision = u64::from_be_bytes(value.try_into().map_err(|_| invalid())?);
                self.revision = revision.max(INITIAL_REVISION);
            }
            _ if is_token_key(key) => self.tokens.restore(key, value),
            // A snapshot file of a later etcd may have more keys.
            _ => {}
        }
        Ok(())
    }

    /// Restores a role. All roles must be restored before the first user.
    pub(crate) fn restore_role(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fatal> {
        let bucket = Bucket::AuthRoles;
        let role = authpb::Role::decode(value).map_err(|error| Fatal::record(bucket, error))?;
        let name = str::from_utf8(key).ok().filter(|_| role.name == key);
        let name = name.ok_or_else(|| Fatal::key(bucket, key))?;
        Arc::make_mut(&mut self.roles).insert(name.to_owned(), Arc::new(role));
        Ok(())
    }

    /// Restores a user.
    pub(crate) fn restore_user(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fatal> {
        let bucket = Bucket::AuthUsers;
        let record = UserRecord::decode(value).map_err(|error| Fatal::record(bucket, error))?;
        if record.name.as_bytes() != key {
            return Err(Fatal::key(bucket, key));
        }
        self.insert_user(record);
        Ok(())
    }
}
