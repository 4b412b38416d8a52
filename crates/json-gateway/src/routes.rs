//! The paths of the gateway, and the descriptors of their RPCs.

use std::{collections::HashMap, sync::LazyLock};

use prost_reflect::{DescriptorPool, MethodDescriptor};

/// The descriptors of `proto/etcd`, written by `tests/structure/generated.rs`.
const DESCRIPTORS: &[u8] = include_bytes!("etcd.bin");

/// The path below `/v3/`, and the method. As in etcd, `RangeStream` has no path.
const ROUTES: [(&str, &str); 51] = [
    ("kv/range", "Range"),
    ("kv/put", "Put"),
    ("kv/deleterange", "DeleteRange"),
    ("kv/txn", "Txn"),
    ("kv/compaction", "Compact"),
    ("watch", "Watch"),
    ("lease/grant", "LeaseGrant"),
    ("lease/revoke", "LeaseRevoke"),
    ("lease/keepalive", "LeaseKeepAlive"),
    ("lease/timetolive", "LeaseTimeToLive"),
    ("lease/leases", "LeaseLeases"),
    ("kv/lease/revoke", "LeaseRevoke"),
    ("kv/lease/timetolive", "LeaseTimeToLive"),
    ("kv/lease/leases", "LeaseLeases"),
    ("cluster/member/add", "MemberAdd"),
    ("cluster/member/remove", "MemberRemove"),
    ("cluster/member/update", "MemberUpdate"),
    ("cluster/member/list", "MemberList"),
    ("cluster/member/promote", "MemberPromote"),
    ("maintenance/alarm", "Alarm"),
    ("maintenance/status", "Status"),
    ("maintenance/defragment", "Defragment"),
    ("maintenance/hash", "Hash"),
    ("maintenance/hashkv", "HashKV"),
    ("maintenance/snapshot", "Snapshot"),
    ("maintenance/transfer-leadership", "MoveLeader"),
    ("maintenance/downgrade", "Downgrade"),
    ("auth/enable", "AuthEnable"),
    ("auth/disable", "AuthDisable"),
    ("auth/status", "AuthStatus"),
    ("auth/authenticate", "Authenticate"),
    ("auth/user/add", "UserAdd"),
    ("auth/user/get", "UserGet"),
    ("auth/user/list", "UserList"),
    ("auth/user/delete", "UserDelete"),
    ("auth/user/changepw", "UserChangePassword"),
    ("auth/user/grant", "UserGrantRole"),
    ("auth/user/revoke", "UserRevokeRole"),
    ("auth/role/add", "RoleAdd"),
    ("auth/role/get", "RoleGet"),
    ("auth/role/list", "RoleList"),
    ("auth/role/delete", "RoleDelete"),
    ("auth/role/grant", "RoleGrantPermission"),
    ("auth/role/revoke", "RoleRevokePermission"),
    ("lock/lock", "Lock"),
    ("lock/unlock", "Unlock"),
    ("election/campaign", "Campaign"),
    ("election/proclaim", "Proclaim"),
    ("election/leader", "Leader"),
    ("election/observe", "Observe"),
    ("election/resign", "Resign"),
];

/// The RPC of each path. The descriptors are decoded at the first request, not at the start.
static METHODS: LazyLock<HashMap<&str, MethodDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("the descriptors are valid");
    let mut methods = HashMap::new();
    // The health service also has a method `Watch`.
    for service in pool.services().filter(|service| service.name() != "Health") {
        for method in service.methods() {
            let paths = ROUTES.iter().filter(|(_, name)| *name == method.name());
            methods.extend(paths.map(|(path, _)| (*path, method.clone())));
        }
    }
    methods
});

/// The RPC of a path. `/v3beta/` is an old name of `/v3/`.
pub(crate) fn find(path: &str) -> Option<&'static MethodDescriptor> {
    let rest = path.strip_prefix("/v3/");
    METHODS.get(rest.or_else(|| path.strip_prefix("/v3beta/"))?)
}

#[cfg(test)]
mod tests {
    use prost_reflect::Kind;

    use super::*;

    #[test]
    fn every_rpc_except_range_stream_and_health_has_a_path() {
        assert_eq!(METHODS.len(), ROUTES.len());
        let mut without_path = Vec::new();
        for service in METHODS["watch"].parent_pool().services() {
            let methods = service.methods();
            let missing = methods.filter(|method| !METHODS.values().any(|had| had == method));
            without_path.extend(missing.map(|method| method.full_name().to_owned()));
        }
        without_path.sort();
        let expected = [
            "etcdserverpb.KV.RangeStream",
            "grpc.health.v1.Health.Check",
            "grpc.health.v1.Health.Watch",
        ];
        assert_eq!(without_path, expected);
    }

    /// A new type of field in `proto/etcd` must be added to `json_writer`.
    #[test]
    fn responses_have_only_fields_that_can_be_written() {
        let mut open: Vec<_> = METHODS.values().map(MethodDescriptor::output).collect();
        let mut seen = Vec::new();
        while let Some(message) = open.pop() {
            if seen.contains(&message) {
                continue;
            }

            for field in message.fields() {
                let is_supported = match field.kind() {
                    Kind::Message(nested) => {
                        open.push(nested);
                        !field.is_map()
                    }
                    Kind::String | Kind::Bytes => !field.supports_presence(),
                    Kind::Int64 | Kind::Uint64 | Kind::Uint32 | Kind::Bool | Kind::Enum(_) => {
                        !field.is_list() && !field.supports_presence()
                    }
                    _ => false,
                };
                assert!(is_supported, "{}", field.full_name());
            }
            seen.push(message);
        }
    }
}
