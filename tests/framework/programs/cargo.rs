//! Cargo, with the environment of the user.

use std::{env, ffi::OsStr, process::Command};

/// Prefixes of the variables that cargo and `.ci/time-tests` set for a test. Build scripts that
/// depend on them would run again, and all dependents would be recompiled.
const TEST_VARIABLES: [&str; 7] = [
    "CARGO_PKG_",
    "CARGO_MANIFEST_",
    "CARGO_BIN_",
    "CARGO_CRATE_",
    "CARGO_TARGET_TMPDIR",
    "CARGO_TARGET_X86_64_",
    "RUSTC_BOOTSTRAP",
];

/// Returns the command `cargo` without the variables that cargo set for this process.
pub fn cargo() -> Command {
    without_test_variables(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// The same for a program that calls cargo.
pub(super) fn without_test_variables(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if TEST_VARIABLES.iter().any(|prefix| text.starts_with(prefix)) {
            command.env_remove(&name);
        }
    }
    command
}
