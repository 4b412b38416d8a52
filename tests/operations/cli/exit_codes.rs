//! No command exits with 0 without having done its work. The commands are read from the help texts.

use std::{fs::File, os::unix::fs::symlink, process::Stdio};

use framework::free_port;
use tempfile::TempDir;

use crate::{catena, output, stderr, stdout, under_name};

/// Commands that need neither an argument nor a store.
const SELF_CONTAINED: [&str; 6] = [
    "catena config explain",
    "catena man",
    "catena version",
    "etcdctl options",
    "etcdctl version",
    "etcdutl version",
];

/// Commands that would use default ports.
const NOT_RUN: [&str; 6] = [
    "catena demo",
    "catena dev",
    "catena doctor",
    "catena run",
    "catena server",
    "catena up",
];

/// The program under all its names, with the endpoint of a store that is down.
struct Programs {
    dir: TempDir,
    endpoint: String,
}

impl Programs {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        for name in ["catena", "etcdctl", "etcdutl"] {
            symlink(framework::catena_binary(), dir.path().join(name)).unwrap();
        }
        let endpoint = format!("http://127.0.0.1:{}", free_port());
        Self { dir, endpoint }
    }

    fn command(&self, line: &str) -> std::process::Command {
        let mut words = line.split(' ');
        let mut command = under_name(&self.dir.path().join(words.next().unwrap()));
        command
            .args(words)
            .current_dir(&self.dir)
            .env("CATENA_ENDPOINTS", &self.endpoint)
            .env("ETCDCTL_ENDPOINTS", &self.endpoint)
            .env("ETCDCTL_COMMAND_TIMEOUT", "100ms")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Adds the command lines that must fail, for a command and all commands below it.
    fn walk(&self, path: &str, lines: &mut Vec<String>) {
        let help = output(&mut self.command(&format!("{path} --help")));
        assert!(help.status.success(), "{path}: {}", stderr(&help));

        let help = stdout(&help);
        let list = help.lines().skip_while(|line| *line != "Commands:").skip(1);
        let names: Vec<&str> = list
            .map_while(|line| line.strip_prefix("  ")?.split(' ').next())
            .filter(|name| !["", "help", "etcdctl"].contains(name))
            .collect();

        if SELF_CONTAINED.contains(&path) || NOT_RUN.contains(&path) {
            lines.push(format!("{path} --no-such-flag"));
        } else {
            lines.push(path.to_owned());
        }
        if !names.is_empty() {
            lines.push(format!("{path} no-such-command"));
        }

        for name in names {
            self.walk(&format!("{path} {name}"), lines);
        }
    }
}

#[test]
fn every_command_fails_if_it_cannot_do_its_work() {
    let (programs, mut lines) = (Programs::new(), Vec::new());
    for program in ["catena", "etcdctl", "etcdutl"] {
        programs.walk(program, &mut lines);
    }

    for deep in [
        "catena ctl config gray put",
        "etcdctl snapshot save",
        "etcdutl snapshot restore",
    ] {
        assert!(lines.iter().any(|line| line == deep), "{lines:?}");
    }

    let mut wrong = Vec::new();
    // Many commands wait for the store, so they run together.
    for batch in lines.chunks(100) {
        let spawn = |line: &String| programs.command(line).spawn().unwrap();
        let children: Vec<_> = batch.iter().map(spawn).collect();
        for (line, child) in batch.iter().zip(children) {
            if child.wait_with_output().unwrap().status.success() {
                wrong.push(line);
            }
        }
    }
    assert!(wrong.is_empty(), "these exit with 0: {wrong:?}");
}

#[test]
fn snapshot_commands_of_the_old_etcdctl_name_their_successor() {
    for name in ["restore", "status"] {
        let args = ["etcdctl", "snapshot", name, "file", "--data-dir", "new"];
        let refused = output(catena().args(args));
        assert_eq!(refused.status.code(), Some(1));
        assert!(stderr(&refused).contains(&format!("etcdutl snapshot {name}")));
    }
}

#[test]
fn output_to_a_full_disk_is_a_failure() {
    let programs = Programs::new();
    for line in SELF_CONTAINED {
        assert!(
            output(&mut programs.command(line)).status.success(),
            "{line}"
        );
        let full = File::options().write(true).open("/dev/full").unwrap();
        let failed = output(programs.command(line).stdout(full));
        assert_eq!(failed.status.code(), Some(1), "{line}");
        assert!(stderr(&failed).contains("cannot write"), "{line}");
    }
}
