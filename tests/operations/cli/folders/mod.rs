//! `catena apply` and `catena export`, with running gateways.

mod access;
mod commands;
mod interleaving;

use std::{
    fs,
    process::{Command, Output},
};

use framework::{Cluster, Setup, Target, free_port, http_get};
use tempfile::TempDir;

use crate::{RunningProgram, STEP_TIMEOUT, catena, output, stderr, stdout};

/// A store, and a directory with the folder `config`.
struct Team {
    store: Cluster,
    directory: TempDir,
    endpoints: String,
}

impl Team {
    async fn start(members: usize) -> Self {
        let store = Cluster::start(Setup::new(Target::Catena, members))
            .await
            .unwrap();
        let team = Self {
            endpoints: store.endpoints(),
            store,
            directory: tempfile::tempdir().unwrap(),
        };
        team.write("config/folder.yaml", "name: shop");
        team
    }

    fn write(&self, path: &str, content: &str) {
        let path = self.directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn remove(&self, path: &str) {
        let _is_absent = fs::remove_file(self.directory.path().join(path));
    }

    /// A command whose arguments are separated by spaces.
    fn command(&self, line: &str) -> Command {
        let mut command = catena();
        command.current_dir(&self.directory).args(line.split(' '));
        command
            .env("CATENA_ENDPOINTS", &self.endpoints)
            .env("ETCDCTL_ENDPOINTS", &self.endpoints);
        command
    }

    /// Returns all that the command has printed.
    #[track_caller]
    fn expect(&self, code: i32, line: &str) -> String {
        let done = output(&mut self.command(line));
        assert_eq!(done.status.code(), Some(code), "{line}: {}", printed(&done));
        printed(&done)
    }

    /// Starts a gateway, and returns its address when it follows the documents.
    async fn gateway(&self) -> (RunningProgram, String) {
        self.gateway_with(&[]).await
    }

    async fn gateway_with(&self, flags: &[&str]) -> (RunningProgram, String) {
        let [port, admin] = [free_port(), free_port()];
        let line = format!(
            "run gateway --gateway-listen=127.0.0.1:{port} --gateway-admin-listen=127.0.0.1:{admin} --gateway-built-in=none"
        );
        let running = RunningProgram::start(self.command(&line).args(flags));

        let address = format!("127.0.0.1:{port}");
        let is_listed = async || {
            http_get(&address, "/ping")
                .await
                .ok()
                .filter(|response| response.status == 200)?;
            self.expect(0, "ctl config ls gateway")
                .contains(&port.to_string())
                .then_some(())
        };
        framework::wait_until("the gateway follows its documents", STEP_TIMEOUT, is_listed)
            .await
            .unwrap();
        (running, address)
    }
}

fn printed(output: &Output) -> String {
    stdout(output) + &stderr(output)
}
