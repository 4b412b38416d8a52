//! The units, and what a process tells systemd. `tests/operations/guest` runs them under the real one.

use std::{fs, os::unix::net::UnixDatagram, process::Command};

use serde_json::{Value, json};

use crate::{
    RunningProgram, STEP_TIMEOUT, catena,
    member::{Member, succeed},
};

#[test]
fn units_have_the_same_sandbox_unless_they_start_programs() {
    let read = |path| fs::read_to_string(path).unwrap();
    let sandbox = read(framework::root().join("crates/deploy/src/decide/sandbox.conf"));
    assert!(read(framework::root().join("cluster/catena.service")).contains(&sandbox));

    let dir = tempfile::tempdir().unwrap();
    let cluster = dir.path().join("catena-cluster");
    let unit = || read(cluster.join("machines/10.0.0.1/catena-member.service"));
    succeed(
        catena()
            .args(["cluster", "init", "--hosts=10.0.0.1"])
            .current_dir(&dir),
    );
    assert!(unit().contains(&sandbox));

    fs::create_dir_all(cluster.join("files")).unwrap();
    fs::write(cluster.join("files/commands.yaml"), "{}").unwrap();
    let description =
        read(cluster.join("cluster.toml")) + "[settings.scaler]\ncommands = 'commands.yaml'";
    fs::write(cluster.join("cluster.toml"), description).unwrap();
    succeed(catena().args(["cluster", "update"]).current_dir(&dir));
    assert!(!unit().contains("SystemCallFilter"));
}

/// After `STOPPING=1`, systemd would kill the healed member. The store has authentication, which its alarm must pass.
#[test]
fn process_that_heals_says_no_stop_and_takes_writes_again() {
    let dir = tempfile::tempdir().unwrap();
    let socket = UnixDatagram::bind(dir.path().join("notify")).unwrap();
    socket.set_read_timeout(Some(STEP_TIMEOUT)).unwrap();
    let wait_until_ready = || loop {
        let mut buffer = [0; 1024];
        let length = socket.recv(&mut buffer).unwrap();
        assert_ne!(&buffer[..length], b"STOPPING=1");
        if &buffer[..length] == b"READY=1" {
            break;
        }
    };

    let members = ["a", "b", "c"].map(|name| Member::new(dir.path(), name));
    let password = dir.path().join("password");
    fs::write(&password, "secret").unwrap();
    let flags = [
        "--auto-heal",
        "--root-password-file",
        password.to_str().unwrap(),
        &Member::initial_cluster(&members),
    ];
    let _others = [1, 2].map(|index| RunningProgram::start(members[index].command().args(flags)));
    let mut process = RunningProgram::start(
        catena()
            .args(["run", "chat", "--registry=embedded"])
            .args(members[0].command().args(flags).get_args().skip(1))
            .env("NOTIFY_SOCKET", dir.path().join("notify")),
    );
    wait_until_ready();

    let post = |member: &Member, method: &str, token: &str, body: Value| -> Value {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "-d", &body.to_string()])
            .args(["-H", &format!("authorization: {token}")])
            .arg(format!(
                "http://127.0.0.1:{}/v3/{method}",
                member.client_port
            ));
        serde_json::from_str(&succeed(&mut curl)).unwrap()
    };
    let login = post(
        &members[0],
        "auth/authenticate",
        "",
        json!({"name": "root", "password": "secret"}),
    );
    let token = login["token"].as_str().unwrap();
    let alarm =
        json!({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": login["header"]["member_id"]});
    post(&members[1], "maintenance/alarm", token, alarm);

    process.wait_for("has replaced itself");
    wait_until_ready();
    post(&members[0], "kv/put", token, json!({"key": "YQ=="}));
}
