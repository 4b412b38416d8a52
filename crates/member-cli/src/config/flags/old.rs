//! The flag names of earlier versions of etcd.

use super::flag::{
    Flag, NO_DISCOVERY,
    Support::{self, *},
    flag,
};
use crate::config::syntax::ValueKind::{self, *};

/// An old flag name, which the help text does not list.
const fn old_flag(name: &'static str, kind: ValueKind, support: Support) -> Flag {
    flag(name, kind, "", support, "")
}

/// An old boolean flag, with the default `false`.
const fn old_bool_flag(name: &'static str, support: Support) -> Flag {
    flag(name, Bool, "false", support, "")
}

/// Old flag names.
pub(crate) static OLD_FLAGS: &[Flag] = &[
    old_bool_flag("debug", Removed),
    old_flag(
        "experimental-backend-bbolt-freelist-type",
        Text,
        Renamed("backend-bbolt-freelist-type"),
    ),
    old_flag("log-output", Text, Renamed("log-outputs")),
    old_flag("log-package-levels", Text, Removed),
    old_bool_flag("next-cluster-version-compatible", Removed),
    old_bool_flag("enable-v2", Removed),
    old_flag("experimental-enable-v2v3", Text, Removed),
    flag(
        "proxy",
        OneOf(&["off", "readonly", "on"]),
        "off",
        Unsupported("the proxy for API v2 was removed"),
        "",
    ),
    old_flag("proxy-dial-timeout", Text, Removed),
    old_flag("proxy-failure-wait", Text, Removed),
    old_flag("proxy-read-timeout", Text, Removed),
    old_flag("proxy-refresh-interval", Text, Removed),
    old_flag("proxy-write-timeout", Text, Removed),
    old_flag("discovery", Text, NO_DISCOVERY),
    old_flag("discovery-proxy", Text, NO_DISCOVERY),
    old_flag(
        "v2-deprecation",
        OneOf(&[
            "not-yet",
            "write-only",
            "write-only-skip-check",
            "write-only-drop-data",
            "gone",
        ]),
        Removed,
    ),
    old_bool_flag(
        "experimental-compact-hash-check-enabled",
        FeatureGate("CompactHashCheck"),
    ),
    old_bool_flag(
        "experimental-initial-corrupt-check",
        FeatureGate("InitialCorruptCheck"),
    ),
    old_bool_flag(
        "experimental-enable-lease-checkpoint",
        FeatureGate("LeaseCheckpoint"),
    ),
    old_bool_flag(
        "experimental-enable-lease-checkpoint-persist",
        FeatureGate("LeaseCheckpointPersist"),
    ),
    old_bool_flag(
        "experimental-stop-grpc-service-on-defrag",
        FeatureGate("StopGRPCServiceOnDefrag"),
    ),
    old_bool_flag(
        "experimental-txn-mode-write-with-shared-buffer",
        FeatureGate("TxnModeWriteWithSharedBuffer"),
    ),
    old_flag(
        "experimental-snapshot-catchup-entries",
        Uint,
        Renamed("snapshot-catchup-entries"),
    ),
    old_flag(
        "experimental-bootstrap-defrag-threshold-megabytes",
        Uint,
        Renamed("bootstrap-defrag-threshold-megabytes"),
    ),
    old_bool_flag("experimental-memory-mlock", Renamed("memory-mlock")),
    old_flag(
        "experimental-compaction-batch-limit",
        Int,
        Renamed("compaction-batch-limit"),
    ),
    old_flag(
        "experimental-compaction-sleep-interval",
        Duration,
        Renamed("compaction-sleep-interval"),
    ),
    old_flag(
        "experimental-corrupt-check-time",
        Duration,
        Renamed("corrupt-check-time"),
    ),
    old_flag(
        "experimental-compact-hash-check-time",
        Duration,
        Renamed("compact-hash-check-time"),
    ),
    old_flag(
        "experimental-watch-progress-notify-interval",
        Duration,
        Renamed("watch-progress-notify-interval"),
    ),
    old_flag(
        "experimental-downgrade-check-time",
        Duration,
        Renamed("downgrade-check-time"),
    ),
    old_bool_flag(
        "experimental-peer-skip-client-san-verification",
        Renamed("peer-skip-client-san-verification"),
    ),
    old_flag(
        "experimental-warning-apply-duration",
        Duration,
        Renamed("warning-apply-duration"),
    ),
    old_flag(
        "experimental-warning-unary-request-duration",
        Duration,
        Renamed("warning-unary-request-duration"),
    ),
    old_bool_flag(
        "experimental-enable-distributed-tracing",
        Renamed("enable-distributed-tracing"),
    ),
    old_flag(
        "experimental-distributed-tracing-address",
        Text,
        Renamed("distributed-tracing-address"),
    ),
    old_flag(
        "experimental-distributed-tracing-service-name",
        Text,
        Renamed("distributed-tracing-service-name"),
    ),
    old_flag(
        "experimental-distributed-tracing-instance-id",
        Text,
        Renamed("distributed-tracing-instance-id"),
    ),
    old_flag(
        "experimental-distributed-tracing-sampling-rate",
        Int,
        Renamed("distributed-tracing-sampling-rate"),
    ),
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
