//! The one function that permits or refuses an operation.

use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{self as pb, request_op::Request as Op};
use imbl::OrdSet;

use super::{AuthChange, AuthError, AuthState, Identity, key_ranges::KeyRanges, state::User};
use crate::{
    Request,
    lease::Leases,
    mvcc::{Interval, Key},
    watch,
};

/// What a sender wants to do. The comments name the rights that it needs.
#[derive(Clone, Copy, Debug)]
pub enum Operation<'a> {
    /// No right, and no identity. Only a token that has ended is refused.
    Public,
    /// Any identity.
    Inspect,
    /// The role `root`.
    Administer,
    /// The rights that the command needs.
    Command(&'a Request),
    /// Read the range.
    Range(&'a pb::RangeRequest),
    /// Read the watched range.
    Watch(&'a pb::WatchCreateRequest),
    /// Read the compared keys, and the rights of all operations in both branches, at any depth.
    Txn(&'a pb::TxnRequest),
    /// Write all keys of the lease.
    RenewLease(i64),
    /// Read these keys of a lease.
    ListLeaseKeys(&'a [Bytes]),
    /// Read the keys of all leases.
    ListLeases,
    /// Be this user, or have the role `root`.
    GetUser(&'a str),
    /// Hold this role, or the role `root`.
    GetRole(&'a str),
}

type Result<T = ()> = std::result::Result<T, AuthError>;

/// Checks whether `identity` may do `operation`.
#[inline]
pub(crate) fn authorize(
    auth: &AuthState,
    leases: &Leases,
    identity: &Identity,
    operation: Operation<'_>,
) -> Result {
    if !auth.is_enabled || matches!(identity, Identity::Member) {
        return Ok(());
    }
    Sender::new(auth, leases, identity)?.check(operation)
}

/// The sender of an operation, and the state that the operation is checked against.
struct Sender<'a> {
    leases: &'a Leases,
    /// `None` if the sender is anonymous.
    name: Option<&'a str>,
    /// `None` if there is no user with this name.
    user: Option<&'a User>,
    /// Whether users or roles have changed since the token was signed.
    is_outdated: bool,
}

impl<'a> Sender<'a> {
    /// Fails if the token of the identity has ended.
    fn new(auth: &'a AuthState, leases: &'a Leases, identity: &'a Identity) -> Result<Self> {
        let name = identity.user().filter(|name| !name.is_empty());
        let user = name.and_then(|name| auth.user(name).ok());
        let valid_from = user.map(|user| user.record.tokens_valid_from);
        let is_outdated = match identity {
            Identity::Session(login)
                if valid_from.is_none_or(|from| login.auth_revision < from) =>
            {
                return Err(AuthError::InvalidToken);
            }
            // etcd lets such a token administer the cluster until it expires.
            Identity::Signed(login)
                if valid_from.is_some_and(|from| login.auth_revision < from) =>
            {
                return Err(AuthError::OldRevision);
            }
            Identity::Signed(login) => login.auth_revision < auth.revision,
            _ => false,
        };

        Ok(Self {
            leases,
            name,
            user,
            is_outdated,
        })
    }

    fn check(&self, operation: Operation<'_>) -> Result {
        match operation {
            Operation::Public => Ok(()),
            Operation::Inspect => self.is_identified(),
            Operation::Administer => self.is_administrator(),
            Operation::Command(request) => self.check_command(request),
            Operation::Range(range) => self.may_read(&Interval::new(&range.key, &range.range_end)),
            Operation::Watch(create) => self.may_read(&watch::interval_of(create)),
            Operation::Txn(txn) => self.check_txn(txn),
            Operation::RenewLease(id) => self.may_use_lease(id),
            Operation::ListLeaseKeys(keys) => self.check_lease_keys(!keys.is_empty(), &|user| {
                keys.iter().all(|key| user.readable.contains(key))
            }),
            Operation::ListLeases => {
                self.is_identified()?;
                let mut leases = self.leases.key_sets();
                leases.try_for_each(|keys| self.check_attached(keys, |user| &user.readable))
            }
            Operation::GetUser(name) if self.name == Some(name) => Ok(()),
            Operation::GetRole(role) if self.user.is_some_and(|u| u.record.has_role(role)) => {
                Ok(())
            }
            Operation::GetUser(_) | Operation::GetRole(_) => self.is_administrator(),
        }
    }

    fn check_command(&self, request: &Request) -> Result {
        match request {
            Request::Put(put) => self.check_put(put),
            Request::DeleteRange(delete) => self.check_delete(delete),
            Request::Txn(txn) => self.check_txn(txn),
            Request::LeaseGrant(_) => self.is_identified(),
            Request::LeaseRevoke(revoke) => self.may_use_lease(revoke.id),
            // Only members create these. A member has checked the password of a login, and that
            // the client who changes the membership is an administrator.
            Request::Auth(AuthChange::IssueToken { .. })
            | Request::LeaseCheckpoint(_)
            | Request::Member(_)
            | Request::ClusterVersion(_) => Ok(()),
            Request::Compact(_) | Request::Alarm(_) | Request::Auth(_) => self.is_administrator(),
        }
    }

    fn check_put(&self, put: &pb::PutRequest) -> Result {
        self.check_keys(&|user| {
            user.writable.contains(&put.key) && (!put.prev_kv || user.readable.contains(&put.key))
        })?;
        // Otherwise the key would keep the owner of the lease from renewing and revoking it.
        match put.lease {
            0 => Ok(()),
            id => self.may_use_lease(id),
        }
    }

    fn check_delete(&self, delete: &pb::DeleteRangeRequest) -> Result {
        let keys = Interval::new(&delete.key, &delete.range_end);
        self.check_keys(&|user| {
            user.writable.covers(&keys) && (!delete.prev_kv || user.readable.covers(&keys))
        })
    }

    fn check_txn(&self, txn: &pb::TxnRequest) -> Result {
        // etcd permits an empty transaction to anybody, which reveals the revision.
        self.is_identified()?;
        for compare in &txn.compare {
            self.may_read(&Interval::new(&compare.key, &compare.range_end))?;
        }
        let mut operations = txn.success.iter().chain(&txn.failure);
        operations.try_for_each(|operation| match &operation.request {
            Some(Op::RequestRange(range)) => self.check(Operation::Range(range)),
            Some(Op::RequestPut(put)) => self.check_put(put),
            Some(Op::RequestDeleteRange(delete)) => self.check_delete(delete),
            Some(Op::RequestTxn(nested)) => self.check_txn(nested),
            None => Ok(()),
        })
    }

    fn may_read(&self, keys: &Interval) -> Result {
        self.check_keys(&|user| user.readable.covers(keys))
    }

    fn may_use_lease(&self, id: i64) -> Result {
        match self.leases.key_set(id) {
            Some(keys) => self.check_attached(keys, |user| &user.writable),
            None => self.is_identified(),
        }
    }

    fn check_attached(&self, keys: &OrdSet<Key>, rights: fn(&User) -> &KeyRanges) -> Result {
        self.check_lease_keys(!keys.is_empty(), &|user| rights(user).contains_all(keys))
    }

    /// As in etcd, a lease without keys is open to every identity, and the age of an
    /// administrator's token does not matter.
    fn check_lease_keys(&self, has_keys: bool, is_granted: &dyn Fn(&User) -> bool) -> Result {
        match has_keys && self.is_administrator().is_err() {
            true => self.check_keys(is_granted),
            false => self.is_identified(),
        }
    }

    fn check_keys(&self, is_granted: &dyn Fn(&User) -> bool) -> Result {
        self.is_identified()?;
        match self.user {
            _ if self.is_outdated => Err(AuthError::OldRevision),
            Some(user) if user.is_root || is_granted(user) => Ok(()),
            _ => Err(AuthError::PermissionDenied),
        }
    }

    fn is_administrator(&self) -> Result {
        self.is_identified()?;
        match self.user {
            Some(user) if user.is_root => Ok(()),
            Some(_) => Err(AuthError::PermissionDenied),
            None => Err(AuthError::UserNotFound),
        }
    }

    fn is_identified(&self) -> Result {
        self.name.map(drop).ok_or(AuthError::UserEmpty)
    }
}
