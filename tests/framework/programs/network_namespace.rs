//! Runs the current program again, where no other machine can reach it and all ports are free.

use std::{env, process::Command};

use anyhow::Result;

use super::install::{MissingProgram, run_install_command};

/// The variable that is set in the network namespace.
const ISOLATED: &str = "TESTS_IN_NETWORK_NAMESPACE";

/// A further address of the network namespace. Some programs refuse to run with only 127.0.0.1.
pub const OWN_ADDRESS: &str = "198.51.100.1";

/// The command that runs the current program in a new network namespace, without its arguments. `None`
/// if this process runs in such a namespace. Programs cannot be installed there.
pub fn rerun_in_network_namespace() -> Result<Option<Command>> {
    if env::var_os(ISOLATED).is_some() {
        return Ok(None);
    }

    let in_namespace = || {
        let script =
            format!(r#"ip link set lo up && ip address add {OWN_ADDRESS}/32 dev lo && exec "$@""#);
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--net", "sh", "-c", &script, "sh"]);
        unshare
    };
    run_install_command(in_namespace(), "unshare and ip")
        .map_err(|error| MissingProgram::new("a network namespace", error))?;

    let mut command = in_namespace();
    command.arg(env::current_exe()?).env(ISOLATED, "1");
    Ok(Some(command))
}
