//! The flags for founding and joining a cluster.

use super::flag::{NO_DISCOVERY, Support::*, Topic, flag};
use crate::config::syntax::ValueKind::*;

pub(super) const CLUSTERING: Topic = Topic {
    title: "Clustering",
    flags: &[
        flag(
            "initial-advertise-peer-urls",
            Urls,
            "http://localhost:2380",
            Full,
            "URLs of this member that other members connect to.",
        ),
        flag(
            "initial-cluster",
            Text,
            "default=http://localhost:2380",
            Full,
            "All members of a new cluster, as name=url,name=url.",
        ),
        flag(
            "initial-cluster-state",
            OneOf(&["new", "existing"]),
            "new",
            Full,
            "new to create a cluster, existing to join a running one; ignored if the member \
                 has data.",
        ),
        flag(
            "initial-cluster-token",
            Text,
            "etcd-cluster",
            Full,
            "Token of a new cluster; it separates clusters that are created with the same \
                 URLs.",
        ),
        flag(
            "advertise-client-urls",
            Urls,
            "http://localhost:2379",
            Full,
            "URLs of this member that clients connect to.",
        ),
        flag(
            "discovery-token",
            Text,
            "",
            NO_DISCOVERY,
            "Token of the new cluster at the discovery service.",
        ),
        flag(
            "discovery-endpoints",
            Text,
            "",
            NO_DISCOVERY,
            "Endpoints of the discovery service.",
        ),
        flag(
            "discovery-dial-timeout",
            Duration,
            "2s",
            NO_DISCOVERY,
            "Dial timeout of the discovery client.",
        ),
        flag(
            "discovery-request-timeout",
            Duration,
            "5s",
            NO_DISCOVERY,
            "Request timeout of the discovery client.",
        ),
        flag(
            "discovery-keepalive-time",
            Duration,
            "2s",
            NO_DISCOVERY,
            "Keepalive interval of the discovery client.",
        ),
        flag(
            "discovery-keepalive-timeout",
            Duration,
            "6s",
            NO_DISCOVERY,
            "Keepalive timeout of the discovery client.",
        ),
        flag(
            "discovery-insecure-transport",
            Bool,
            "true",
            NO_DISCOVERY,
            "Connect to the discovery service without TLS.",
        ),
        flag(
            "discovery-insecure-skip-tls-verify",
            Bool,
            "false",
            NO_DISCOVERY,
            "Do not verify the certificate of the discovery service.",
        ),
        flag(
            "discovery-cert",
            Text,
            "",
            NO_DISCOVERY,
            "Client certificate for the discovery service.",
        ),
        flag(
            "discovery-key",
            Text,
            "",
            NO_DISCOVERY,
            "Client key for the discovery service.",
        ),
        flag(
            "discovery-cacert",
            Text,
            "",
            NO_DISCOVERY,
            "CA certificate of the discovery service.",
        ),
        flag(
            "discovery-user",
            Text,
            "",
            NO_DISCOVERY,
            "User name for the discovery service.",
        ),
        flag(
            "discovery-password",
            Text,
            "",
            NO_DISCOVERY,
            "Password for the discovery service.",
        ),
        flag(
            "discovery-fallback",
            OneOf(&["exit", "proxy"]),
            "exit",
            Unsupported("there is no proxy mode"),
            "What to do if discovery fails.",
        ),
        flag(
            "discovery-srv",
            Text,
            "",
            Full,
            "DNS domain with SRV records of the members, in place of --initial-cluster.",
        ),
        flag(
            "discovery-srv-name",
            Text,
            "",
            Full,
            "Suffix of the name of the SRV records.",
        ),
        flag(
            "strict-reconfig-check",
            Bool,
            "true",
            Full,
            "Reject member changes that would lose the quorum.",
        ),
        flag(
            "auto-heal",
            Bool,
            "false",
            Full,
            "If the data is lost or damaged, get it from the other members; found a cluster \
                 only if none of its first members has data.",
        ),
        flag(
            "auto-heal-marker",
            Text,
            "",
            Full,
            "File that records that the cluster exists, best on another disk than the data; \
                 by default the data directory with the suffix .founded.",
        ),
        flag(
            "stateful-set",
            Text,
            "",
            Full,
            "With --auto-heal in Kubernetes: the StatefulSet whose replicas are the members, \
                 in place of --initial-cluster.",
        ),
        flag(
            "pre-vote",
            Bool,
            "true",
            Full,
            "Ask the other members before an election, so that a member that was disconnected \
                 does not disturb the leader.",
        ),
        flag(
            "auto-compaction-retention",
            Text,
            "0",
            Full,
            "History to keep: a duration (hours if it has no unit) or a number of revisions; \
                 0 disables compaction.",
        ),
        flag(
            "auto-compaction-mode",
            Text,
            "periodic",
            Full,
            "Unit of --auto-compaction-retention: periodic for time, revision for revisions.",
        ),
        flag(
            "max-learners",
            Int,
            "1",
            Full,
            "Maximum number of learners in the cluster.",
        ),
    ],
};
