//! A mutant: a patch with a head that describes it.
//!
//! ```text
//! Breaks: the response is sent before the sync that must cover it
//! Guarantee: K1
//! Test: cargo test --test simulation -- durable_records_survive_crashes
//! Output: no prefix from
//! Test: cargo test --test robustness -- catena_x1::powercut-slow-fsync
//! Output: K1
//! ```
//!
//! Alternative outputs are separated by ` | `. A patch with several tests counts as several
//! mutants, and each test must fail.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};

/// The start of every command. It selects no package, so that libraries are compiled with the same
/// features as for all other tests.
const COMMAND: &str = "cargo test ";

/// A defect and one test that must detect it.
#[derive(Clone, Debug)]
pub(crate) struct Mutant {
    /// The number with which the name of the file begins.
    pub(crate) number: u32,
    /// The name of the file after the number.
    pub(crate) name: String,
    /// The patch file.
    pub(crate) path: PathBuf,
    /// Description of the defect.
    pub(crate) breaks: String,
    /// The violated guarantee; see RELIABILITY.md.
    pub(crate) guarantee: String,
    /// The command that must fail.
    pub(crate) command: Command,
    /// The expected output. One of these is enough.
    pub(crate) outputs: Vec<String>,
    /// The changed files, relative to the root of the workspace.
    pub(crate) files: BTreeSet<PathBuf>,
}

/// A test and how to run it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Command {
    /// The arguments that select the target, as `--test simulation`.
    pub(crate) binary: String,
    /// The name of the test.
    pub(crate) test: String,
    /// Further arguments, as `--seeds 12`.
    pub(crate) options: Vec<String>,
}

impl Command {
    fn parse(line: &str) -> Result<Self> {
        let rest = line
            .strip_prefix(COMMAND)
            .with_context(|| format!("`{line}` does not begin with `{COMMAND}`"))?;
        let (binary, test) = rest
            .split_once(" -- ")
            .with_context(|| format!("`{line}` has no test"))?;
        let mut words = test.split_whitespace().map(str::to_owned);
        Ok(Self {
            binary: binary.to_owned(),
            test: words
                .next()
                .with_context(|| format!("`{line}` has no test"))?,
            options: words.collect(),
        })
    }

    /// Whether only the log or the store must be built.
    pub(crate) fn is_quick(&self) -> bool {
        let Some(target) = self.binary.strip_prefix("--test ") else {
            return false;
        };
        let is_in = |name: &str| {
            crate::root()
                .join("crates")
                .join(name)
                .join("tests")
                .join(target)
        };
        ["wal", "store"]
            .into_iter()
            .any(|name| is_in(name).is_dir())
    }

    /// The complete command line.
    pub(crate) fn line(&self) -> String {
        let options: String = self.options.iter().map(|word| format!(" {word}")).collect();
        format!("{COMMAND}{} -- {}{options}", self.binary, self.test)
    }
}

impl Mutant {
    /// Returns all mutants, ordered by number. Those of one patch are adjacent.
    pub(crate) fn all() -> Result<Vec<Self>> {
        let folder = framework::root().join("tests/mutants");
        let mut mutants = Vec::new();
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|found| found == "patch") {
                let read = Self::read(&path);
                mutants.extend(read.with_context(|| path.display().to_string())?);
            }
        }

        mutants.sort_by_key(|mutant| mutant.number);
        for pair in mutants.windows(2) {
            let [one, other] = [&pair[0], &pair[1]];
            let number = &one.number;
            ensure!(
                *number != other.number || one.path == other.path,
                "two patches are number {number}"
            );
        }
        Ok(mutants)
    }

    fn read(path: &Path) -> Result<Vec<Self>> {
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let (number, name) = stem.split_once('-').context("the file has no number")?;
        let number = number.parse().context("the file has no number")?;
        let text = fs::read_to_string(path)?;
        let (head, patch) = text
            .split_once("\n--- ")
            .context("the file contains no patch")?;
        let fields = |name: &str| {
            let value = |line: &str| {
                let (field, value) = line.split_once(": ")?;
                (field == name).then(|| value.to_owned())
            };
            let found: Vec<String> = head.lines().filter_map(value).collect();
            ensure!(!found.is_empty(), "the head has no `{name}:`");
            Ok(found)
        };

        let files: BTreeSet<PathBuf> = patch
            .lines()
            .filter_map(|line| line.strip_prefix("+++ b/"))
            .map(PathBuf::from)
            .collect();
        if let Some(file) = files.iter().find(|file| !file.starts_with("crates")) {
            bail!("{} is not production code", file.display());
        }
        ensure!(!files.is_empty(), "the patch changes nothing");

        let (breaks, guarantee) = (fields("Breaks")?.remove(0), fields("Guarantee")?.remove(0));
        let (commands, outputs) = (fields("Test")?, fields("Output")?);
        ensure!(
            commands.len() == outputs.len(),
            "each `Test:` needs an `Output:`"
        );

        let mutants = commands.iter().zip(&outputs).map(|(command, outputs)| {
            Ok(Self {
                number,
                name: name.to_owned(),
                path: path.to_owned(),
                breaks: breaks.clone(),
                guarantee: guarantee.clone(),
                command: Command::parse(command)?,
                outputs: outputs.split(" | ").map(str::to_owned).collect(),
                files: files.clone(),
            })
        });
        mutants.collect()
    }

    /// Number and name.
    pub(crate) fn title(&self) -> String {
        format!("{:02} {}", self.number, self.name)
    }
}
