//! A member with the variables of the images. `tests/operations/guest` runs the images themselves.

use std::{fs, process::Command};

use crate::{
    RunningProgram,
    member::{Member, READY, succeed},
    output, stderr,
};

#[test]
fn entrypoint_takes_commands_and_the_flags_of_a_member() {
    let file = fs::read_to_string(framework::root().join("cluster/Dockerfile")).unwrap();
    let (_, list) = file.rsplit_once("ENTRYPOINT").unwrap();
    let list = list
        .replace("\\\n", "")
        .replace("/usr/local/bin/catena", "echo");
    let words: Vec<String> = serde_json::from_str(&list).unwrap();

    for (arguments, expected) in [
        (&[][..], "server"),
        (&["-name", "a  b"], "server -name a  b"),
        (&["dev"], "dev"),
        (&["catena", "version"], "version"),
    ] {
        let called = succeed(Command::new(&words[0]).args(&words[1..]).args(arguments));
        assert_eq!(called.trim_end(), expected);
    }
}

/// Authentication can be enabled only when all members have started.
#[test]
fn new_store_serves_nobody_before_it_requires_its_password() {
    let dir = tempfile::tempdir().unwrap();
    let members = ["a", "b", "c"].map(|name| Member::new(dir.path(), name));
    let start = |member: &Member| {
        let mut command = member.command();
        command.arg(Member::initial_cluster(&members));
        RunningProgram::start(command.env("ETCD_ROOT_PASSWORD", "correct-horse"))
    };

    let mut quorum = [start(&members[0]), start(&members[1])];
    quorum[0].wait_for(READY);
    let mut early =
        RunningProgram::start(&mut members[0].etcdctl(&["--dial-timeout=60s", "put", "a", "b"]));
    quorum[0].wait_for("clients wait");

    let _third = start(&members[2]);
    assert!(!early.wait().success());
    let read = [
        "--dial-timeout=60s",
        "--user=root:correct-horse",
        "get",
        "a",
    ];
    assert_eq!(succeed(&mut members[0].etcdctl(&read)), "");
    assert!(!quorum[0].seen.concat().contains("correct-horse"));
}

#[test]
fn new_store_does_not_hide_the_one_in_the_volume() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("member/wal")).unwrap();
    for command in ["server --data-dir=new", "run chat --registry=embedded"] {
        let refused = output(
            crate::catena()
                .args(command.split(' '))
                .env("IN_CATENA_IMAGE", "catena")
                .current_dir(&dir),
        );
        assert!(stderr(&refused).contains("set --data-dir"), "{refused:?}");
    }
}

#[test]
fn variables_of_bitnami_work_or_stop_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    for (name, value) in [
        ("ALLOW_NONE_AUTHENTICATION", "no"),
        ("ETCD_ROOT_PASSWORD", ""),
        ("ETCD_START_FROM_SNAPSHOT", "Yes"),
        ("ETCD_CFG_CLIENT_CERT_AUTH", "true"),
    ] {
        let refused = output(
            member
                .command()
                .env("IN_CATENA_IMAGE", "etcd")
                .env(name, value),
        );
        assert!(
            !refused.status.success() && stderr(&refused).contains(name),
            "{refused:?}"
        );
    }

    let mut private = RunningProgram::start(member.command().env("IN_CATENA_IMAGE", "etcd"));
    private.wait_for("set --listen-client-urls http://0.0.0.0:2379");
}

#[test]
fn own_start_script_sets_up_authentication() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("password");
    fs::write(&file, "one").unwrap();

    for (name, variable) in [
        ("a", ("ETCD_ROOT_PASSWORD", "one")),
        ("b", ("ETCD_ROOT_PASSWORD_FILE", file.to_str().unwrap())),
    ] {
        let member = Member::new(dir.path(), name);
        let mut running = RunningProgram::start(member.command().envs([
            ("IN_CATENA_IMAGE", "etcd"),
            ("ALLOW_NONE_AUTHENTICATION", "no"),
            ("CATENA_OWN_AUTH_SETUP", "yes"),
            ("ETCD_CFG_NAME", ""),
            variable,
        ]));
        running.wait_for("ready to serve client requests");
        succeed(&mut member.etcdctl(&["user", "add", "root:two"]));
    }
}

/// Slow machines need such a timeout. The leader waits that long for the added member before it answers it.
#[test]
fn added_member_gets_its_place_with_a_long_election_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let members = ["a", "b"].map(|name| Member::new(dir.path(), name));
    let timeout = "--election-timeout=11000";
    let _first = members[0].start(&[timeout]);

    let peer_url = format!("--peer-urls=http://127.0.0.1:{}", members[1].peer_port);
    succeed(&mut members[0].etcdctl(&["member", "add", "b", &peer_url]));
    let cluster = Member::initial_cluster(&members);
    let _second = members[1].start(&[
        timeout,
        "--auto-heal",
        "--initial-cluster-state=existing",
        &cluster,
    ]);

    assert!(!succeed(&mut members[1].etcdctl(&["member", "list"])).contains("unstarted"));
}

#[test]
fn variable_that_asks_for_authentication_leaves_no_store_open() {
    let dir = tempfile::tempdir().unwrap();
    let port = framework::free_port_range(2);
    let half_open = format!(
        "server --cert-file=a.pem --key-file=a.key --trusted-ca-file=ca.pem --client-cert-auth \
         --listen-client-urls=https://127.0.0.1:{port},http://0.0.0.0:{} \
         --advertise-client-urls=https://127.0.0.1:{port}",
        port + 1
    );

    for (command, name, value) in [
        (half_open.as_str(), "ALLOW_NONE_AUTHENTICATION", "no"),
        ("up", "ALLOW_NONE_AUTHENTICATION", "no"),
        ("up", "ETCD_ROOT_PASSWORD", "correct-horse"),
        ("up", "ETCD_ROOT_PASSWORD_FILE", "password"),
    ] {
        let refused = output(
            crate::catena()
                .args(command.split(' '))
                .env(name, value)
                .current_dir(&dir),
        );
        assert!(
            !refused.status.success() && stderr(&refused).contains(name),
            "{refused:?}"
        );
    }
}
