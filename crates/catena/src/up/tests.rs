//! Tests of the plan.

use std::{
    collections::BTreeSet,
    fs,
    net::{Ipv4Addr, TcpListener},
    path::Path,
};

use super::{
    UpOptions,
    plan::{Plan, REAL_ETCD_DIR},
    ports::{FIRST_PORT, member_ports},
    spec::ProcessSpec,
};
use crate::local::ReservedPort;

#[derive(clap::Parser)]
struct CommandLine {
    #[command(flatten)]
    options: UpOptions,
}

fn with_flags(data_dir: &Path, flags: &[&str]) -> UpOptions {
    let mut options = <CommandLine as clap::Parser>::parse_from([&["up"], flags].concat()).options;
    options.data_dir = data_dir.to_owned();
    options
}

fn options(data_dir: &Path, members: Option<u8>) -> UpOptions {
    UpOptions {
        members,
        ..with_flags(data_dir, &[])
    }
}

#[test]
fn three_members_use_the_ports_of_etcds_documentation() {
    let dir = tempfile::tempdir().unwrap();
    let plan = Plan::new(&options(dir.path(), None)).unwrap();
    let ports: Vec<(u16, u16)> = plan
        .members
        .iter()
        .map(|member| (member.client_port, member.peer_port))
        .collect();
    assert_eq!(ports, [(2379, 2380), (22379, 22380), (32379, 32380)]);
    assert_eq!(plan.note, None);
}

#[test]
fn ports_of_seven_members_are_valid_and_distinct() {
    for count in 1..=7 {
        let (ports, note) = member_ports(FIRST_PORT, count).unwrap();
        let mut all: Vec<u16> = ports.iter().flat_map(|port| [*port, port + 1]).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 2 * usize::from(count), "{ports:?}");
        assert_eq!(note.is_some(), count == 7);
    }
    assert_eq!(member_ports(FIRST_PORT, 7).unwrap().0[6], 12379);
    assert_eq!(member_ports(60_000, 3).unwrap().0, [60_000, 60_002, 60_004]);
    assert!(member_ports(65_535, 1).is_err());
}

#[test]
fn a_cluster_keeps_its_number_of_members() {
    let dir = tempfile::tempdir().unwrap();
    let plan = Plan::new(&options(dir.path(), Some(5))).unwrap();
    assert!(!plan.is_existing);
    plan.prepare().unwrap();
    let again = Plan::new(&options(dir.path(), None)).unwrap();
    assert_eq!(again.members, plan.members);
    assert!(again.is_existing);
    let error = Plan::new(&options(dir.path(), Some(3)))
        .unwrap_err()
        .to_string();
    assert!(error.contains("holds a cluster of 5 members"), "{error}");
}

#[test]
fn invalid_number_of_members_in_the_data_directory_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    for text in ["", "three", "0", "8"] {
        fs::write(dir.path().join("members"), text).unwrap();
        let error = Plan::new(&options(dir.path(), None)).unwrap_err();
        let error = error.to_string();
        assert!(
            error.contains("must contain the number of members"),
            "{error}"
        );
    }
}

#[test]
fn paths_in_commands_are_quoted_for_the_shell() {
    let mut options = options(Path::new("/nonexistent/my data"), None);
    options.tls = true;
    let plan = Plan::new(&options).unwrap();
    let expected = "curl --cacert '/nonexistent/my data/tls/ca.pem'";
    assert_eq!(plan.services[0].curl(), expected);
}

#[test]
fn only_a_member_that_has_lost_its_directory_joins() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let states = || {
        let plan = Plan::new(&options(dir.path(), None)).unwrap();
        plan.prepare().unwrap();
        let joins = |process: &ProcessSpec| process.cluster_state().unwrap().ends_with("=existing");
        plan.processes().iter().map(joins).collect::<Vec<bool>>()
    };
    assert_eq!(states(), [false; 3]);

    // The first start was interrupted when one member had created its data.
    fs::create_dir(path("infra1.etcd/member")).unwrap();
    assert_eq!(states(), [false; 3]);

    fs::remove_dir(path("infra2.etcd")).unwrap();
    fs::remove_dir(path("infra3.etcd")).unwrap();
    assert_eq!(states(), [false, true, true]);

    // Without any data, the members create a new cluster.
    fs::remove_dir_all(path("infra1.etcd")).unwrap();
    assert_eq!(states(), [false; 3]);
}

#[test]
fn ports_in_use_are_reported_before_the_start() {
    let occupied = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path(), Some(1));
    options.first_port = occupied.local_addr().unwrap().port();
    let error = Plan::new(&options)
        .unwrap()
        .check_ports()
        .unwrap_err()
        .to_string();
    assert!(
        error.contains(&format!("port {} (infra1, clients)", options.first_port)),
        "{error}"
    );
}

#[test]
fn port_with_two_uses_is_reported_before_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let options = with_flags(dir.path(), &["--http-port=2380", "--chat-port=50053"]);
    let check = |options: &UpOptions| Plan::new(options).unwrap().check_ports().unwrap_err();
    let error = check(&options).to_string();
    for port in [
        "port 2380 is planned for (infra1, peers) and (infra1, gateway)",
        "port 50053 is planned for (infra1, chat service) and (infra3, user service)",
    ] {
        assert!(error.contains(port), "{error}");
    }
    // 0 selects a free port for each chat service.
    let options = with_flags(dir.path(), &["--http-port=2380", "--chat-port=0"]);
    let error = check(&options).to_string();
    assert_eq!(error.matches("is planned for").count(), 1, "{error}");
}

#[test]
fn settings_that_a_service_refuses_are_reported_before_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let options = with_flags(dir.path(), &["--notification-webhooks=http://127.0.0.1:1/"]);
    let error = Plan::new(&options).err().unwrap().to_string();
    assert!(error.contains("--notification-webhook-secret"), "{error}");
}

#[test]
fn port_0_selects_a_free_port_for_each_service() {
    let dir = tempfile::tempdir().unwrap();
    let options = with_flags(dir.path(), &["--http-port=0", "--grpc-port=0"]);
    let services = Plan::new(&options).unwrap().services;
    let ports = services
        .iter()
        .flat_map(|services| [services.addresses[0].port, services.addresses[1].port]);
    let ports: BTreeSet<u16> = ports.collect();
    assert!(ports.len() == 6 && !ports.contains(&0), "{ports:?}");
}

#[test]
fn selected_port_is_not_planned_for_something_else() {
    let first: u16 = if cfg!(target_os = "linux") {
        61_000
    } else {
        47_000
    };
    let planned: Vec<u16> = (first..first + 2000).filter(|port| port % 4 != 0).collect();
    for _ in 0..20 {
        assert!(!planned.contains(&ReservedPort::select(&planned).unwrap().number));
    }
}

#[test]
fn selected_port_is_free_for_its_service_but_not_for_another_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let plan = Plan::new(&with_flags(dir.path(), &["--http-port=0"])).unwrap();
    let port = plan.services[0].addresses[0].port;
    assert!(ReservedPort::reserve(port).is_err());
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
}

#[test]
fn services_run_in_catena_members_or_in_own_processes() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = with_flags(dir.path(), &["--chat-port=50061"]);
    let names = |plan: &Plan| {
        let processes = plan.processes();
        processes
            .iter()
            .map(|process| process.name.clone())
            .collect::<Vec<_>>()
    };
    let plan = Plan::new(&options).unwrap();
    assert_eq!(names(&plan), ["infra1", "infra2", "infra3"]);
    let args = &plan.processes()[1].args;
    for word in [
        "run",
        "--registry=embedded",
        "--user-listen=127.0.0.1:50052",
        "--chat-listen=127.0.0.1:50062",
        "--gateway-listen=127.0.0.1:8081",
        "--name=infra2",
    ] {
        assert!(args.iter().any(|found| found == word), "{word} in {args:?}");
    }

    let program = dir.path().join("etcd");
    fs::write(&program, "").unwrap();
    options.etcd = Some(program.display().to_string());
    let plan = Plan::new(&options).unwrap();
    assert_eq!(
        names(&plan),
        [
            "infra1",
            "infra2",
            "infra3",
            "services1",
            "services2",
            "services3"
        ]
    );
    assert_eq!(plan.processes()[0].program, Some(program));
    assert!(
        plan.members[0]
            .data_dir
            .starts_with(dir.path().join(REAL_ETCD_DIR))
    );

    options.etcd = Some("10.0.0.1:2379,http://10.0.0.2:2379".to_owned());
    let plan = Plan::new(&options).unwrap();
    assert_eq!(names(&plan), ["services1", "services2", "services3"]);
    let endpoints = "--endpoints=http://10.0.0.1:2379,http://10.0.0.2:2379";
    assert!(
        plan.processes()[0]
            .args
            .iter()
            .any(|word| word == endpoints)
    );

    options.etcd = Some("/no/such/program".to_owned());
    let error = Plan::new(&options).unwrap_err().to_string();
    assert!(error.contains("found no such program"), "{error}");
    for (endpoint, reason) in [
        ("https://ann:secret@a:2379", "without users"),
        ("https://ann:secret,x@a:2379", "must be written as %2C"),
    ] {
        options.etcd = Some(endpoint.to_owned());
        let error = Plan::new(&options).unwrap_err().to_string();
        assert!(
            error.contains(reason) && !error.contains("secret"),
            "{error}"
        );
    }
}

#[test]
fn gateways_share_a_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path(), None);
    options.tls = true;
    let plan = Plan::new(&options).unwrap();
    plan.prepare().unwrap();
    assert_eq!(plan.services[1].gateway_url(), "https://localhost:8081");

    let file = |name: &str| dir.path().join("tls").join(name);
    let expected = format!("curl --cacert {}", file("ca.pem").display());
    assert_eq!(plan.services[1].curl(), expected);

    for process in plan.processes() {
        for (flag, name) in [("cert", "localhost.pem"), ("key", "localhost.key")] {
            assert!(file(name).is_file());
            let word = format!("--gateway-tls-{flag}={}", file(name).display());
            assert!(process.args.contains(&word), "{:?}", process.args);
        }
    }
}

#[test]
fn members_only_runs_plain_servers() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path(), Some(1));
    options.members_only = true;
    let plan = Plan::new(&options).unwrap();
    assert_eq!(plan.processes()[0].args[0], "server");
    assert!(plan.services.is_empty());
}

#[test]
fn each_process_gets_its_own_address_id_and_cache_file() {
    let dir = tempfile::tempdir().unwrap();
    let flags = [
        "--insecure",
        "--user-listen=:7000",
        "--user-advertise=localhost:7100",
        "--user-id=ann",
        "--cache-file=cache/known.json",
        "--nacos",
    ];
    let plan = Plan::new(&with_flags(dir.path(), &flags)).unwrap();
    assert_eq!(plan.services[1].url(1), "grpc://127.0.0.1:7001");

    let args = plan.services[1].args();
    for word in [
        "--user-listen=0.0.0.0:7001",
        "--user-advertise=localhost:7101",
        "--user-id=ann-2",
        "--cache-file=cache/known-2.json",
        "--gateway-admin-listen=127.0.0.1:9581",
        "--gateway-nacos-listen=127.0.0.1:8849",
    ] {
        assert!(args.iter().any(|found| found == word), "{word} in {args:?}");
    }
}

#[test]
fn settings_that_do_not_fit_together_are_reported_before_the_start() {
    let dir = tempfile::tempdir().unwrap();
    for (flags, reason) in [
        (&["--gateway-listen=:8080"][..], "--insecure"),
        (&["--gateway-admin-listen=:9580"], "--insecure"),
        (&["--gateway-nacos"], "--gateway-nacos-listen"),
        (&["--members-only", "--language=en"], "starts no services"),
        (
            &["--tls", "--gateway-listen=127.0.0.2:8080"],
            "for localhost",
        ),
    ] {
        let error = Plan::new(&with_flags(dir.path(), flags)).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn a_cluster_with_data_keeps_its_ports() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let plan = |port| Plan::new(&with_flags(dir.path(), &["--first-port", port]));
    plan("2379").unwrap().prepare().unwrap();
    plan("3379").unwrap().prepare().unwrap();
    fs::create_dir(path("infra1.etcd/member")).unwrap();
    let error = plan("2379").unwrap_err().to_string();
    assert!(error.contains("use --first-port 3379"), "{error}");

    // The directory of an earlier release.
    fs::remove_file(path("first-port")).unwrap();
    assert!(plan("2379").is_ok());
    let line = r#"{"member-initialized":false,"listen-client-urls":["http://127.0.0.1:3379"],"initial-cluster-state":"new"}"#;
    fs::write(path("infra1.log"), line).unwrap();
    assert!(plan("2379").is_err() && plan("3379").is_ok());
}

#[test]
fn each_gateway_gets_its_own_admin_port() {
    let dir = tempfile::tempdir().unwrap();
    let ports = |flag: &str| {
        let plan = Plan::new(&with_flags(dir.path(), &[flag])).unwrap();
        let ports = plan
            .services
            .iter()
            .map(|own| own.admin_address().unwrap().port);
        ports.collect::<Vec<_>>()
    };
    assert_eq!(ports("--http-port=8000"), [9500, 9501, 9502]);
    assert_eq!(ports("--port-offset=10000"), [19580, 19581, 19582]);
    assert_eq!(
        ports("--gateway-admin-listen=127.0.0.1:7000"),
        [7000, 7001, 7002]
    );

    let free = ports("--http-port=0");
    assert!(!free.contains(&0) && free[0] != free[1], "{free:?}");
}
