//! `etcdctl completion`.

use clap_complete::Shell;

use crate::{command_line, failure::Failure, output::print_bytes};

/// Arguments of `completion`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CompletionCommand {
    /// The shell: bash, zsh, fish or powershell
    #[arg(value_name = "SHELL")]
    shell: Vec<String>,
}

impl CompletionCommand {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let [name] = &self.shell[..] else {
            return Err(Failure::error(format!(
                "accepts 1 arg(s), received {}",
                self.shell.len()
            )));
        };

        let shell = match &name[..] {
            "bash" => Shell::Bash,
            "zsh" => Shell::Zsh,
            "fish" => Shell::Fish,
            "powershell" => Shell::PowerShell,
            _ => {
                return Err(Failure::error(format!(
                    "invalid argument {name:?} for \"etcdctl completion\""
                )));
            }
        };

        let mut script = Vec::new();
        clap_complete::generate(
            shell,
            &mut command_line::definition(),
            "etcdctl",
            &mut script,
        );
        print_bytes(&script)
    }
}
