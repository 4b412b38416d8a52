//! The implementations that a test can run.

use std::{
    env, fmt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, bail};

use crate::programs::{Release, isolated_command};

/// An implementation of etcd's API. All take etcd's flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// etcd.
    Etcd(Release),
    /// Catena's binary.
    Catena,
    /// Catena's server inside the test's process: without signals and logs, and with few flags.
    InProcess,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Etcd(release) => write!(f, "etcd_{}", release.version().replace('.', "_")),
            Target::Catena => f.write_str("catena"),
            Target::InProcess => f.write_str("in_process"),
        }
    }
}

impl Target {
    /// Whether the members are Catena's.
    pub fn is_catena(self) -> bool {
        matches!(self, Target::Catena | Target::InProcess)
    }

    /// Returns the program, installing or building it if necessary.
    pub fn program(self) -> Result<PathBuf> {
        match self {
            Target::Etcd(release) => Ok(release.programs()?.etcd),
            Target::Catena => Ok(catena_binary()),
            Target::InProcess => bail!("an in-process member has no program"),
        }
    }

    /// The command that runs one member, without its flags. `program` replaces the target's own
    /// program.
    pub(crate) fn command(self, program: Option<&Path>) -> Result<Command> {
        let program = program.map_or_else(|| self.program(), |program| Ok(program.to_owned()))?;
        let mut command = isolated_command(program);
        if self.is_catena() {
            command.arg("server");
        }
        Ok(command)
    }
}

/// Catena's binary: the one that `CATENA_BINARY` names, or else the one that cargo has built for
/// this suite. Panics in a program that has neither.
pub fn catena_binary() -> PathBuf {
    let path = env::var_os("CATENA_BINARY").or_else(|| env::var_os("CARGO_BIN_EXE_catena"));
    path.expect("run a suite of the package catena with cargo, or set CATENA_BINARY")
        .into()
}
