//! The store: its StatefulSet, network policy and service account. The Helm chart has the same design.

use serde_json::{Value, json};

use super::{
    cluster::Cluster,
    manifest::Manifest,
    options::Options,
    workload::{Secret, Workload, config_mount, container, data_mount, pod_variable},
};
use crate::{
    decide::process::{Address, Member},
    model::host::{CLIENT_PORT, PEER_PORT},
};

const STORE: &str = "catena-store";

const COMMENT: &str = "\
The store has no passwords, so only pods of this namespace may reach it.
The members note in the annotations of the ConfigMap that their cluster exists, and find requests
for a restore there. The ConfigMap lasts as long as the volumes.";

pub(super) fn manifest(cluster: &Cluster<'_>) -> Manifest {
    let namespace = &cluster.options.namespace;
    let workload = workload(cluster);

    let mut objects = vec![json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": STORE, "namespace": namespace},
        "spec": {
            "podSelector": {"matchLabels": workload.labels()},
            "ingress": [{"from": [{"podSelector": {}}]}],
        },
    })];
    objects.extend(account(STORE, namespace));
    objects.extend(workload.objects(cluster.options));

    Manifest {
        comment: COMMENT.to_owned(),
        objects,
    }
}

/// The client URLs of the members, separated by commas.
pub(super) fn endpoints(options: &Options) -> String {
    let url = |number| {
        let host = host_name(&format!("{STORE}-{number}"), &options.namespace);
        format!("http://{host}:{CLIENT_PORT}")
    };
    let urls: Vec<String> = (0..options.members).map(url).collect();
    urls.join(",")
}

/// Whether the store in an earlier manifest can have this number of members. Releases without
/// `--stateful-set` have a fixed number.
pub(super) fn allows_members(manifest: &str, members: u8) -> bool {
    let replicas = format!("  replicas: {members}");
    manifest.contains("--stateful-set=") || manifest.lines().any(|line| line == replicas)
}

fn host_name(pod: &str, namespace: &str) -> String {
    format!("{pod}.{STORE}.{namespace}.svc")
}

fn workload(cluster: &Cluster<'_>) -> Workload {
    let namespace = &cluster.options.namespace;
    let mut workload = Workload {
        name: STORE,
        replicas: Some(cluster.options.members.into()),
        storage: Some("8Gi"),
        cores: 0.25,
        args: vec!["server".to_owned()],
        has_account: true,
        ports: &[CLIENT_PORT, PEER_PORT],
        liveness_path: "/livez",
        ..Workload::default()
    };

    let address = |port| Address {
        listen: format!("0.0.0.0:{port}"),
        advertise: format!("{}:{port}", host_name("$(POD)", namespace)),
    };
    let member = Member {
        name: "$(POD)",
        data_dir: Some("/data/store"),
        audit_log_dir: "/data/audit",
        scheme: "http",
        client: address(CLIENT_PORT),
        peer: address(PEER_PORT),
    };
    workload.set_all(member.settings());
    workload.args.extend([
        "--auto-heal".to_owned(),
        format!("--stateful-set={STORE}"),
        format!("--initial-cluster-token={STORE}.{namespace}"),
        "--auto-compaction-retention=1h".to_owned(),
        "--auto-defrag".to_owned(),
    ]);

    add_restore_container(&mut workload, cluster);
    workload
}

/// The init container gets the flags of the member. Only this container mounts the key for backups.
fn add_restore_container(workload: &mut Workload, cluster: &Cluster<'_>) {
    let identity = "--identity=/etc/catena/backups/identity";
    let command = ["backup", "restore-pod", identity, "--"];
    let mounts = [data_mount(), config_mount("backups")];
    let bucket = Secret::BACKUPS.variable(cluster.binary.variables.bucket, "backup-bucket");

    let mut restore = container("restore", &cluster.options.image, &command, &mounts);
    restore["args"] = json!(workload.args[1..]);
    restore["env"] = json!([pod_variable(), bucket]);

    workload.init_containers.push(restore);
    workload.volumes.push(json!({
        "name": "backups",
        "secret": {"secretName": Secret::BACKUPS.name, "optional": true},
    }));
}

/// The ConfigMap of the members, and their rights to change it and to read the number of replicas.
pub(super) fn account(name: &str, namespace: &str) -> [Value; 4] {
    let metadata = json!({"name": name, "namespace": namespace});
    let rule = |group: &str, resource: &str, verbs: &[&str]| {
        json!({
            "apiGroups": [group],
            "resources": [resource],
            "resourceNames": [name],
            "verbs": verbs,
        })
    };

    let mut config_map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
    config_map["metadata"]["annotations"] = json!({"helm.sh/resource-policy": "keep"});

    [
        config_map,
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "Role",
            "metadata": metadata,
            "rules": [
                rule("apps", "statefulsets/scale", &["get"]),
                rule("", "configmaps", &["get", "patch"]),
            ],
        }),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "RoleBinding",
            "metadata": metadata,
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": namespace}],
        }),
    ]
}
