//! The keys of the configuration file, which are nearly the same as the flags.

use super::{
    config_file_reader::FileReader,
    flags::{self, Flag},
    syntax::ValueKind,
    tls::FILE_ONLY_KEYS,
    values::FlagValues,
};

/// Keys in nested sections, and their flags.
const NESTED_KEYS: &[(&str, &str)] = &[
    ("client-transport-security.cert-file", "cert-file"),
    ("client-transport-security.key-file", "key-file"),
    (
        "client-transport-security.client-cert-file",
        "client-cert-file",
    ),
    (
        "client-transport-security.client-key-file",
        "client-key-file",
    ),
    (
        "client-transport-security.client-cert-auth",
        "client-cert-auth",
    ),
    (
        "client-transport-security.trusted-ca-file",
        "trusted-ca-file",
    ),
    ("client-transport-security.auto-tls", "auto-tls"),
    (
        "client-transport-security.allowed-hostname",
        "client-cert-allowed-hostname",
    ),
    ("peer-transport-security.cert-file", "peer-cert-file"),
    ("peer-transport-security.key-file", "peer-key-file"),
    (
        "peer-transport-security.client-cert-file",
        "peer-client-cert-file",
    ),
    (
        "peer-transport-security.client-key-file",
        "peer-client-key-file",
    ),
    (
        "peer-transport-security.client-cert-auth",
        "peer-client-cert-auth",
    ),
    (
        "peer-transport-security.trusted-ca-file",
        "peer-trusted-ca-file",
    ),
    ("peer-transport-security.auto-tls", "peer-auto-tls"),
    ("peer-transport-security.allowed-cn", "peer-cert-allowed-cn"),
    (
        "peer-transport-security.allowed-hostname",
        "peer-cert-allowed-hostname",
    ),
    (
        "peer-transport-security.skip-client-san-verification",
        "peer-skip-client-san-verification",
    ),
    ("discovery-config.token", "discovery-token"),
    ("discovery-config.client.endpoints", "discovery-endpoints"),
    (
        "discovery-config.client.dial-timeout",
        "discovery-dial-timeout",
    ),
    (
        "discovery-config.client.request-timeout",
        "discovery-request-timeout",
    ),
    (
        "discovery-config.client.keepalive-time",
        "discovery-keepalive-time",
    ),
    (
        "discovery-config.client.keepalive-timeout",
        "discovery-keepalive-timeout",
    ),
    ("discovery-config.client.secure.cert", "discovery-cert"),
    ("discovery-config.client.secure.key", "discovery-key"),
    ("discovery-config.client.secure.cacert", "discovery-cacert"),
    (
        "discovery-config.client.secure.insecure-transport",
        "discovery-insecure-transport",
    ),
    (
        "discovery-config.client.secure.insecure-skip-tls-verify",
        "discovery-insecure-skip-tls-verify",
    ),
    ("discovery-config.client.auth.username", "discovery-user"),
    (
        "discovery-config.client.auth.password",
        "discovery-password",
    ),
    ("socket-options.reuse-port", "socket-reuse-port"),
    ("socket-options.reuse-address", "socket-reuse-address"),
];

/// Parses the contents of a configuration file. The error names the line, the key and the value.
pub(crate) fn read(contents: &str) -> Result<FlagValues, String> {
    // JSON can be indented with tabs, which YAML does not allow. But etcd reads JSON as YAML, which
    // allows a comma after the last item, for example.
    let is_json = contents.trim_start().starts_with('{')
        && serde_json::from_str::<serde::de::IgnoredAny>(contents).is_ok();
    match is_json {
        true => FileReader::read_json(contents),
        false => FileReader::read_yaml(contents),
    }
}

/// Whether other keys are nested below this one.
pub(super) fn is_section(path: &str) -> bool {
    path.is_empty()
        || NESTED_KEYS.iter().any(|(nested, _)| {
            nested
                .strip_prefix(path)
                .is_some_and(|rest| rest.starts_with('.'))
        })
}

/// The flag of a key. Some flags have no key at the top level: those with a nested key, old names
/// without meaning, and those for the command line only.
pub(super) fn flag_for_key(path: &str) -> Option<&'static Flag> {
    if let Some((_, name)) = NESTED_KEYS.iter().find(|(nested, _)| *nested == path) {
        return flags::find(name);
    }
    if let Some(key) = FILE_ONLY_KEYS.iter().find(|key| key.name == path) {
        return Some(key);
    }
    // The only key of etcd 3.5 and 3.6 that is spelled differently from its flag.
    let flag = flags::find(&path.replace("-catch-up-", "-catchup-"))?;
    let nested = NESTED_KEYS.iter().any(|(_, name)| *name == path);
    let command_line_only = matches!(path, "config-file" | "version" | "discovery-fallback");
    (!nested && !command_line_only && flag.kind != ValueKind::Ignored).then_some(flag)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Notice;

    #[test]
    fn old_key_with_its_own_spelling_is_read() {
        let values = read("experimental-snapshot-catch-up-entries: 7").unwrap();
        assert_eq!(values.uint("snapshot-catchup-entries"), 7);
    }

    #[test]
    fn yaml_and_json_are_equivalent() {
        let yaml = read("name: a\nheartbeat-interval: 50\npre-vote: false\n").unwrap();
        let json =
            read("{\n\t\"name\": \"a\", \"heartbeat-interval\": 50, \"pre-vote\": false}").unwrap();
        for values in [yaml, json] {
            assert_eq!(values.text("name"), "a");
            assert_eq!(values.uint("heartbeat-interval"), 50);
            assert!(!values.bool("pre-vote"));
            assert!(values.notices.is_empty());
        }
    }

    #[test]
    fn durations_are_whole_nanoseconds_or_have_a_unit() {
        for time in ["600000000000", "6e11", "10m"] {
            let values = read(&format!("watch-progress-notify-interval: {time}")).unwrap();
            let interval = values.duration("watch-progress-notify-interval");
            assert_eq!(interval.as_secs(), 600, "{time}");
        }
        assert_eq!(
            read("name: a\nwatch-progress-notify-interval: soon").unwrap_err(),
            "line 2: invalid value \"soon\" for watch-progress-notify-interval: expected a duration with its unit, such as 5s, \
             or a whole number of nanoseconds"
        );
    }

    #[test]
    fn the_file_is_read_as_etcd_reads_it() {
        for (text, flag, value) in [
            ("Name: a", "name", "a"),
            ("name: b\nname: a", "name", "a"),
            (
                "x: &x {name: a, metrics: basic}\n<<: *x\nmetrics: extensive",
                "name",
                "a",
            ),
            ("x: &x {name: b}\nname: a\n<<: [*x]", "name", "a"),
            ("---\nname: a\n---\nname: b", "name", "a"),
            ("{\"name\": \"a\",}", "name", "a"),
            ("pre-vote: yes", "pre-vote", "true"),
            ("pre-vote: Off", "pre-vote", "false"),
            (
                "quota-backend-bytes: 8e9",
                "quota-backend-bytes",
                "8000000000",
            ),
            (
                "{\"quota-backend-bytes\": 8e9}",
                "quota-backend-bytes",
                "8000000000",
            ),
            ("heartbeat-interval: '50'", "heartbeat-interval", "50"),
            (
                "auto-compaction-retention: 1",
                "auto-compaction-retention",
                "1",
            ),
            (
                "listen-client-urls: HTTP://a:1",
                "listen-client-urls",
                "http://a:1",
            ),
            ("initial-cluster-state: NEW", "initial-cluster-state", "new"),
        ] {
            let values = read(text).unwrap();
            assert_eq!(values.text(flag), value, "{text}");
        }
    }

    /// The parts of etcd's own sample file that differ from the defaults.
    #[test]
    fn sample_file_of_etcd_is_accepted() {
        let values = read(
            "name: 'default'\ndata-dir:\ncors:\ndiscovery:\ndiscovery-fallback: 'proxy'\ninitial-cluster:\nproxy: 'off'\nproxy-failure-wait: 5000\nproxy-read-timeout: 0\nclient-transport-security:\n  cert-file:\n  auto-tls: false\nlog-level: debug\nlog-outputs: [stderr]\nauto-compaction-retention: \"1\"\ncipher-suites: [\n  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\n  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384\n]\ntls-max-version: 'TLS1.3'\n",
        );
        let settings = crate::config::settings::settings(values.unwrap());
        assert_eq!(settings.unwrap().log.level, tracing::Level::DEBUG);
    }

    #[test]
    fn nested_keys_set_their_flags() {
        let values = read(
            "client-transport-security:\n  cert-file: a.pem\n  client-cert-auth: true\npeer-transport-security:\n  allowed-cn: [x, y]\nsocket-options: {reuse-port: true}\ndiscovery-config:\n  client:\n    endpoints: [http://a:1]\n    secure: {cert: c.pem}\n",
        )
        .unwrap();
        assert_eq!(values.text("cert-file"), "a.pem");
        assert_eq!(
            values.origin("cert-file"),
            Some("client-transport-security.cert-file")
        );
        assert!(values.bool("client-cert-auth"));
        assert_eq!(values.text("peer-cert-allowed-cn"), "x,y");
        assert!(values.bool("socket-reuse-port"));
        assert_eq!(values.text("discovery-endpoints"), "http://a:1");
        assert_eq!(values.text("discovery-cert"), "c.pem");
    }

    #[test]
    fn unknown_keys_are_ignored_with_a_notice() {
        let values = read("cert-file: a\nfoo: {bar: 1}\nv: 1\nconfig-file: x\n").unwrap();
        let keys = ["cert-file", "foo", "v", "config-file"];
        let expected = keys.map(|key| Notice::UnknownKey {
            key: key.to_owned(),
        });
        assert_eq!(values.notices, expected);
        assert!(!values.is_set("cert-file"));
    }

    #[test]
    fn empty_values_leave_the_default() {
        let values = read("listen-peer-urls: ''\ndata-dir:\nlog-outputs: [stderr]\n").unwrap();
        assert!(!values.is_set("listen-peer-urls"));
        assert!(!values.is_set("data-dir"));
        assert_eq!(values.text("log-outputs"), "stderr");
        assert!(!read("").unwrap().is_set("name"));
    }

    #[test]
    fn invalid_values_are_reported_with_their_key() {
        for (text, key) in [
            ("heartbeat-interval: x", "heartbeat-interval"),
            ("heartbeat-interval: -1", "heartbeat-interval"),
            ("pre-vote: 1", "pre-vote"),
            ("name: [a]", "name"),
            ("name: {a: 1}", "name"),
            (
                "initial-cluster-token: 1.10",
                "line 1: invalid value \"1.1\" for initial-cluster-token: expected a text: put the number in quotes",
            ),
            (
                "socket-options:\n  reuse-port: 3",
                "line 2: invalid value \"3\" for socket-options.reuse-port: expected true or false",
            ),
            (
                "{\n\"name\": 1.5}",
                "line 2: invalid value \"1.5\" for name",
            ),
            ("listen-client-urls: foo", "listen-client-urls"),
            (
                "initial-cluster-state: old",
                "unexpected clusterState \"old\"",
            ),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(key), "{error}");
        }
        assert!(read("- a\n- b\n").is_err());
        assert!(read("name: 'a").is_err());
    }

    #[test]
    fn every_nested_key_has_a_flag() {
        for (path, name) in NESTED_KEYS {
            assert!(flags::find(name).is_some(), "{path}");
        }
    }

    /// Users start from the files in `cluster/`, so these must not contain ignored keys.
    #[test]
    fn example_files_have_no_ignored_keys() {
        for text in [
            include_str!("../../../../cluster/m1.yml"),
            include_str!("../../../../cluster/m2.yml"),
            include_str!("../../../../cluster/m3.yml"),
            include_str!("../../../../cluster/catena.yml"),
        ] {
            let values = read(text).unwrap();
            assert_eq!(values.notices, []);
            let cluster = values.text("initial-cluster");
            let own = format!(
                "{}={}",
                values.text("name"),
                values.text("initial-advertise-peer-urls")
            );
            assert!(cluster.split(',').any(|member| member == own), "{own}");
        }
    }
}
