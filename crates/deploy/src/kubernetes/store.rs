//! The store: its StatefulSet, network policy and service account. The Helm chart has the same design.

use serde_json::{Value, json};

use super::{
    cluster::Cluster,
    manifest::Manifest,
    options::Options,
    security, settings,
    workload::{Secret, Workload, config_mount, container, data_mount, pod_variable},
};
use crate::{
    decide::process::{Address, Member},
    model::host::{CLIENT_PORT, PEER_PORT},
};

pub(super) const STORE: &str = "catena-store";

/// It has no TLS, and also answers the probes while a member waits for its data.
const METRICS_PORT: u16 = 2381;

const COMMENT: &str = "\
The store. Its pods create a ConfigMap with its name, and note there that their cluster exists.";

pub(super) fn manifest(cluster: &Cluster<'_>) -> Manifest {
    let namespace = &cluster.options.namespace;
    let workload = workload(cluster);

    // Without a password, only the pods of this namespace may reach the store.
    let ingress = if cluster.options.secure {
        json!([
            {"ports": [{"port": CLIENT_PORT}, {"port": METRICS_PORT}]},
            {"from": [{"podSelector": {"matchLabels": workload.labels()}}]},
        ])
    } else {
        json!([{"from": [{"podSelector": {}}]}])
    };

    let mut objects = vec![json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": STORE, "namespace": namespace},
        "spec": {
            "podSelector": {"matchLabels": workload.labels()},
            "ingress": ingress,
        },
    })];
    objects.extend(account(STORE, namespace));
    objects.extend(workload.objects(cluster.options));

    Manifest {
        comment: COMMENT.to_owned(),
        objects,
    }
}

/// Tells the commands in a pod how to reach the store.
pub(super) fn connect(workload: &mut Workload, cluster: &Cluster<'_>) {
    if cluster.options.secure {
        security::add_credentials(workload);
        workload.export("CATENA_ENDPOINTS", &endpoints(cluster.options));
    }
    if let Some(namespace) = cluster.settings.text("namespace") {
        workload.export("CATENA_NAMESPACE", &namespace);
    }
}

/// The client URLs of the members, separated by commas.
pub(super) fn endpoints(options: &Options) -> String {
    let start = if options.secure {
        security::LOGIN
    } else {
        "http://"
    };
    let url = |number| {
        let host = host_name(&format!("{STORE}-{number}"), &options.namespace);
        format!("{start}{host}:{CLIENT_PORT}")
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

/// Whether the store in an earlier manifest has TLS.
pub(super) fn is_secure(manifest: &str) -> bool {
    manifest.contains("--listen-peer-urls=https:")
}

pub(super) fn host_name(pod: &str, namespace: &str) -> String {
    format!("{pod}.{STORE}.{namespace}.svc")
}

pub(super) fn workload(cluster: &Cluster<'_>) -> Workload {
    let namespace = &cluster.options.namespace;
    let mut workload = Workload {
        name: STORE,
        replicas: Some(cluster.options.members.into()),
        storage: Some("8Gi"),
        cores: 0.25,
        args: vec!["server".to_owned()],
        has_account: true,
        ports: vec![CLIENT_PORT, PEER_PORT],
        probe_port: METRICS_PORT,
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
        scheme: if cluster.options.secure {
            "https"
        } else {
            "http"
        },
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
        format!("--listen-metrics-urls=http://0.0.0.0:{METRICS_PORT}"),
    ]);

    if cluster.options.secure {
        security::protect_member(&mut workload, namespace);
    }
    connect(&mut workload, cluster);
    cluster.settings.apply_to_members(&mut workload);

    add_restore_container(&mut workload, cluster);
    workload
}

/// The init container gets the flags of the member. Only this container mounts the key for backups.
fn add_restore_container(workload: &mut Workload, cluster: &Cluster<'_>) {
    let identity = "--identity=/etc/catena/backups/identity";
    let command = ["backup", "restore-pod", identity, "--"];
    let mut mounts = vec![data_mount(), config_mount("backups")];
    mounts.extend(workload.working_dir.map(|_| config_mount("settings")));
    let bucket = Secret::BACKUPS.variable(cluster.binary.variables.bucket, "backup-bucket");

    let mut restore = container("restore", &cluster.options.image, &command, &mounts);
    restore["args"] = json!(workload.args[1..]);
    restore["env"] = json!([pod_variable(), bucket]);

    if let Some(dir) = workload.working_dir {
        restore["workingDir"] = json!(dir);
    }
    if let Some(bucket) = cluster.settings.text("backup.bucket") {
        workload.files.insert("backup-bucket".to_owned(), bucket);
        restore["env"][1]["valueFrom"]["secretKeyRef"]["name"] =
            json!(settings::secret_name(workload));
    }

    workload.init_containers.push(restore);
    workload.volumes.push(json!({
        "name": "backups",
        "secret": {"secretName": Secret::BACKUPS.name, "optional": true},
    }));
}

/// The rights of the members to keep their ConfigMap, and to read the number of replicas.
pub(super) fn account(name: &str, namespace: &str) -> [Value; 3] {
    let metadata = json!({"name": name, "namespace": namespace});
    let rule = |group: &str, resource: &str, verbs: &[&str]| {
        json!({
            "apiGroups": [group],
            "resources": [resource],
            "resourceNames": [name],
            "verbs": verbs,
        })
    };

    [
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "Role",
            "metadata": metadata,
            "rules": [
                rule("apps", "statefulsets/scale", &["get"]),
                rule("", "configmaps", &["get", "create", "patch"]),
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
