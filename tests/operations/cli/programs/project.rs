//! `catena dev` with a project's file.

use std::{fs, process::Command, time::Instant};

use framework::{free_port, http_get};
use tempfile::TempDir;

use crate::{RunningProgram, STEP_TIMEOUT, catena, is_running, output, stdout, wait_until};

const PROGRAM: &str = include_str!("program.py");

/// As with `go run`, each server is a child of its command.
const FILE: &str = "
config: config
programs:
  api: {command: [sh, -c, 'python3 main.py; exit $?'], dir: api, calls: [stock]}
  stock: {command: [sh, -c, 'python3 main.py; exit $?'], dir: stock}
";

const ROUTES: &str =
    "gateway: {routes: [{path: /api, service: api}, {path: /stock, service: api}]}";

struct Project(TempDir);

/// `catena dev`, when it is ready.
struct Dev {
    running: RunningProgram,
    gateway: String,
    store: String,
}

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        project.write("catena.yaml", FILE);
        project.write("api/main.py", PROGRAM);
        project.write("stock/main.py", PROGRAM);
        project.write("config/folder.yaml", "{name: team, services: [api]}");
        project.write("config/gateway/routes.yaml", ROUTES);
        project
    }

    fn write(&self, path: &str, content: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn command(&self) -> Command {
        let mut command = catena();
        // A killed `dev` leaves its data behind.
        command.current_dir(&self.0).env("TMPDIR", self.0.path());
        command.arg("dev");
        command
    }

    fn start(&self) -> Dev {
        let [gateway, store] = [free_port(), free_port()];
        let mut command = self.command();
        command.arg(format!("--http-port={gateway}"));
        command.arg(format!("--client-port={store}"));
        command.args(["--peer-port=0", "--collector-port=0", "--console-port=0"]);
        command.arg("--gateway-admin-listen=127.0.0.1:0");

        let mut running = RunningProgram::start(&mut command);
        running.wait_for("dev is ready");
        Dev {
            running,
            gateway: format!("127.0.0.1:{gateway}"),
            store: format!("--endpoints=127.0.0.1:{store}"),
        }
    }
}

impl Dev {
    /// The status and the body.
    #[tokio::main(flavor = "current_thread")]
    async fn get(&self, path: &str) -> (u16, String) {
        let response = http_get(&self.gateway, path).await.unwrap();
        (response.status, response.body)
    }

    /// Sends requests until the answer has changed. None may fail.
    fn expect_change(&self, path: &str, old: &str, new: &str) {
        let deadline = Instant::now() + STEP_TIMEOUT;
        while Instant::now() < deadline {
            let (status, body) = self.get(path);
            assert!(
                status == 200 && (body == old || body == new),
                "{status} {body}"
            );
            if body == new {
                return;
            }
        }
        panic!("{path} still answers {old}");
    }

    fn pids(&self) -> Vec<u32> {
        let lines = self.running.seen.iter();
        let pids = lines.filter_map(|line| line.split_once("| pid "));
        pids.map(|(_, pid)| pid.parse().unwrap()).collect()
    }
}

/// E3
#[test]
fn edit_restarts_only_its_program_and_fails_no_request() {
    let project = Project::new();
    let mut dev = project.start();
    let started = dev
        .running
        .seen
        .iter()
        .filter(|line| line.contains("is up"));
    let started: Vec<&str> = started.filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(started, ["stock", "api"]);
    assert_eq!(dev.get("/users").0, 404);
    let [stock, api] = dev.pids().try_into().unwrap();

    project.write("stock/main.py", &PROGRAM.replace("one", "two"));
    dev.expect_change("/stock", "one", "two");
    assert!(is_running(api) && !is_running(stock));
    project.write("api/main.py", &PROGRAM.replace("one", "three"));
    dev.expect_change("/api", "one", "three");

    let status = output(catena().args(["status", &dev.store]));
    assert!(!stdout(&status).contains("no instance"), "{status:?}");

    project.write("stock/main.py", "not Python at all");
    dev.running.wait_for("stock  | SyntaxError");
    dev.running.wait_for("stock  * has exited with code 1");
    assert_eq!(dev.get("/api"), (200, "three".to_owned()));
    project.write("stock/main.py", PROGRAM);
    dev.running.wait_for("stock  * is up");
    assert_eq!(dev.get("/stock"), (200, "one".to_owned()));
}

#[test]
fn edited_folder_is_applied_unless_it_has_a_fault() {
    let project = Project::new();
    let mut dev = project.start();
    project.write(
        "config/gateway/routes.yaml",
        &ROUTES.replace("service", "servcie"),
    );
    dev.running.wait_for("servcie");
    dev.running.wait_for("waiting for an edit");
    assert_eq!(dev.get("/api").0, 200);

    project.write(
        "config/gateway/routes.yaml",
        &ROUTES.replace("/api", "/new"),
    );
    dev.running.wait_for(": applied");
    assert_eq!(dev.get("/new").0, 200);
    assert_eq!(dev.get("/api").0, 404);
}

/// E4
#[test]
fn no_process_outlives_dev() {
    for signal in ["INT", "KILL"] {
        let project = Project::new();
        let mut dev = project.start();
        let pids = dev.pids();
        assert_eq!(pids.len(), 2);

        dev.running.signal(signal);
        let status = dev.running.wait();
        let have_ended = || !pids.iter().copied().any(is_running);
        if signal == "INT" {
            assert!(status.success() && have_ended());
        }
        wait_until("the programs have ended", have_ended);
    }
}

/// Each command waits for the other one, so both systems run at the same time.
#[test]
fn two_commands_run_side_by_side_and_return_their_codes() {
    let project = Project::new();
    let runs = [("a", "b", 0), ("b", "a", 7)].map(|(own, other, code)| {
        let script = format!(
            "touch {own}; until [ -e {other} ]; do sleep 0.1; done; \
             echo \"got $(curl -s --noproxy '*' $GATEWAY_URL/stock)\"; exit {code}"
        );
        let running = RunningProgram::start(project.command().args(["--", "sh", "-c", &script]));
        (running, code)
    });
    for (mut running, code) in runs {
        running.wait_for("got one");
        assert_eq!(running.wait().code(), Some(code));
    }
}

#[test]
fn command_does_not_reach_the_store_that_the_shell_names() {
    let mut command = catena();
    command
        .env("ETCDCTL_ENDPOINTS", "https://127.0.0.1:1")
        .env("ETCDCTL_CERT", "/none");
    command
        .args(["dev", "--gateway-built-in=none", "--"])
        .arg(framework::catena_binary());
    let done = output(command.args(["etcdctl", "put", "a", "1"]));
    assert_eq!(stdout(&done), "OK\n", "{done:?}");
}

#[test]
fn command_does_not_run_if_a_program_fails() {
    let project = Project::new();
    project.write("stock/main.py", "not Python at all");
    let mut running = RunningProgram::start(project.command().args(["--", "true"]));
    running.wait_for("these programs have exited: stock");
    assert_eq!(running.wait().code(), Some(1));
}
