//! A model of access control, which executes the committed entries, and its comparison with the
//! members. It knows only the commands that the [users](crate::clients::run_user) send.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};
use catena_api::etcd::{authpb::permission::Type, etcdserverpb as pb};
use catena_raft::AppliedEntry;
use catena_store::{AuthChange, AuthInfo, Command, Identity, Operation, Reader, Request, TokenId};

use crate::{
    clients::{RANGES, ROOT, USERS},
    sim::{Event, count_event},
};

/// Bytes of an entry before its first command.
const BATCH_HEAD_BYTES: usize = 21;

/// What the model has decided so far.
#[derive(Default)]
pub(super) struct Access {
    /// The state after each entry with a change of users, roles or tokens.
    models: BTreeMap<u64, Model>,
    /// For each entry with puts of users: their keys, and whether they are permitted.
    puts: BTreeMap<u64, Vec<(Bytes, bool)>>,
    /// The index of the next entry to execute.
    next: u64,
}

#[derive(Clone, Debug, Default)]
struct Model {
    is_enabled: bool,
    /// The number of changes of users and roles.
    changes: u64,
    users: BTreeMap<String, User>,
    /// For each role: the type of each permission, by the start of its range.
    roles: BTreeMap<String, BTreeMap<Bytes, i32>>,
    tokens: Vec<(TokenId, AuthInfo)>,
}

#[derive(Clone, Debug, Default)]
struct User {
    roles: BTreeSet<String>,
    password_hash: Bytes,
    /// Logins at this auth revision or an earlier one have ended.
    ended_at: u64,
}

impl Access {
    /// Executes an entry, unless another member has applied it before.
    pub(super) fn execute(&mut self, entry: &AppliedEntry<'_>) {
        let index = entry.position.index;
        if index < self.next {
            return;
        }
        self.next = index + 1;

        for Command { identity, request } in decode(entry.commands) {
            match request {
                Request::Auth(change) => {
                    let mut model = self.model_at(index).cloned().unwrap_or_default();
                    model.execute(&identity, change);
                    self.models.insert(index, model);
                }
                Request::Put(put) if range_of(&put.key).is_some() => {
                    let model = self.model_at(index).filter(|model| model.is_enabled);
                    let decision = model.map(|model| model.may_write(&identity, &put.key));
                    match decision {
                        Some(true) => count_event(Event::WritePermitted),
                        Some(false) => count_event(Event::WriteDenied),
                        None => {}
                    }
                    let puts = self.puts.entry(index).or_default();
                    puts.push((put.key, decision.unwrap_or(true)));
                }
                _ => {}
            }
        }
    }

    fn model_at(&self, index: u64) -> Option<&Model> {
        let last = self.models.range(..=index).next_back();
        last.map(|(_, model)| model)
    }

    /// Checks what a member has made of the entries from `first` to its last applied one.
    pub(super) fn check(&self, member: u64, reader: &Reader, first: u64) {
        let Some(last) = reader.applied().map(|applied| applied.index) else {
            return;
        };

        for (index, puts) in self.puts.range(first..=last) {
            for (key, is_permitted) in puts {
                let get = pb::RangeRequest {
                    key: key.clone(),
                    count_only: true,
                    ..Default::default()
                };
                let (found, _) = reader.range(&get).expect("keys can be counted");
                assert_eq!(
                    found.count == 1,
                    *is_permitted,
                    "simulation invariant 23: whether member {member:x} has applied the put of {key:?} in entry {index}"
                );
            }
        }

        if let Some((_, model)) = self.models.range(first..=last).next_back() {
            assert_eq!(
                model.describe_member(reader),
                model.describe(),
                "simulation invariant 24: access control of member {member:x} after entry {last}"
            );
        }
    }
}

impl Model {
    fn revision(&self) -> u64 {
        self.changes + 1
    }

    /// The user of an identity, unless it does not exist or its login has ended.
    fn user(&self, identity: &Identity) -> Option<&User> {
        let user = self.users.get(identity.user()?)?;
        match identity {
            Identity::Session(login) if login.auth_revision <= user.ended_at => None,
            _ => Some(user),
        }
    }

    fn may_write(&self, identity: &Identity, key: &[u8]) -> bool {
        let roles = self.user(identity).into_iter().flat_map(|user| &user.roles);
        let mut types = roles.filter_map(|role| self.roles[role].get(range_of(key)?));
        !self.is_enabled || types.any(|granted| *granted != Type::Read as i32)
    }

    fn execute(&mut self, identity: &Identity, change: AuthChange) {
        match change {
            AuthChange::IssueToken { id, login, .. } => {
                if self.is_enabled && self.user(&Identity::Session(login.clone())).is_some() {
                    count_event(Event::TokenIssued);
                    self.tokens.push((id, login));
                }
            }
            _ if self.is_enabled && identity.user() != Some(ROOT) => {}
            AuthChange::Enable => {
                self.is_enabled = self.users.get(ROOT).is_some_and(|u| u.roles.contains(ROOT));
            }
            change => self.changes += u64::from(self.change(change) == Some(true)),
        }
    }

    /// Returns `Some(true)` if the change raises the auth revision.
    fn change(&mut self, change: AuthChange) -> Option<bool> {
        let revision = self.revision();
        match change {
            AuthChange::Disable if self.is_enabled => {
                count_event(Event::AuthDisabled);
                self.is_enabled = false;
                for user in self.users.values_mut() {
                    user.ended_at = revision;
                }
            }
            AuthChange::AddUser {
                user,
                password_hash,
            } if !self.users.contains_key(&user) => {
                let added = self.users.entry(user).or_default();
                (added.password_hash, added.ended_at) = (password_hash?, revision);
            }
            AuthChange::DeleteUser { user } => drop(self.users.remove(&user)?),
            AuthChange::ChangePassword {
                user,
                password_hash,
            } => {
                let user = self.users.get_mut(&user)?;
                (user.password_hash, user.ended_at) = (password_hash, revision);
            }
            AuthChange::GrantRole { user, role } if self.roles.contains_key(&role) => {
                return Some(self.users.get_mut(&user)?.roles.insert(role));
            }
            AuthChange::RevokeRole { user, role } => {
                return Some(self.users.get_mut(&user)?.roles.remove(&role));
            }
            AuthChange::AddRole { role } if !self.roles.contains_key(&role) => {
                self.roles.insert(role, BTreeMap::new());
            }
            AuthChange::DeleteRole { role } => {
                self.roles.remove(&role)?;
                for user in self.users.values_mut() {
                    user.roles.remove(&role);
                }
            }
            AuthChange::GrantPermission {
                role,
                perm_type,
                key,
                ..
            } => {
                self.roles.get_mut(&role)?.insert(key, perm_type);
            }
            AuthChange::RevokePermission { role, key, .. } => {
                self.roles.get_mut(&role)?.remove(&key)?;
            }
            _ => return None,
        }
        Some(true)
    }

    /// Each user with a certificate and with each issued token, and a key of each range.
    fn probes(&self) -> impl Iterator<Item = (Identity, &'static str)> {
        let certificates = USERS.map(|user| Identity::Certificate(user.into()));
        let logins = self.tokens.iter().map(|(_, login)| login.clone());
        let identities = logins.map(Identity::Session).chain(certificates);
        identities.flat_map(|identity| RANGES.map(|(key, _)| (identity.clone(), key)))
    }

    fn describe(&self) -> Description {
        let user = |(name, user): (&String, &User)| {
            let hash = self.is_enabled.then(|| user.password_hash.to_vec());
            (name.clone(), user.roles.iter().cloned().collect(), hash)
        };
        let roles = self.roles.clone().into_iter();
        let may_write = |(identity, key): (_, &str)| self.may_write(&identity, key.as_bytes());
        Description {
            status: (self.is_enabled, self.revision()),
            users: self.users.iter().map(user).collect(),
            roles: roles.filter(|(name, _)| name != ROOT).collect(),
            logins: self.tokens.iter().map(|(_, login)| login.clone()).collect(),
            decisions: self.probes().map(may_write).collect(),
        }
    }

    fn describe_member(&self, reader: &Reader) -> Description {
        let auth = reader.auth();
        let user = |name: String| {
            let hash = auth.password_hash(&name).ok().map(<[u8]>::to_vec);
            let roles = auth.roles_of(&name).unwrap();
            (name, roles, hash)
        };

        let role = |name: String| {
            let permissions = auth.permissions_of(&name).unwrap().into_iter();
            (name, permissions.map(|p| (p.key, p.perm_type)).collect())
        };
        let roles = auth.role_names().into_iter();
        let may_write = |(identity, key): (_, &'static str)| {
            let put = Request::Put(catena_client::request::put(key, ""));
            let decision = reader.authorize(&identity, Operation::Command(&put));
            decision.is_ok()
        };

        let tokens = self.tokens.iter();
        Description {
            status: (auth.is_enabled(), auth.revision()),
            users: auth.user_names().into_iter().map(user).collect(),
            roles: roles.filter(|name| name != ROOT).map(role).collect(),
            logins: tokens.filter_map(|(id, _)| auth.token(id)).collect(),
            decisions: self.probes().map(may_write).collect(),
        }
    }
}

/// What must be equal in the model and in a member.
#[derive(Debug, PartialEq)]
struct Description {
    /// Whether authentication is enabled, and the auth revision.
    status: (bool, u64),
    /// Names, roles and hashes of passwords. A member shows hashes only while authentication is on.
    users: Vec<(String, Vec<String>, Option<Vec<u8>>)>,
    roles: BTreeMap<String, BTreeMap<Bytes, i32>>,
    logins: Vec<AuthInfo>,
    /// Whether each of [`Model::probes`] may write.
    decisions: Vec<bool>,
}

/// The start of the range of permissions that contains `key`.
fn range_of(key: &[u8]) -> Option<&'static [u8]> {
    let mut starts = RANGES.iter().map(|(start, _)| start.as_bytes());
    starts.find(|start| key.starts_with(start))
}

/// The commands of an entry. Each is preceded by its length.
fn decode(batch: &[u8]) -> Vec<Command> {
    let mut rest = batch.get(BATCH_HEAD_BYTES..).unwrap_or_default();
    let mut commands = Vec::new();
    while !rest.is_empty() {
        let len = rest.get_u32_le() as usize;
        commands.push(Command::decode(&rest.copy_to_bytes(len)).expect("a valid command"));
    }
    commands
}
