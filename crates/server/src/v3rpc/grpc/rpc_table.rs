//! All RPCs of a member, with the checks that apply before their handlers run.

use std::{collections::HashMap, sync::LazyLock};

use catena_store::Operation;

/// An RPC.
#[derive(Debug)]
pub(crate) struct Rpc {
    /// The service that it belongs to.
    pub(crate) service: Service,
    /// Its name within the service.
    pub(crate) method: &'static str,
    /// Whether requests and responses are streams.
    pub(crate) kind: Kind,
    /// Whether a learner handles it.
    pub(crate) learner: LearnerPolicy,
    /// Whether it needs a write permit.
    pub(crate) write_limit: WriteLimit,
    /// Who may call it while authentication is enabled. By default, only administrators may.
    pub(crate) access: Access,
}

/// How an RPC is authorised.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Access {
    /// Not at all: even an invalid token is ignored.
    Open,
    /// The caller needs the permission for this operation before the handler runs.
    Needs(Operation<'static>),
    /// The permissions depend on the request, so the handler authorises it.
    ByRequest,
}

impl Rpc {
    const fn access(self, access: Access) -> Self {
        Self { access, ..self }
    }
}

/// The gRPC services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the names are those of the protocol")]
pub(crate) enum Service {
    Kv,
    Watch,
    Lease,
    Cluster,
    Maintenance,
    Auth,
    Lock,
    Election,
    Health,
    Audit,
}

/// The type of an RPC, as labelled in metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One request, one response.
    Unary,
    /// One request, a stream of responses.
    ServerStream,
    /// Streams in both directions.
    BidiStream,
}

/// Whether a learner handles an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LearnerPolicy {
    /// Like any other member.
    Serves,
    /// Only serializable requests, which its handler checks.
    Serializable,
    /// Never.
    Rejects,
}

/// Whether an RPC counts towards the limit of concurrent writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteLimit {
    /// It waits for a write permit before its request is read, and is rejected if none becomes
    /// free.
    Limited,
    /// It needs no permit. It does not write, it writes little (such as a new member or a lock), or
    /// it must not wait, because it reduces the load: it revokes a lease or frees space.
    Unlimited,
}

impl Service {
    /// The full service name, as in request paths.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kv => "etcdserverpb.KV",
            Self::Watch => "etcdserverpb.Watch",
            Self::Lease => "etcdserverpb.Lease",
            Self::Cluster => "etcdserverpb.Cluster",
            Self::Maintenance => "etcdserverpb.Maintenance",
            Self::Auth => "etcdserverpb.Auth",
            Self::Lock => "v3lockpb.Lock",
            Self::Election => "v3electionpb.Election",
            Self::Health => "grpc.health.v1.Health",
            Self::Audit => "catena.audit.v1.Audit",
        }
    }

    /// Whether its metrics exist before the first call, as in etcd.
    pub(crate) fn has_initial_series(self) -> bool {
        !matches!(self, Self::Lock | Self::Election | Self::Audit)
    }
}

impl Kind {
    /// The label `grpc_type` of the metrics `grpc_server_*`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Unary => "unary",
            Self::ServerStream => "server_stream",
            Self::BidiStream => "bidi_stream",
        }
    }
}

const fn rpc(service: Service, method: &'static str, kind: Kind, learner: LearnerPolicy) -> Rpc {
    Rpc {
        service,
        method,
        kind,
        learner,
        write_limit: WriteLimit::Unlimited,
        access: Access::Needs(Operation::Administer),
    }
}

const fn write(service: Service, method: &'static str) -> Rpc {
    Rpc {
        write_limit: WriteLimit::Limited,
        ..unary(service, method)
    }
}

const fn unary(service: Service, method: &'static str) -> Rpc {
    rpc(service, method, Kind::Unary, LearnerPolicy::Rejects)
}

const fn stream(service: Service, method: &'static str, kind: Kind) -> Rpc {
    rpc(service, method, kind, LearnerPolicy::Rejects)
}

const ANY_USER: Access = Access::Needs(Operation::Inspect);

use Access::{ByRequest, Open};
use Service::{Audit, Auth, Cluster, Election, Health, Kv, Lease, Lock, Maintenance, Watch};

/// All RPCs.
pub(crate) static RPCS: [Rpc; 54] = [
    rpc(Kv, "Range", Kind::Unary, LearnerPolicy::Serializable).access(ByRequest),
    stream(Kv, "RangeStream", Kind::ServerStream).access(ByRequest),
    write(Kv, "Put").access(ByRequest),
    write(Kv, "DeleteRange").access(ByRequest),
    write(Kv, "Txn").access(ByRequest),
    unary(Kv, "Compact"),
    stream(Watch, "Watch", Kind::BidiStream).access(ByRequest),
    write(Lease, "LeaseGrant").access(ByRequest),
    unary(Lease, "LeaseRevoke").access(ByRequest),
    stream(Lease, "LeaseKeepAlive", Kind::BidiStream).access(ByRequest),
    unary(Lease, "LeaseTimeToLive").access(ByRequest),
    unary(Lease, "LeaseLeases").access(ByRequest),
    unary(Cluster, "MemberAdd"),
    unary(Cluster, "MemberRemove"),
    unary(Cluster, "MemberUpdate"),
    unary(Cluster, "MemberList").access(ANY_USER),
    unary(Cluster, "MemberPromote"),
    // Changing an alarm is a command, which the store permits to administrators only.
    unary(Maintenance, "Alarm").access(ANY_USER),
    rpc(Maintenance, "Status", Kind::Unary, LearnerPolicy::Serves).access(ANY_USER),
    unary(Maintenance, "Defragment"),
    unary(Maintenance, "Hash"),
    unary(Maintenance, "HashKV"),
    rpc(
        Maintenance,
        "Snapshot",
        Kind::ServerStream,
        LearnerPolicy::Serves,
    ),
    unary(Maintenance, "MoveLeader"),
    unary(Maintenance, "Downgrade"),
    unary(Auth, "AuthEnable"),
    unary(Auth, "AuthDisable"),
    unary(Auth, "AuthStatus").access(ByRequest),
    unary(Auth, "Authenticate").access(Open),
    unary(Auth, "UserAdd"),
    unary(Auth, "UserGet").access(ByRequest),
    unary(Auth, "UserList"),
    unary(Auth, "UserDelete"),
    unary(Auth, "UserChangePassword"),
    unary(Auth, "UserGrantRole"),
    unary(Auth, "UserRevokeRole"),
    unary(Auth, "RoleAdd"),
    unary(Auth, "RoleGet").access(ByRequest),
    unary(Auth, "RoleList"),
    unary(Auth, "RoleDelete"),
    unary(Auth, "RoleGrantPermission"),
    unary(Auth, "RoleRevokePermission"),
    unary(Lock, "Lock").access(ByRequest),
    unary(Lock, "Unlock").access(ByRequest),
    unary(Election, "Campaign").access(ByRequest),
    unary(Election, "Proclaim").access(ByRequest),
    unary(Election, "Leader").access(ByRequest),
    stream(Election, "Observe", Kind::ServerStream).access(ByRequest),
    unary(Election, "Resign").access(ByRequest),
    unary(Health, "Check").access(Open),
    stream(Health, "Watch", Kind::ServerStream).access(Open),
    unary(Audit, "Search").access(ByRequest),
    unary(Audit, "Report").access(ANY_USER),
    rpc(Audit, "Clients", Kind::Unary, LearnerPolicy::Serves),
];

/// The index in [`RPCS`] of the RPC with this path, such as `/etcdserverpb.KV/Range`.
pub(crate) fn find_index(path: &str) -> Option<usize> {
    static INDEXES: LazyLock<HashMap<String, usize>> = LazyLock::new(|| {
        let path = |rpc: &Rpc| format!("/{}/{}", rpc.service.name(), rpc.method);
        RPCS.iter().map(path).zip(0..).collect()
    });
    INDEXES.get(path).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table contains exactly the RPCs that `proto/` declares.
    #[test]
    fn table_matches_the_proto_files() {
        let mut declared = Vec::new();
        for text in [
            include_str!("../../../../../proto/etcd/rpc.proto"),
            include_str!("../../../../../proto/etcd/lock.proto"),
            include_str!("../../../../../proto/etcd/election.proto"),
            include_str!("../../../../../proto/etcd/health.proto"),
            include_str!("../../../../../proto/audit/audit.proto"),
        ] {
            declared.extend(declarations(text));
        }

        let mut listed: Vec<_> = RPCS
            .iter()
            .map(|rpc| {
                let path = format!("/{}/{}", rpc.service.name(), rpc.method);
                (path, rpc.kind.label())
            })
            .collect();

        declared.sort();
        listed.sort();
        assert_eq!(listed, declared);

        for (index, rpc) in RPCS.iter().enumerate() {
            let path = format!("/{}/{}", rpc.service.name(), rpc.method);
            assert_eq!(find_index(&path), Some(index));
        }
        assert_eq!(find_index("/etcdserverpb.KV/Nothing"), None);
    }

    fn declarations(text: &str) -> Vec<(String, &'static str)> {
        let (mut package, mut service, mut found) = ("", "", Vec::new());
        for line in text.lines().map(str::trim) {
            let words: Vec<&str> = line
                .split([' ', '(', ';'])
                .filter(|w| !w.is_empty())
                .collect();
            match words.as_slice() {
                ["package", name, ..] => package = name,
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => {
                    let kind = match line.matches("stream ").count() {
                        0 => Kind::Unary,
                        1 => Kind::ServerStream,
                        _ => Kind::BidiStream,
                    };
                    found.push((format!("/{package}.{service}/{name}"), kind.label()));
                }
                _ => {}
            }
        }
        found
    }
}
