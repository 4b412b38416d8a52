//! The settings, the language and the ports of the services in `catena up` and `catena dev`.

use std::{
    fs,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::Command,
};

use framework::free_port_range;

use crate::{RunningProgram, catena, output, stderr, stdout, wait_until};

const COMMANDS: [&str; 2] = ["up", "dev"];

/// `up` with one member, or `dev`, in `dir` and without a locale. Also returns the store's address.
fn local(name: &str, dir: &Path) -> (Command, String) {
    let port = free_port_range(2);
    let mut command = catena();
    command.args([name, "--http-port=0", "--grpc-port=0"]);
    command
        .current_dir(dir)
        .env("TMPDIR", dir)
        .env("LC_ALL", "C");
    match name {
        "up" => command.args(["--members=1", &format!("--first-port={port}")]),
        _ => command.args(["--peer-port=0", &format!("--client-port={port}")]),
    };
    (command, format!("127.0.0.1:{port}"))
}

/// The address in the next line that contains `text`.
fn address(running: &mut RunningProgram, text: &str) -> String {
    let line = running.wait_for(text);
    let (_, rest) = line.split_once("http://").unwrap();
    rest.split('/').next().unwrap().to_owned()
}

/// Repeats a GET request until its response, with the head, is as expected.
fn wait_for_response(address: &str, path: &str, is_expected: impl Fn(&str) -> bool) {
    wait_until(&format!("{path} has the expected response"), || {
        let mut stream = TcpStream::connect(address).unwrap();
        let request =
            format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).is_ok() && is_expected(&response)
    });
}

fn is_english_error(response: &str) -> bool {
    response.starts_with("HTTP/1.1 404") && response.is_ascii()
}

fn is_chinese_error(response: &str) -> bool {
    response.starts_with("HTTP/1.1 404") && !response.is_ascii()
}

#[test]
fn flags_variables_and_the_locale_reach_the_services() {
    for name in COMMANDS {
        let dir = tempfile::tempdir().unwrap();
        let (mut command, store) = local(name, dir.path());
        let nacos = format!("127.0.0.1:{}", framework::free_port());
        command
            .args(["--gateway-nacos-listen", &nacos])
            .env("LC_ALL", "zh_CN.UTF-8");

        let mut running = RunningProgram::start(command.env("CATENA_USER_LAYOUTS", "plain"));
        let gateway = address(&mut running, "Chat page:");
        wait_for_response(&gateway, "/users/1", is_chinese_error);
        let instances = "/nacos/v1/ns/instance/list?serviceName=user";
        wait_for_response(&nacos, instances, |it| it.starts_with("HTTP/1.1 200"));

        let get = [
            "etcdctl",
            "get",
            "--prefix",
            "/services/user/",
            "--endpoints",
            &store,
        ];

        wait_until("the user service is in the plain layout", || {
            stdout(&output(catena().args(get))).contains("127.0.0.1:")
        });
    }
}

#[test]
fn without_a_locale_errors_are_english() {
    for name in COMMANDS {
        let dir = tempfile::tempdir().unwrap();
        let mut running = RunningProgram::start(&mut local(name, dir.path()).0);
        let gateway = address(&mut running, "Chat page:");
        wait_for_response(&gateway, "/users/1", is_english_error);
    }
}

#[test]
fn setting_that_cannot_apply_is_refused_before_the_start() {
    for name in COMMANDS {
        let dir = tempfile::tempdir().unwrap();
        let refused = output(local(name, dir.path()).0.arg("--scaler-interval=1s"));
        assert_eq!(refused.status.code(), Some(1));
        let message = stderr(&refused);
        assert!(message.contains("`catena run scaler`"), "{message}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}

#[test]
fn commands_that_start_together_get_different_ports() {
    let dir = tempfile::tempdir().unwrap();
    let mut both = COMMANDS.map(|name| RunningProgram::start(&mut local(name, dir.path()).0));
    for line in ["Console:", "OTLP over gRPC or HTTP): "] {
        let addresses = both.each_mut().map(|running| address(running, line));
        assert_ne!(addresses[0], addresses[1]);
        for address in addresses {
            wait_for_response(&address, "/healthz", |it| it.starts_with("HTTP/1.1 200"));
        }
    }
}

#[test]
fn last_error_of_a_member_is_reported_with_console_logs() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("catena-data/infra1.etcd/member")).unwrap();
    fs::write(
        dir.path().join("catena-data/infra1.etcd/member/identity"),
        "damaged",
    )
    .unwrap();
    let mut running = RunningProgram::start(local("up", dir.path()).0.arg("--log-format=console"));
    running.wait_for("its last error: failed to start: ");
}

/// The collector raises its alerts about the store from these gauges.
#[test]
fn disk_and_quota_of_a_store_with_tls_are_measured() {
    let is_measured = |metrics: &str| {
        ["catena_store_disk_size_bytes ", "catena_store_quota_bytes "]
            .iter()
            .all(|name| {
                let value = metrics.lines().find_map(|line| line.strip_prefix(name));
                value.is_some_and(|value| value != "0")
            })
    };
    let dir = tempfile::tempdir().unwrap();
    let (mut command, store) = local("up", dir.path());
    let mut member = RunningProgram::start(command.arg("--store-tls"));
    wait_for_response(&address(&mut member, "Console:"), "/metrics", is_measured);

    let (mut command, _) = local("up", dir.path());
    // Other databases on the same store need another namespace.
    command.args(["--data-dir=remote", "--namespace=remote"]);
    command.arg(format!("--etcd=https://{store}"));
    for (flag, file) in [
        ("cacert", "ca.pem"),
        ("cert", "client.pem"),
        ("key", "client.key"),
    ] {
        command.arg(format!("--{flag}=catena-data/store-tls/{file}"));
    }
    let mut remote = RunningProgram::start(&mut command);
    wait_for_response(&address(&mut remote, "Console:"), "/metrics", is_measured);
}

#[test]
fn data_directory_may_contain_url_syntax() {
    let dir = tempfile::tempdir().unwrap();
    let mut running = RunningProgram::start(local("up", dir.path()).0.arg("--data-dir=a%20b?c"));
    running.wait_for("All members are ready");
    assert!(dir.path().join("a%20b?c/queue.db").is_file());
}

#[test]
fn up_fails_if_no_process_can_start() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    let (mut command, _) = local("up", dir.path());
    let mut running = RunningProgram::start(command.arg("--queue-url=sqlite:file/q.db"));
    running.wait_for("the cluster is stopped");
    assert_eq!(running.wait().code(), Some(1));
}

#[test]
fn flag_of_another_command_is_refused_with_its_name() {
    for (name, flag, advice) in [
        ("up", "--quota-backend-bytes", "use `catena run"),
        ("dev", "--data-dir", "use `catena up`"),
    ] {
        let message = stderr(&output(catena().args([name, flag, "1"])));
        assert!(message.contains(advice), "{message}");
    }
}

#[test]
fn dev_names_its_flags_if_a_port_of_the_store_is_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let (mut command, store) = local("dev", dir.path());
    let _taken = TcpListener::bind(store).unwrap();
    let message = stderr(&output(&mut command));
    assert!(
        message.contains("--client-port and --peer-port"),
        "{message}"
    );
}
