//! The table of etcd's flags: every flag of etcd 3.7, and every flag name of earlier versions.
//!
//! Each flag has a `Support`: it works as in etcd, it is accepted without effect, or it is
//! rejected. A flag is rejected if ignoring it would make the member less safe or unreachable, lose
//! data, or start something other than what the user requested. Old names still work, with a
//! warning, so that existing start scripts run unchanged. A test compares the table with a list of
//! etcd's own flags.

use std::sync::LazyLock;

use super::syntax::ValueKind::{self, *};

/// A flag of etcd.
#[derive(Debug)]
pub struct Flag {
    /// The name, without dashes in front.
    pub name: &'static str,
    /// The syntax of the value.
    pub kind: ValueKind,
    /// The value if the flag is not set.
    pub default: &'static str,
    pub(crate) support: Support,
    /// Description in the help text; empty for old names.
    pub about: &'static str,
}

impl Flag {
    /// Whether the help text lists the flag.
    pub fn is_current(&self) -> bool {
        !self.about.is_empty()
    }
}

/// How Catena handles a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    /// Works as in etcd.
    Full,
    /// Has no effect. It is accepted with a warning that contains this reason.
    NoEffect(&'static str),
    /// Not supported. The member does not start unless the flag has its default value; the text is
    /// the reason.
    Unsupported(&'static str),
    /// An old name of this flag.
    Renamed(&'static str),
    /// A boolean flag that was replaced by this feature gate.
    FeatureGate(&'static str),
    /// Has no meaning any more; ignored with a warning.
    Removed,
}

use Support::*;

/// Flags under one heading, in the order of etcd's help.
#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) title: &'static str,
    pub(crate) flags: &'static [Flag],
}

const fn flag(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    support: Support,
    about: &'static str,
) -> Flag {
    Flag {
        name,
        kind,
        default,
        support,
        about,
    }
}

/// An old flag name, which the help text does not list.
const fn old_flag(name: &'static str, kind: ValueKind, support: Support) -> Flag {
    flag(name, kind, "", support, "")
}

/// An old boolean flag, with the default `false`.
const fn old_bool_flag(name: &'static str, support: Support) -> Flag {
    flag(name, Bool, "false", support, "")
}

const NO_DISCOVERY: Support =
    Unsupported("there is no discovery service; use --initial-cluster or --discovery-srv");
const NO_OWN_CLIENT: Support = NoEffect("a member does not connect to its own client port");
const NO_TRACING: Support = NoEffect("exporting traces is not implemented yet");
const BBOLT_NO_EFFECT: Support = NoEffect("the storage engine is not bbolt");

/// The current flags.
#[rustfmt::skip]
pub(crate) static TOPICS: &[Topic] = &[
    Topic { title: "Member", flags: &[
        flag("name", Text, "default", Full, "Human-readable name of this member."),
        flag("data-dir", Text, "", Full, "Path of the data directory; if empty, ${name}.etcd."),
        flag("wal-dir", Text, "", Full, "Separate directory for the write-ahead log."),
        flag("storage-engine", OneOf(&["redb", "sled"]), "redb", Full, "Storage engine for the applied state: redb or sled."),
        flag("snapshot-count", Uint, "10000", Full, "Number of committed proposals after which the write-ahead log is purged; 0 means 10000."),
        flag("snapshot-catchup-entries", Uint, "5000", Full, "Number of proposals to keep for slow followers when the write-ahead log is purged; 0 means 5000."),
        flag("heartbeat-interval", Uint, "100", Full, "Time between heartbeats, in milliseconds."),
        flag("election-timeout", Uint, "1000", Full, "Time without a leader before an election starts, in milliseconds."),
        flag("initial-election-tick-advance", Bool, "true", NoEffect("the first election does not use ticks"), "Advance the election ticks at start, for a faster first election."),
        flag("listen-peer-urls", Urls, "http://localhost:2380", Full, "URLs to listen on for other members."),
        flag("listen-client-urls", Urls, "http://localhost:2379", Full, "URLs to listen on for clients."),
        flag("listen-client-http-urls", UrlsOrNone, "", Full, "URLs to listen on for HTTP only; --listen-client-urls then serves gRPC only."),
        flag("max-snapshots", Uint, "5", NoEffect("members keep no snapshot files"), "Maximum number of snapshot files to keep."),
        flag("max-wals", Uint, "5", NoEffect("a file is deleted when all its entries are purged"), "Maximum number of files of the write-ahead log to keep."),
        flag("memory-mlock", Bool, "false", NoEffect("the storage engine does not lock its memory"), "Lock the database in memory."),
        flag("quota-backend-bytes", Size, "0", Full, "Database size that raises the NOSPACE alarm; 0 means 2 GiB, a negative value disables the quota."),
        flag("backend-bbolt-freelist-type", OneOf(&["map", "array"]), "map", BBOLT_NO_EFFECT, "Type of bbolt's freelist."),
        flag("backend-batch-interval", Duration, "0s", BBOLT_NO_EFFECT, "Maximum time before the backend commits a transaction."),
        flag("backend-batch-limit", Int, "0", BBOLT_NO_EFFECT, "Maximum number of operations before the backend commits a transaction."),
        flag("auto-defrag", Bool, "false", Full, "Defragment whenever that frees much space, one member at a time, and clear this member's NOSPACE alarm when there is room again."),
        flag("bootstrap-defrag-threshold-megabytes", Uint, "0", Full, "Defragment at start if that frees at least this many megabytes; 0 disables it."),
        flag("max-txn-ops", Uint, "128", Full, "Maximum number of operations in a transaction."),
        flag("max-request-bytes", UnsignedSize, "1572864", Full, "Maximum size of a request, in bytes."),
        flag("max-concurrent-streams", Uint32, "4294967295", Full, "Maximum number of concurrent streams per client connection."),
        flag("grpc-keepalive-min-time", Duration, "5s", NoEffect("clients may ping at any rate"), "Minimum time between pings of a client."),
        flag("grpc-keepalive-interval", Duration, "2h", Full, "Idle time after which the server pings a client connection."),
        flag("grpc-keepalive-timeout", Duration, "20s", Full, "Time to wait for the response to a ping before the connection is closed."),
        flag("socket-reuse-port", Bool, "false", Full, "Set SO_REUSEPORT, so that other processes can listen on the same ports."),
        flag("socket-reuse-address", Bool, "false", NoEffect("listeners always set SO_REUSEADDR"), "Set SO_REUSEADDR."),
        flag("enable-grpc-gateway", Bool, "true", Full, "Serve the API as JSON under /v3/."),
        flag("raft-read-timeout", Duration, "5s", NoEffect("each call to a peer has its own deadline"), "Read timeout of peer connections."),
        flag("raft-write-timeout", Duration, "5s", NoEffect("each call to a peer has its own deadline"), "Write timeout of peer connections."),
        flag("feature-gates", Gates, "", Full, "Feature gates of etcd to enable or disable, as Name=true|false,Name=true|false."),
    ]},
    Topic { title: "Clustering", flags: &[
        flag("initial-advertise-peer-urls", Urls, "http://localhost:2380", Full, "URLs of this member that other members connect to."),
        flag("initial-cluster", Text, "default=http://localhost:2380", Full, "All members of a new cluster, as name=url,name=url."),
        flag("initial-cluster-state", OneOf(&["new", "existing"]), "new", Full, "new to create a cluster, existing to join a running one; ignored if the member has data."),
        flag("initial-cluster-token", Text, "etcd-cluster", Full, "Token of a new cluster; it separates clusters that are created with the same URLs."),
        flag("advertise-client-urls", Urls, "http://localhost:2379", Full, "URLs of this member that clients connect to."),
        flag("discovery-token", Text, "", NO_DISCOVERY, "Token of the new cluster at the discovery service."),
        flag("discovery-endpoints", Text, "", NO_DISCOVERY, "Endpoints of the discovery service."),
        flag("discovery-dial-timeout", Duration, "2s", NO_DISCOVERY, "Dial timeout of the discovery client."),
        flag("discovery-request-timeout", Duration, "5s", NO_DISCOVERY, "Request timeout of the discovery client."),
        flag("discovery-keepalive-time", Duration, "2s", NO_DISCOVERY, "Keepalive interval of the discovery client."),
        flag("discovery-keepalive-timeout", Duration, "6s", NO_DISCOVERY, "Keepalive timeout of the discovery client."),
        flag("discovery-insecure-transport", Bool, "true", NO_DISCOVERY, "Connect to the discovery service without TLS."),
        flag("discovery-insecure-skip-tls-verify", Bool, "false", NO_DISCOVERY, "Do not verify the certificate of the discovery service."),
        flag("discovery-cert", Text, "", NO_DISCOVERY, "Client certificate for the discovery service."),
        flag("discovery-key", Text, "", NO_DISCOVERY, "Client key for the discovery service."),
        flag("discovery-cacert", Text, "", NO_DISCOVERY, "CA certificate of the discovery service."),
        flag("discovery-user", Text, "", NO_DISCOVERY, "User name for the discovery service."),
        flag("discovery-password", Text, "", NO_DISCOVERY, "Password for the discovery service."),
        flag("discovery-fallback", OneOf(&["exit", "proxy"]), "exit", Unsupported("there is no proxy mode"), "What to do if discovery fails."),
        flag("discovery-srv", Text, "", Full, "DNS domain with SRV records of the members, in place of --initial-cluster."),
        flag("discovery-srv-name", Text, "", Full, "Suffix of the name of the SRV records."),
        flag("strict-reconfig-check", Bool, "true", Full, "Reject member changes that would lose the quorum."),
        flag("auto-heal", Bool, "false", Full, "If the data is lost or damaged, get it from the other members; found a cluster only if none of its first members has data."),
        flag("auto-heal-marker", Text, "", Full, "File that records that the cluster exists, best on another disk than the data; by default the data directory with the suffix .founded."),
        flag("stateful-set", Text, "", Full, "With --auto-heal in Kubernetes: the StatefulSet whose replicas are the members, in place of --initial-cluster."),
        flag("pre-vote", Bool, "true", Full, "Ask the other members before an election, so that a member that was disconnected does not disturb the leader."),
        flag("auto-compaction-retention", Text, "0", Full, "History to keep: a duration (hours if it has no unit) or a number of revisions; 0 disables compaction."),
        flag("auto-compaction-mode", Text, "periodic", Full, "Unit of --auto-compaction-retention: periodic for time, revision for revisions."),
        flag("max-learners", Int, "1", Full, "Maximum number of learners in the cluster."),
    ]},
    Topic { title: "Security", flags: &[
        flag("cert-file", Text, "", Full, "Server certificate for client connections."),
        flag("key-file", Text, "", Full, "Server key for client connections."),
        flag("client-cert-auth", Bool, "false", Full, "Require client certificates."),
        flag("client-cert-file", Text, "", NO_OWN_CLIENT, "Client certificate of this member, for its own requests."),
        flag("client-key-file", Text, "", NO_OWN_CLIENT, "Client key of this member, for its own requests."),
        flag("client-crl-file", Text, "", Full, "File with revoked client certificates."),
        flag("client-cert-allowed-hostname", Text, "", Full, "Host names allowed in client certificates."),
        flag("trusted-ca-file", Text, "", Full, "CA that verifies client certificates."),
        flag("auto-tls", Bool, "false", Full, "Use a generated certificate for client connections."),
        flag("peer-cert-file", Text, "", Full, "Server certificate for peer connections."),
        flag("peer-key-file", Text, "", Full, "Server key for peer connections."),
        flag("peer-client-cert-auth", Bool, "false", Full, "Require certificates from other members."),
        flag("peer-client-cert-file", Text, "", Full, "Client certificate for connections to other members."),
        flag("peer-client-key-file", Text, "", Full, "Client key for connections to other members."),
        flag("peer-trusted-ca-file", Text, "", Full, "CA that verifies the certificates of members."),
        flag("peer-cert-allowed-cn", Text, "", Full, "Common names allowed in the certificates of members."),
        flag("peer-cert-allowed-hostname", Text, "", Full, "Host names allowed in the certificates of members."),
        flag("peer-auto-tls", Bool, "false", Full, "Use a generated certificate for peer connections."),
        flag("peer-crl-file", Text, "", Full, "File with revoked certificates of members."),
        flag("renewals-file", Text, "", Full, "File from `catena cluster` with future certificates and lock-outs; the member then renews its certificate."),
        flag("peer-skip-client-san-verification", Bool, "false", Full, "Do not check that the certificate of a member matches its address."),
        flag("self-signed-cert-validity", Uint, "1", Full, "Validity of a generated certificate, in years."),
        flag("cipher-suites", Text, "", Full, "Cipher suites, named as in Go."),
        flag("tls-min-version", Text, "TLS1.2", Full, "Minimum TLS version."),
        flag("tls-max-version", Text, "", Full, "Maximum TLS version."),
        flag("cors", Text, "*", Full, "Origins of the web pages that may use etcd's JSON API, separated by commas. No page may unless this flag is given."),
        flag("host-whitelist", Text, "*", Full, "Host names allowed in the Host header of HTTP requests without TLS, separated by commas."),
        flag("auth-token", Text, "simple", Full, "Type of authentication token: simple, or jwt with its options."),
        flag("auth-token-ttl", Uint, "300", Full, "Lifetime of a simple token, in seconds."),
        flag("bcrypt-cost", Uint, "10", Full, "Cost of the bcrypt hash of passwords."),
        flag("root-password-file", Text, "", Full, "Enable authentication at each start; if the user root does not exist, create it with the password in this file."),
    ]},
    Topic { title: "Monitoring and logging", flags: &[
        flag("metrics", OneOf(&["basic", "extensive"]), "basic", Full, "Detail of the metrics: basic, or extensive to also measure the duration of each RPC."),
        flag("listen-metrics-urls", UrlsOrNone, "", Full, "Additional URLs that serve only /metrics, /health, /livez and /readyz."),
        flag("logger", Text, "zap", Full, "Logger to use; only zap is supported."),
        flag("log-level", Text, "info", Full, "Lowest level of log lines to write: debug, info, warn, error, panic or fatal."),
        flag("log-format", Text, "json", Full, "Format of log lines: json or console."),
        flag("log-outputs", Text, "default", Full, "Where to write the log: default (stderr), stderr, stdout, systemd/journal, or the path of a file."),
        flag("enable-log-rotation", Bool, "false", Full, "Rotate the file in --log-outputs."),
        flag("log-rotation-config-json", Text, r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#, Full, "Options of the log rotation, as JSON: maxsize in megabytes, maxage in days; 0 keeps all backups."),
        flag("warning-apply-duration", Duration, "100ms", NoEffect("use --warning-unary-request-duration to log slow requests"), "Log a warning if applying a request takes longer."),
        flag("warning-unary-request-duration", Duration, "300ms", Full, "Log a warning if a request takes longer."),
        flag("enable-pprof", Bool, "false", NoEffect("there are no Go profiles"), "Serve Go's profiles at /debug/pprof/."),
        flag("enable-distributed-tracing", Bool, "false", NO_TRACING, "Export traces."),
        flag("distributed-tracing-address", Text, "localhost:4317", NO_TRACING, "Address to export traces to."),
        flag("distributed-tracing-service-name", Text, "etcd", NO_TRACING, "Service name in traces."),
        flag("distributed-tracing-instance-id", Text, "", NO_TRACING, "Instance id in traces."),
        flag("distributed-tracing-sampling-rate", Int, "0", NO_TRACING, "Number of traces to export per million requests."),
    ]},
    Topic { title: "Audit log", flags: &[
        flag("audit-log-dir", Text, "", Full, "Directory in which this member records who has changed what; if empty, there is no audit log."),
        flag("audit-log-max-bytes", UnsignedSize, "268435456", Full, "Size of all files of the audit log, above which the oldest are deleted; at least 1 MiB."),
        flag("audit-log-routine", Bool, "false", Full, "Also record the routine writes of services, such as registrations."),
        flag("audit-log-routine-prefixes", Text, "", Full, "Further prefixes, separated by commas, whose keys with a lease are routine."),
    ]},
    Topic { title: "Checks and compaction", flags: &[
        flag("corrupt-check-time", Duration, "0s", Full, "Time between two comparisons of the data of all members; 0 disables them."),
        flag("compact-hash-check-time", Duration, "1m", Full, "Time between checks of compaction hashes, with the feature gate CompactHashCheck."),
        flag("compaction-batch-limit", Int, "1000", Full, "Maximum number of revisions that a compaction deletes in one batch."),
        flag("compaction-sleep-interval", Duration, "10ms", Full, "Time between two full batches of a compaction."),
        flag("watch-progress-notify-interval", Duration, "10m", Full, "Time between progress notifications to an idle watcher."),
        flag("downgrade-check-time", Duration, "5s", NoEffect("there are no downgrades"), "Time between checks whether a downgrade is in progress."),
    ]},
    Topic { title: "Unsafe", flags: &[
        flag("force-new-cluster", Bool, "false", Full, "Start a new one-member cluster with the data of this member; acts only at the first of several starts with this flag."),
        flag("unsafe-no-fsync", Bool, "false", NoEffect("acknowledged writes are always synced"), "Do not sync writes to disk."),
    ]},
    Topic { title: "Other", flags: &[
        flag("config-file", Text, "", Full, "Configuration file in YAML or JSON; all other flags and environment variables are then ignored."),
        flag("version", Bool, "false", Full, "Print the version and exit."),
    ]},
];

/// Old flag names.
#[rustfmt::skip]
pub(super) static OLD_FLAGS: &[Flag] = &[
    old_bool_flag("debug", Removed),
    old_flag("experimental-backend-bbolt-freelist-type", Text, Renamed("backend-bbolt-freelist-type")),
    old_flag("log-output", Text, Renamed("log-outputs")),
    old_flag("log-package-levels", Text, Removed),
    old_bool_flag("next-cluster-version-compatible", Removed),
    old_bool_flag("enable-v2", Removed),
    old_flag("experimental-enable-v2v3", Text, Removed),
    flag("proxy", OneOf(&["off", "readonly", "on"]), "off", Unsupported("the proxy for API v2 was removed"), ""),
    old_flag("proxy-dial-timeout", Text, Removed),
    old_flag("proxy-failure-wait", Text, Removed),
    old_flag("proxy-read-timeout", Text, Removed),
    old_flag("proxy-refresh-interval", Text, Removed),
    old_flag("proxy-write-timeout", Text, Removed),
    old_flag("discovery", Text, NO_DISCOVERY),
    old_flag("discovery-proxy", Text, NO_DISCOVERY),
    old_flag("v2-deprecation", OneOf(&["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"]), Removed),
    old_bool_flag("experimental-compact-hash-check-enabled", FeatureGate("CompactHashCheck")),
    old_bool_flag("experimental-initial-corrupt-check", FeatureGate("InitialCorruptCheck")),
    old_bool_flag("experimental-enable-lease-checkpoint", FeatureGate("LeaseCheckpoint")),
    old_bool_flag("experimental-enable-lease-checkpoint-persist", FeatureGate("LeaseCheckpointPersist")),
    old_bool_flag("experimental-stop-grpc-service-on-defrag", FeatureGate("StopGRPCServiceOnDefrag")),
    old_bool_flag("experimental-txn-mode-write-with-shared-buffer", FeatureGate("TxnModeWriteWithSharedBuffer")),
    old_flag("experimental-snapshot-catchup-entries", Uint, Renamed("snapshot-catchup-entries")),
    old_flag("experimental-bootstrap-defrag-threshold-megabytes", Uint, Renamed("bootstrap-defrag-threshold-megabytes")),
    old_bool_flag("experimental-memory-mlock", Renamed("memory-mlock")),
    old_flag("experimental-compaction-batch-limit", Int, Renamed("compaction-batch-limit")),
    old_flag("experimental-compaction-sleep-interval", Duration, Renamed("compaction-sleep-interval")),
    old_flag("experimental-corrupt-check-time", Duration, Renamed("corrupt-check-time")),
    old_flag("experimental-compact-hash-check-time", Duration, Renamed("compact-hash-check-time")),
    old_flag("experimental-watch-progress-notify-interval", Duration, Renamed("watch-progress-notify-interval")),
    old_flag("experimental-downgrade-check-time", Duration, Renamed("downgrade-check-time")),
    old_bool_flag("experimental-peer-skip-client-san-verification", Renamed("peer-skip-client-san-verification")),
    old_flag("experimental-warning-apply-duration", Duration, Renamed("warning-apply-duration")),
    old_flag("experimental-warning-unary-request-duration", Duration, Renamed("warning-unary-request-duration")),
    old_bool_flag("experimental-enable-distributed-tracing", Renamed("enable-distributed-tracing")),
    old_flag("experimental-distributed-tracing-address", Text, Renamed("distributed-tracing-address")),
    old_flag("experimental-distributed-tracing-service-name", Text, Renamed("distributed-tracing-service-name")),
    old_flag("experimental-distributed-tracing-instance-id", Text, Renamed("distributed-tracing-instance-id")),
    old_flag("experimental-distributed-tracing-sampling-rate", Int, Renamed("distributed-tracing-sampling-rate")),
    old_flag("cluster-active-size", Ignored, Removed),
    old_flag("cluster-remove-delay", Ignored, Removed),
    old_flag("cluster-sync-interval", Ignored, Removed),
    old_flag("config", Ignored, Removed),
    old_flag("force", Ignored, Removed),
    old_flag("max-result-buffer", Ignored, Removed),
    old_flag("max-retry-attempts", Ignored, Removed),
    old_flag("peer-heartbeat-interval", Ignored, Removed),
    old_flag("peer-election-timeout", Ignored, Removed),
    old_flag("retry-interval", Ignored, Removed),
    old_flag("snapshot", Ignored, Removed),
    old_flag("v", Ignored, Removed),
    old_flag("vv", Ignored, Removed),
    old_flag("test.coverprofile", Ignored, Removed),
    old_flag("test.outputdir", Ignored, Removed),
];

/// etcd's warning about a flag that its next versions will remove.
pub(super) fn deprecation(name: &str) -> Option<&'static str> {
    match name {
        "max-snapshots" => {
            Some("--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.")
        }
        "v2-deprecation" => Some(
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, ignoring user input.",
        ),
        _ => None,
    }
}

/// All flags, including the old names.
pub fn all() -> impl Iterator<Item = &'static Flag> {
    TOPICS.iter().flat_map(|topic| topic.flags).chain(OLD_FLAGS)
}

/// Finds a flag by its name.
pub fn find(name: &str) -> Option<&'static Flag> {
    static BY_NAME: LazyLock<std::collections::HashMap<&'static str, &'static Flag>> =
        LazyLock::new(|| all().map(|flag| (flag.name, flag)).collect());
    BY_NAME.get(name).copied()
}

/// The current flag with the most similar name, if it is similar enough to be a typo.
pub fn nearest(name: &str) -> Option<&'static str> {
    let names = TOPICS
        .iter()
        .flat_map(|topic| topic.flags)
        .map(|flag| flag.name);
    catena_text::nearest(name, "", names)
}
