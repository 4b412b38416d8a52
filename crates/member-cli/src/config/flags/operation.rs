//! The flags for monitoring, auditing and checks, and the remaining ones.

use super::flag::{
    Support::{self, *},
    Topic, flag,
};
use crate::config::syntax::ValueKind::*;

const NO_TRACING: Support = NoEffect("exporting traces is not implemented yet");

pub(super) const MONITORING: Topic = Topic {
    title: "Monitoring and logging",
    flags: &[
        flag(
            "metrics",
            OneOf(&["basic", "extensive"]),
            "basic",
            Full,
            "Detail of the metrics: basic, or extensive to also measure the duration of each \
                 RPC.",
        ),
        flag(
            "listen-metrics-urls",
            UrlsOrNone,
            "",
            Full,
            "Additional URLs that serve only /metrics, /health, /livez and /readyz.",
        ),
        flag(
            "logger",
            Text,
            "zap",
            Full,
            "Logger to use; only zap is supported.",
        ),
        flag(
            "log-level",
            Text,
            "info",
            Full,
            "Lowest level of log lines to write: debug, info, warn, error, panic or fatal.",
        ),
        flag(
            "log-format",
            Text,
            "json",
            Full,
            "Format of log lines: json or console.",
        ),
        flag(
            "log-outputs",
            Text,
            "default",
            Full,
            "Where to write the log: default (stderr), stderr, stdout, systemd/journal, or \
                 the path of a file.",
        ),
        flag(
            "enable-log-rotation",
            Bool,
            "false",
            Full,
            "Rotate the file in --log-outputs.",
        ),
        flag(
            "log-rotation-config-json",
            Text,
            r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
            Full,
            "Options of the log rotation, as JSON: maxsize in megabytes, maxage in days; 0 \
                 keeps all backups.",
        ),
        flag(
            "warning-apply-duration",
            Duration,
            "100ms",
            NoEffect("use --warning-unary-request-duration to log slow requests"),
            "Log a warning if applying a request takes longer.",
        ),
        flag(
            "warning-unary-request-duration",
            Duration,
            "300ms",
            Full,
            "Log a warning if a request takes longer.",
        ),
        flag(
            "enable-pprof",
            Bool,
            "false",
            NoEffect("there are no Go profiles"),
            "Serve Go's profiles at /debug/pprof/.",
        ),
        flag(
            "enable-distributed-tracing",
            Bool,
            "false",
            NO_TRACING,
            "Export traces.",
        ),
        flag(
            "distributed-tracing-address",
            Text,
            "localhost:4317",
            NO_TRACING,
            "Address to export traces to.",
        ),
        flag(
            "distributed-tracing-service-name",
            Text,
            "etcd",
            NO_TRACING,
            "Service name in traces.",
        ),
        flag(
            "distributed-tracing-instance-id",
            Text,
            "",
            NO_TRACING,
            "Instance id in traces.",
        ),
        flag(
            "distributed-tracing-sampling-rate",
            Int,
            "0",
            NO_TRACING,
            "Number of traces to export per million requests.",
        ),
    ],
};

pub(super) const AUDIT_LOG: Topic = Topic {
    title: "Audit log",
    flags: &[
        flag(
            "audit-log-dir",
            Text,
            "",
            Full,
            "Directory in which this member records who has changed what; if empty, there is \
                 no audit log.",
        ),
        flag(
            "audit-log-max-bytes",
            UnsignedSize,
            "268435456",
            Full,
            "Size of all files of the audit log, above which the oldest are deleted; at least \
                 1 MiB.",
        ),
        flag(
            "audit-log-routine",
            Bool,
            "false",
            Full,
            "Also record the routine writes of services, such as registrations.",
        ),
        flag(
            "audit-log-routine-prefixes",
            Text,
            "",
            Full,
            "Further prefixes, separated by commas, whose keys with a lease are routine.",
        ),
    ],
};

pub(super) const CHECKS: Topic = Topic {
    title: "Checks and compaction",
    flags: &[
        flag(
            "corrupt-check-time",
            Duration,
            "0s",
            Full,
            "Time between two comparisons of the data of all members; 0 disables them.",
        ),
        flag(
            "compact-hash-check-time",
            Duration,
            "1m",
            Full,
            "Time between checks of compaction hashes, with the feature gate \
                 CompactHashCheck.",
        ),
        flag(
            "compaction-batch-limit",
            Int,
            "1000",
            Full,
            "Maximum number of revisions that a compaction deletes in one batch.",
        ),
        flag(
            "compaction-sleep-interval",
            Duration,
            "10ms",
            Full,
            "Time between two full batches of a compaction.",
        ),
        flag(
            "watch-progress-notify-interval",
            Duration,
            "10m",
            Full,
            "Time between progress notifications to an idle watcher.",
        ),
        flag(
            "downgrade-check-time",
            Duration,
            "5s",
            NoEffect("there are no downgrades"),
            "Time between checks whether a downgrade is in progress.",
        ),
    ],
};

pub(super) const UNSAFE: Topic = Topic {
    title: "Unsafe",
    flags: &[
        flag(
            "force-new-cluster",
            Bool,
            "false",
            Full,
            "Start a new one-member cluster with the data of this member; acts only at the \
                 first of several starts with this flag.",
        ),
        flag(
            "unsafe-no-fsync",
            Bool,
            "false",
            NoEffect("acknowledged writes are always synced"),
            "Do not sync writes to disk.",
        ),
    ],
};

pub(super) const OTHER: Topic = Topic {
    title: "Other",
    flags: &[
        flag(
            "config-file",
            Text,
            "",
            Full,
            "Configuration file in YAML or JSON; all other flags and environment variables \
                 are then ignored.",
        ),
        flag(
            "version",
            Bool,
            "false",
            Full,
            "Print the version and exit.",
        ),
    ],
};
