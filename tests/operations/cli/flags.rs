//! Command lines, environment variables and configuration files: what is printed, and the exit
//! code.

use std::fs;

use crate::{catena, output, stderr, stdout, under_name};

#[test]
fn version_has_the_four_lines_of_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let etcd = dir.path().join("etcd");
    std::os::unix::fs::symlink(framework::catena_binary(), &etcd).unwrap();

    let as_etcd = stdout(&output(under_name(&etcd).arg("--version")));
    let lines: Vec<&str> = as_etcd.lines().collect();
    assert_eq!(lines.len(), 4, "{as_etcd}");
    assert_eq!(lines[0], "etcd Version: 3.7.1");
    assert!(
        lines[1].starts_with("Git SHA: ") && lines[1].contains("Catena "),
        "{as_etcd}"
    );
    assert!(lines[2].starts_with("Go Version: "), "{as_etcd}");
    assert!(lines[3].starts_with("Go OS/Arch: "), "{as_etcd}");
    assert_eq!(
        stdout(&output(catena().args(["server", "-version"]))),
        as_etcd
    );

    let own = stdout(&output(catena().arg("version")));
    assert!(
        own.starts_with("catena ") && own.contains("etcd 3.7.1"),
        "{own}"
    );
    assert_eq!(stdout(&output(catena().arg("--version"))), own);
}

#[test]
fn help_is_printed_to_stdout() {
    for (flag, expected) in [
        ("-h", "--data-dir"),
        ("--help", "--initial-cluster-token 'etcd-cluster'"),
    ] {
        let shown = output(catena().args(["server", flag]));
        assert_eq!(shown.status.code(), Some(0));
        assert!(stdout(&shown).contains(expected));
    }
}

#[test]
fn own_flags_of_a_subcommand_are_listed_before_those_for_the_store() {
    let help = stdout(&output(catena().args(["ctl", "svc", "override", "--help"])));
    let (own, store) = help.split_once("\nStore:\n").unwrap();
    for flag in ["--status", "--weight", "--enabled", "--clear"] {
        assert!(own.contains(flag), "{flag}: {help}");
    }
    for flag in ["--endpoints", "--cacert", "--cert", "--key", "--namespace"] {
        assert!(
            !own.contains(flag) && store.contains(flag),
            "{flag}: {help}"
        );
    }
}

#[test]
fn help_does_not_show_the_password_in_the_endpoints() {
    let endpoint = "https://root:secret@db:2379";
    for (variable, arguments) in [
        ("CATENA_ENDPOINTS", ["ctl", "auth", "ls", "--help"]),
        ("ETCDCTL_ENDPOINTS", ["etcdctl", "role", "list", "--help"]),
    ] {
        let shown = output(catena().args(arguments).env(variable, endpoint));
        let help = stdout(&shown);
        assert!(help.contains("--endpoints"), "{help}");
        assert!(!help.contains("secret"), "{help}");
    }
}

#[test]
fn an_unknown_flag_names_the_nearest_and_exits_with_2() {
    let refused = output(catena().args(["server", "--listen-client-url", "http://127.0.0.1:1"]));
    assert_eq!(refused.status.code(), Some(2));
    let expected =
        "flag provided but not defined: -listen-client-url (did you mean --listen-client-urls?)";
    assert!(
        stderr(&refused).starts_with(expected),
        "{}",
        stderr(&refused)
    );
}

#[test]
fn exit_codes_stay_the_same_if_nobody_reads_stderr() {
    let etcdctl = ["etcdctl", "unknown"];
    let server = ["server", "--unknown"];
    let man = ["man", "/dev/null/pages"];
    for arguments in [etcdctl, server, man] {
        let expected = output(catena().args(arguments)).status.code();
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let status = catena().args(arguments).stderr(writer).status().unwrap();
        assert!(expected.is_some_and(|code| code != 0));
        assert_eq!(status.code(), expected, "{arguments:?}");
    }
}

#[test]
fn wrong_values_exit_with_2_and_stray_arguments_with_1() {
    let wrong = output(catena().args(["server", "--election-timeout", "soon"]));
    assert_eq!(wrong.status.code(), Some(2));
    assert!(
        stderr(&wrong).contains("invalid value \"soon\" for flag -election-timeout: parse error")
    );
    let stray = output(catena().args(["server", "start"]));
    assert_eq!(stray.status.code(), Some(1));
    assert!(
        stderr(&stray).contains("\\\"start\\\" is not a valid flag"),
        "{}",
        stderr(&stray)
    );
}

#[test]
fn proxies_of_etcd_are_named_as_missing() {
    for proxy in ["gateway", "grpc-proxy"] {
        let refused = output(catena().args(["server", proxy, "start"]));
        assert_eq!(refused.status.code(), Some(1));
        let message = format!("`etcd {proxy}` is not implemented");
        assert!(stderr(&refused).contains(&message), "{}", stderr(&refused));
    }
}

#[test]
fn errors_of_services_are_printed_in_english() {
    let dir = tempfile::tempdir().unwrap();
    let settings = dir.path().join("auth.yaml");
    // This issuer has no private key to sign tokens with.
    let issuer = "{ issuer: a, audience: a, jwks-url: \"http://127.0.0.1:1/\" }";
    fs::write(&settings, format!("auth: {{ issuers: [{issuer}] }}\n")).unwrap();
    let refused = output(
        catena()
            .args(["ctl", "auth", "token", "prometheus", "--auth"])
            .arg(&settings),
    );
    assert_eq!(refused.status.code(), Some(1));
    let expected = "catena: internal error: the settings have no private key\n";
    assert_eq!(stderr(&refused), expected);
}

#[test]
fn unsupported_flags_prevent_the_start() {
    let dir = tempfile::tempdir().unwrap();
    for flag in ["--proxy=on", "--discovery=x"] {
        let refused = output(catena().args(["server", flag]).current_dir(dir.path()));
        assert_eq!(refused.status.code(), Some(1), "{flag}");
        let name = flag.split('=').next().unwrap();
        let line = stderr(&refused).lines().last().unwrap().to_owned();
        let line: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(line["level"], "error");
        assert_eq!(line["msg"], "failed to verify flags");
        let error = line["error"].as_str().unwrap();
        assert!(
            error.starts_with(&format!("{name} is not supported: ")),
            "{error}"
        );
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn variable_and_flag_together_exit_with_1() {
    let refused = output(
        catena()
            .args(["server", "--name", "a"])
            .env("ETCD_NAME", "b"),
    );
    assert_eq!(refused.status.code(), Some(1));
    assert!(stderr(&refused).contains("conflicting environment variable is shadowed"));
}

#[test]
fn invalid_configuration_file_is_reported_by_path() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("catena.yml");
    fs::write(
        &path,
        "name: a\nelection-timeout: 100\nheartbeat-interval: 100\n",
    )
    .unwrap();

    // The flag and the variable are ignored if there is a file.
    let refused = output(
        catena()
            .args(["server", "--heartbeat-interval=0", "--config-file"])
            .arg(&path)
            .env("ETCD_ELECTION_TIMEOUT", "0"),
    );
    assert_eq!(refused.status.code(), Some(1));

    let message =
        "--election-timeout[100ms] should be at least as 5 times as --heartbeat-interval[100ms]";
    assert!(stderr(&refused).contains(message), "{}", stderr(&refused));
    fs::write(&path, "heartbeat-interval: often\n").unwrap();

    let refused = output(catena().arg("server").env("ETCD_CONFIG_FILE", &path));
    assert_eq!(refused.status.code(), Some(1));

    let message = stderr(&refused);
    assert!(
        message.contains("catena.yml") && message.contains("heartbeat-interval"),
        "{message}"
    );
}

#[test]
fn new_member_missing_in_initial_cluster_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = "--initial-cluster=b=http://127.0.0.1:2380";
    let refused = output(
        catena()
            .args(["server", "--name=a", cluster])
            .current_dir(dir.path()),
    );
    assert_eq!(refused.status.code(), Some(1));
    let message = "couldn't find local name \\\"a\\\" in the initial cluster configuration";
    assert!(stderr(&refused).contains(message), "{}", stderr(&refused));
}
