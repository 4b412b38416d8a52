//! `catena up` and `catena dev`, and commands that use their store.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener, TcpStream},
    path::Path,
    process::Command,
};

use framework::{free_port_range, http_request};

use crate::{
    RunningProgram, catena, is_running, output, signal, stderr, stdout, under_name, wait_until,
};

/// The ports of three members that `catena up` starts. If there is no room for its usual distances, it
/// uses consecutive ports.
const MEMBER_PORTS: u16 = 6;

fn up(data_dir: &Path, port: u16) -> Command {
    let [http, grpc] = [(); 2].map(|()| free_port_range(3).to_string());
    let mut command = catena();
    command
        .args(["up", "--first-port", &port.to_string()])
        .args(["--http-port", &http, "--grpc-port", &grpc, "--data-dir"])
        .arg(data_dir);
    command
}

/// The process id in `infra1 is ready (pid 1234, after 0.1 s)`.
fn pid_in(line: &str) -> u32 {
    let (_, rest) = line.split_once("(pid ").unwrap();
    rest.split(',').next().unwrap().parse().unwrap()
}

/// Waits until all three members are ready. Returns their process ids.
fn all_ready(running: &mut RunningProgram) -> Vec<u32> {
    running.wait_for("All members are ready");
    let ready = running
        .seen
        .iter()
        .filter(|line| line.contains("is ready (pid"));
    ready.map(|line| pid_in(line)).collect()
}

#[test]
fn a_cluster_survives_the_death_of_a_member_and_continues_with_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let port = free_port_range(MEMBER_PORTS);
    let mut running = RunningProgram::start(&mut up(&data, port));
    let pids = all_ready(&mut running);
    assert_eq!(pids.len(), 3);
    running.wait_for(&format!("--endpoints=127.0.0.1:{port}"));
    running.wait_for("Ctrl-C stops");
    let too_long = running.seen.iter().find(|line| line.chars().count() > 100);
    assert_eq!(too_long, None);

    signal(pids[1], "KILL");
    let line = running.wait_for("died (signal: 9");
    let name = line.split(' ').next().unwrap().to_owned();
    let again = pid_in(&running.wait_for(&format!("{name} is ready (pid")));
    assert_ne!(again, pids[1]);

    running.signal("INT");
    running.wait_for("the cluster is stopped");
    assert_eq!(running.wait().code(), Some(0));
    assert!(![again, pids[0], pids[2]].into_iter().any(is_running));

    let mut running = RunningProgram::start(&mut up(&data, port));
    running.wait_for("restarting the cluster of 3 members");
    all_ready(&mut running);
    running.signal("TERM");
    assert_eq!(running.wait().code(), Some(0));
    for name in ["infra1", "infra2", "infra3"] {
        assert!(data.join(format!("{name}.etcd")).is_dir());
        assert!(data.join(format!("{name}.log")).is_file());
    }
}

/// The status of a request to a gateway.
#[tokio::main(flavor = "current_thread")]
async fn status_of(gateway: &str, method: &str, path: &str, body: &str) -> u16 {
    let response = http_request(gateway, method, path, body).await;
    response.unwrap().status
}

#[test]
fn ready_means_that_the_services_have_their_own_databases() {
    let dir = tempfile::tempdir().unwrap();
    let [data, copy] = ["data", "copy"].map(|name| dir.path().join(name));
    let (port, http) = (free_port_range(MEMBER_PORTS), free_port_range(1));
    let start = |data: &Path| {
        let mut command = catena();
        command.args(["up", "--members=1", &format!("--first-port={port}")]);
        let grpc = format!("--grpc-port={}", free_port_range(1));
        command.args([&format!("--http-port={http}"), &grpc, "--data-dir"]);
        RunningProgram::start(command.arg(data))
    };
    let gateway = format!("127.0.0.1:{http}");
    let mut running = start(&data);
    let pid = all_ready(&mut running)[0];
    let alice = r#"{"name":"Alice","email":"alice@example.com"}"#;
    assert_eq!(status_of(&gateway, "POST", "/users", alice), 201);

    // The copy has the claims of a process that has crashed.
    running.signal("STOP");
    signal(pid, "KILL");
    drop(running);
    wait_until("the member has ended", || !is_running(pid));
    let copied = output(Command::new("cp").arg("-a").args([&data, &copy]));
    assert!(copied.status.success(), "{copied:?}");
    let mut running = start(&copy);
    all_ready(&mut running);
    assert_eq!(status_of(&gateway, "GET", "/users/1", ""), 200);
    running.signal("INT");
    assert_eq!(running.wait().code(), Some(0));

    fs::remove_file(copy.join("users.db")).unwrap();
    let mut running = start(&copy);
    let refusal = running.wait_for("run `catena ");
    assert!(!running.seen.iter().any(|line| line.contains("is ready")));
    let (_, command) = refusal.split_once("run `catena ").unwrap();
    let mut replace = catena();
    replace.args(command.trim_end_matches('`').split(' '));
    let replaced = output(replace.arg(format!("--endpoints=127.0.0.1:{port}")));
    assert!(stdout(&replaced).contains("user now uses"), "{replaced:?}");
    all_ready(&mut running);
    assert_eq!(status_of(&gateway, "GET", "/users/1", ""), 404);
}

/// An upgrade replaces the file of the program while the cluster is running.
#[test]
fn a_member_is_restarted_after_the_program_was_replaced() {
    // Below the target directory, because hard links must be in the same file system.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = dir.path().join("catena");
    let install = || fs::hard_link(framework::catena_binary(), &program).unwrap();
    install();

    let mut command = under_name(&program);
    command
        .args(["up", "--members", "1", "--members-only", "--first-port"])
        .arg(free_port_range(2).to_string())
        .arg("--data-dir")
        .arg(dir.path().join("data"));

    let mut running = RunningProgram::start(&mut command);
    let pid = pid_in(&running.wait_for("infra1 is ready (pid"));
    fs::remove_file(&program).unwrap();
    install();
    signal(pid, "KILL");
    running.wait_for("died (signal: 9");
    running.wait_for("infra1 is ready (pid");
}

#[test]
fn member_that_cannot_start_is_reported_with_its_error() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let port = free_port_range(MEMBER_PORTS);
    let mut running = RunningProgram::start(up(&data, port).args(["--members", "1"]));
    running.wait_for("All members are ready");
    running.signal("INT");
    assert_eq!(running.wait().code(), Some(0));

    fs::write(data.join("infra1.etcd/member/identity"), "damaged").unwrap();
    let mut running = RunningProgram::start(&mut up(&data, port));
    running.wait_for("infra1 died (exit status: 1)");
    let line = running.wait_for("its last error: ");
    assert!(line.contains("failed to start: "), "{line}");
}

#[test]
fn damaged_member_gets_commands_for_users_of_up() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let port = free_port_range(MEMBER_PORTS);
    let mut running = RunningProgram::start(&mut up(&data, port));
    all_ready(&mut running);
    running.signal("INT");
    assert_eq!(running.wait().code(), Some(0));

    let damaged = data.join("infra2.etcd");
    fs::write(damaged.join("member/identity"), [1, 1]).unwrap();
    let mut running = RunningProgram::start(&mut up(&data, port));
    let line = running.wait_for("infra2 can no longer take part in the cluster");
    assert!(line.contains("identity file is damaged"), "{line}");
    running.wait_for(&format!("rm -rf {}", damaged.display()));
    running.wait_for("run the same command again");
    let seen = running.seen.join("\n");
    assert!(!seen.contains("--initial-cluster-state"), "{seen}");
}

#[test]
fn no_member_outlives_a_killed_supervisor() {
    let dir = tempfile::tempdir().unwrap();
    let mut running = RunningProgram::start(&mut up(
        &dir.path().join("data"),
        free_port_range(MEMBER_PORTS),
    ));
    let pids = all_ready(&mut running);
    running.signal("KILL");
    running.wait();
    wait_until("the members end", || {
        !pids.iter().any(|pid| is_running(*pid))
    });
}

#[test]
fn ports_in_use_are_named_and_nothing_is_started() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let port = free_port_range(MEMBER_PORTS);
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 2)).unwrap();
    let refused = output(&mut up(&data, port));
    assert_eq!(refused.status.code(), Some(1));
    let message = stderr(&refused);
    assert!(
        message.contains(&format!("port {} (infra2, clients) is in use", port + 2)),
        "{message}"
    );
    assert!(message.contains("nothing was started"), "{message}");
    assert!(!data.exists());
}

#[test]
fn wrong_numbers_of_members_are_refused() {
    for number in ["0", "8", "three"] {
        let refused = output(catena().args(["up", "--members", number]));
        assert_eq!(refused.status.code(), Some(2), "{number}");
    }
}

#[test]
fn members_do_not_inherit_etcd_variables() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = up(&dir.path().join("data"), free_port_range(MEMBER_PORTS));
    let mut running =
        RunningProgram::start(command.args(["--members", "1"]).env("ETCD_NAME", "other"));
    running.wait_for("All members are ready");
}

#[test]
fn dev_deletes_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_port_range(2);
    let (client, peer) = (port.to_string(), (port + 1).to_string());
    let [http, grpc] = [(); 2].map(|()| free_port_range(3).to_string());
    let mut command = catena();
    command
        .args(["dev", "--client-port", &client, "--peer-port", &peer])
        .args(["--http-port", &http, "--grpc-port", &grpc])
        .env("TMPDIR", dir.path());

    let mut running = RunningProgram::start(&mut command);
    running.wait_for("dev is ready on http://127.0.0.1:");
    assert!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok());
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);

    running.signal("TERM");
    assert_eq!(running.wait().code(), Some(0));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

/// Starts `catena dev` on free ports, with its data in `dir`. Also returns the store's address.
fn dev(dir: &Path) -> (RunningProgram, String) {
    let mut command = catena();
    command.arg("dev").env("TMPDIR", dir);
    for port in ["--client-port", "--peer-port", "--http-port", "--grpc-port"] {
        command.args([port, "0"]);
    }
    let mut running = RunningProgram::start(&mut command);
    let line = running.wait_for("dev is ready on http://");
    let (_, address) = line.split_once("http://").unwrap();
    let address = address.split(' ').next().unwrap().to_owned();
    (running, address)
}

#[test]
fn dev_prints_the_port_that_it_selected() {
    let dir = tempfile::tempdir().unwrap();
    let (_running, address) = dev(dir.path());
    assert!(TcpStream::connect(address).is_ok());
}

#[test]
fn watches_end_when_nobody_reads_their_output() {
    let dir = tempfile::tempdir().unwrap();
    let (_running, address) = dev(dir.path());
    for resource in ["svc", "config"] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut watch = catena();
        watch.args(["ctl", resource, "watch", "user"]);
        watch.env("CATENA_ENDPOINTS", &address).stdout(writer);
        assert_eq!(watch.status().unwrap().code(), Some(0), "{resource}");
    }
}

#[test]
fn documents_are_explained_only_for_services_that_follow_them() {
    let dir = tempfile::tempdir().unwrap();
    let (_running, address) = dev(dir.path());
    let run = |args: &[&str]| {
        let done = output(catena().args(args).env("CATENA_ENDPOINTS", &address));
        assert!(done.status.success(), "{args:?}: {}", stderr(&done));
        stdout(&done)
    };

    let path = dir.path().join("app.toml");
    let document = path.to_str().unwrap();
    let set_level = |service: &str, level: &str| {
        fs::write(&path, format!("log-level = '{level}'\n")).unwrap();
        run(&["ctl", "config", "put", service, "app.toml", document]);
    };

    let check_level = |services: &[&str], expected: &str| {
        let explained = run(&[&["config", "explain", "--live"][..], services].concat());
        let mut rows = explained.lines().map(str::split_whitespace);
        let level = rows.find_map(|mut row| (row.next()? == "log-level").then(|| row.next())?);
        assert_eq!(level, Some(expected), "{explained}");
    };
    for (service, expected) in [("user", "error"), ("chat", "info")] {
        set_level(service, "error");
        check_level(&[service], expected);
    }

    // The most verbose level applies to all services of a process.
    check_level(&["user", "gateway"], "info");
    set_level("gateway", "debug");
    check_level(&["user", "gateway"], "debug");
}

#[test]
fn a_store_with_tls_accepts_only_clients_with_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("the data");
    let port = free_port_range(MEMBER_PORTS);
    let mut running = RunningProgram::start(up(&data, port).arg("--store-tls"));
    all_ready(&mut running);
    let source = running.wait_for("store-tls/env");
    let succeeds = |line: &str| {
        let script = format!("{source} && {line}");
        let mut shell = under_name(Path::new("sh"));
        let shell = shell.args(["-c", &script]).arg(framework::catena_binary());
        output(shell).status.success()
    };
    let put = &format!(r#""$0" etcdctl put greeting hello --endpoints=127.0.0.1:{port}"#);
    wait_until("a put succeeds", || succeeds(put));
    wait_until("ctl connects", || succeeds(r#""$0" ctl svc ls"#));
    let doctor = r#""$0" doctor chat | grep 'serves linearizable reads'"#;
    wait_until("doctor connects", || succeeds(doctor));
    assert!(!succeeds(&format!("unset ETCDCTL_CERT ETCDCTL_KEY; {put}")));
    running.signal("INT");
    assert_eq!(running.wait().code(), Some(0));

    let refusal = stderr(&output(&mut up(&data, port)));
    assert!(refusal.contains("add --store-tls"), "{refusal}");

    // Clients keep trusting the cluster after a restart.
    let authority = fs::read(data.join("store-tls/ca.pem")).unwrap();
    let mut running = RunningProgram::start(up(&data, port).arg("--store-tls"));
    all_ready(&mut running);
    wait_until("a put succeeds", || succeeds(put));
    assert_eq!(fs::read(data.join("store-tls/ca.pem")).unwrap(), authority);
    running.signal("INT");
    assert_eq!(running.wait().code(), Some(0));

    fs::remove_dir_all(data.join("store-tls")).unwrap();
    let refusal = stderr(&output(up(&data, port).arg("--store-tls")));
    assert!(refusal.contains("leave out --store-tls"), "{refusal}");
}

#[test]
fn up_keeps_the_engine_of_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_port_range(MEMBER_PORTS);
    for flags in [&["--members=1", "--storage-engine=sled"][..], &[]] {
        let mut running = RunningProgram::start(up(dir.path(), port).args(flags));
        running.wait_for("All members are ready");
        running.signal("TERM");
        assert_eq!(running.wait().code(), Some(0));
    }

    let refused = output(up(dir.path(), port).arg("--storage-engine=redb"));
    let error = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(error.lines().count(), 1, "{error}");
    assert!(
        error.contains("sled: leave out --storage-engine"),
        "{error}"
    );
    assert!(refused.stdout.is_empty());
}

#[test]
fn browser_finds_the_console_until_a_route_takes_the_root() {
    let dir = tempfile::tempdir().unwrap();
    let (mut running, store) = dev(dir.path());
    let mut address_after = |label: &str| {
        let line = running.wait_for(label);
        line.rsplit(' ').next().unwrap().trim().to_owned()
    };
    let console = address_after("Console: ");
    let root = address_after("Chat page: ").replace("/chat", "/");
    let get = |accept: &str| {
        let header = format!("accept: {accept}");
        let printed = output(Command::new("curl").args(["-s", "-H", &header, &root]));
        String::from_utf8(printed.stdout).unwrap()
    };

    let page = get("text/html,*/*");
    assert!(page.contains(&console) && page.contains("/docs"), "{page}");
    assert!(get("*/*").contains("ROUTE_NOT_FOUND"));

    let routes = dir.path().join("routes.yaml");
    fs::write(
        &routes,
        "gateway: { routes: [{ path: /, status: 200, body: own }] }",
    )
    .unwrap();
    let mut put = catena();
    put.args(["ctl", "config", "put", "gateway", "routes.yaml"])
        .arg(routes);
    assert!(output(put.env("CATENA_ENDPOINTS", store)).status.success());
    crate::wait_until("the route applies", || get("text/html") == "own");
}
