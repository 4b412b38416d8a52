//! Compares the table with the list of etcd's own flags and with the code that reads it.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::flags::*;

/// Flags that only Catena has.
const OWN: [&str; 11] = [
    "auto-defrag",
    "auto-heal",
    "auto-heal-marker",
    "renewals-file",
    "root-password-file",
    "stateful-set",
    "storage-engine",
    "audit-log-dir",
    "audit-log-max-bytes",
    "audit-log-routine",
    "audit-log-routine-prefixes",
];

/// Names and defaults in etcd's list: current flags, and old names.
fn listed() -> (BTreeMap<&'static str, &'static str>, BTreeSet<&'static str>) {
    let text = include_str!("../etcd-3.7.txt");
    let (current, old) = text.split_once("# Names no longer current.\n").unwrap();
    let lines = |part: &'static str| part.lines().filter(|line| !line.starts_with('#'));
    let current = lines(current).map(|line| line.split_once(' ').unwrap_or((line, "")));
    (current.collect(), lines(old).collect())
}

#[test]
fn every_flag_of_etcd_is_in_the_table_with_its_default() {
    let (current, old) = listed();
    let table: BTreeMap<&str, &str> = TOPICS
        .iter()
        .flat_map(|topic| topic.flags)
        .filter(|flag| !OWN.contains(&flag.name))
        .map(|flag| (flag.name, flag.default))
        .collect();
    assert_eq!(table, current);
    let table: BTreeSet<&str> = OLD_FLAGS.iter().map(|flag| flag.name).collect();
    assert_eq!(table, old);
}

#[test]
fn names_are_unique_and_defaults_valid() {
    let mut seen = BTreeSet::new();
    for flag in all() {
        assert!(seen.insert(flag.name), "{} is listed twice", flag.name);
        if let Support::Renamed(name) = flag.support {
            let target = find(name).unwrap();
            assert_eq!(
                target.kind.value_is_optional(),
                flag.kind.value_is_optional(),
                "{}",
                flag.name
            );
        } else if !flag.default.is_empty() {
            let default = flag.kind.parse(flag.default);
            assert_eq!(default.as_deref(), Ok(flag.default), "{}", flag.name);
        }
    }
}

#[test]
fn every_feature_gate_of_an_old_flag_exists() {
    for flag in all() {
        if let Support::FeatureGate(name) = flag.support {
            assert!(
                crate::config::gates::GATES
                    .iter()
                    .any(|gate| gate.name == name),
                "{name}"
            );
        }
    }
}

#[test]
fn every_supported_flag_is_read() {
    let readers = [
        include_str!("../settings.rs"),
        include_str!("../tls.rs"),
        include_str!("../validate.rs"),
        include_str!("../audit.rs"),
        include_str!("../auth.rs"),
        include_str!("../gates.rs"),
        include_str!("../http.rs"),
        include_str!("../log_outputs.rs"),
        include_str!("../parse.rs"),
    ]
    .concat();

    for flag in all().filter(|flag| flag.support == Support::Full) {
        let quoted = format!("\"{}\"", flag.name);
        assert!(readers.contains(&quoted), "no code reads {}", flag.name);
    }
}

#[test]
fn safety_flags_are_never_ignored() {
    for name in [
        "cert-file",
        "key-file",
        "client-cert-auth",
        "trusted-ca-file",
        "auto-tls",
        "peer-cert-file",
        "peer-client-cert-auth",
        "peer-trusted-ca-file",
        "client-crl-file",
        "auth-token",
        "host-whitelist",
        "force-new-cluster",
        "discovery",
        "discovery-srv",
        "discovery-token",
        "discovery-endpoints",
        "corrupt-check-time",
        "listen-client-http-urls",
        "listen-metrics-urls",
        "wal-dir",
        "proxy",
    ] {
        let support = find(name).unwrap().support;
        assert!(
            matches!(support, Support::Full | Support::Unsupported(_)),
            "{name} is {support:?}"
        );
    }
}

#[test]
fn similar_flag_is_suggested_only_for_typos() {
    assert_eq!(nearest("nme"), Some("name"));
    assert_eq!(nearest("listen-client-url"), Some("listen-client-urls"));
    assert_eq!(
        nearest("initial-clster-token"),
        Some("initial-cluster-token")
    );
    assert_eq!(nearest("frobnicate-the-thing"), None);
}
