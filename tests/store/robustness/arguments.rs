//! Arguments of selected runs.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use framework::{Target, programs::Release};

/// Arguments of selected runs.
#[derive(Clone, Debug)]
pub(crate) struct Arguments {
    /// Number of runs.
    pub(crate) runs: usize,
    /// The implementation.
    pub(crate) target: Target,
    /// The fault of every run; random if absent.
    pub(crate) fault: Option<String>,
    /// The number of members; random if absent.
    pub(crate) members: Option<usize>,
    /// Whether the runs use TLS and authentication.
    pub(crate) secure: bool,
    /// Whether some members run the previous release.
    pub(crate) mixed: bool,
    /// The seed of the first run; the following runs have the next seeds.
    pub(crate) seed: u64,
    /// Where to store the histories and logs of runs that did not pass.
    pub(crate) keep: Option<PathBuf>,
    /// Where to write the table of results, besides the standard output.
    pub(crate) report: Option<PathBuf>,
}

/// Printed after an invalid argument.
const USAGE: &str = "--runs N [--target catena|etcd-3.7.1|etcd-3.5.1] [--fault NAME] [--members 1|3] [--secure] [--mixed] [--seed S] [--keep DIR] [--report FILE]";

impl Arguments {
    /// Parses the arguments. Returns `None` if they are those of the test harness.
    pub(crate) fn parse(words: &[String]) -> Result<Option<Self>> {
        const FLAGS: [&str; 9] = [
            "--runs",
            "--target",
            "--fault",
            "--members",
            "--secure",
            "--mixed",
            "--seed",
            "--keep",
            "--report",
        ];

        if !words.iter().any(|word| FLAGS.contains(&word.as_str())) {
            return Ok(None);
        }

        let mut arguments = Self {
            runs: 1,
            target: Target::Catena,
            fault: None,
            members: None,
            secure: false,
            mixed: false,
            seed: 1,
            keep: None,
            report: None,
        };

        let mut words = words.iter();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--secure" => arguments.secure = true,
                "--mixed" => arguments.mixed = true,
                _ => {
                    let missing = || format!("{word} requires a value; {USAGE}");
                    arguments.set(word, words.next().with_context(missing)?)?;
                }
            }
        }

        if arguments.mixed {
            ensure!(
                arguments.target.is_catena() && *arguments.members.get_or_insert(3) == 3,
                "--mixed needs three members of Catena"
            );
        }
        Ok(Some(arguments))
    }

    fn set(&mut self, flag: &str, value: &str) -> Result<()> {
        match flag {
            "--runs" => self.runs = value.parse().context("--runs requires a number")?,
            "--target" => {
                self.target = match value {
                    "catena" => Target::Catena,
                    "etcd-3.7.1" => Target::Etcd(Release::V37),
                    "etcd-3.5.1" => Target::Etcd(Release::V35),
                    _ => bail!("unknown target {value}; {USAGE}"),
                }
            }
            "--fault" => self.fault = Some(value.to_owned()),
            "--members" => {
                self.members = Some(value.parse().context("--members requires a number")?)
            }
            "--seed" => self.seed = value.parse().context("--seed requires a number")?,
            "--keep" => self.keep = Some(value.into()),
            "--report" => self.report = Some(value.into()),
            _ => bail!("unknown flag {flag}; {USAGE}"),
        }
        Ok(())
    }
}
