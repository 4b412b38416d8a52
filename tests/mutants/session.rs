//! Tests mutants: first runs their tests without the mutants, then applies one after another.

use std::{collections::BTreeMap, fmt::Write, path::Path};

use anyhow::{Result, ensure};

use crate::{
    cargo::{self, CommandResult},
    mutant::{Command, Mutant},
    report::{Line, MutantResult, Report},
    tree::Tree,
};

/// Number of log lines shown for an unexpected result.
const SHOWN_LINES: usize = 40;

/// A copy of the source tree, to which all mutants apply.
pub(crate) struct Session {
    tree: Tree,
}

impl Session {
    /// Copies the tree and checks that all mutants apply.
    pub(crate) fn begin(root: &Path, target: &Path, all: &[Mutant]) -> Result<Self> {
        let tree = Tree::copy(root, target)?;
        tree.check(all)?;
        Ok(Self { tree })
    }

    /// Tests some mutants.
    pub(crate) fn test(&self, selected: &[&Mutant]) -> Result<Report> {
        self.check_without_mutants(selected)?;

        // A patch is applied once for all of its tests.
        let mut patches: Vec<_> = selected
            .chunk_by(|one, other| one.path == other.path)
            .collect();
        // Mutants of the same crate and test are tested one after another, to build less.
        patches.sort_by_key(|patch| (&patch[0].command.binary, &patch[0].files, &patch[0].number));

        let mut lines = Vec::new();
        for patch in patches {
            let _applied = self.tree.apply(patch[0])?;
            for mutant in patch {
                let line = self.test_mutant(mutant)?;
                eprintln!(
                    "{}, by {}: {} ({} s)",
                    mutant.title(),
                    mutant.command.binary,
                    line.result,
                    line.took.as_secs()
                );
                lines.push(line);
            }
        }
        Ok(Report::new(lines))
    }

    /// Checks that the tests pass without mutants.
    fn check_without_mutants(&self, selected: &[&Mutant]) -> Result<()> {
        let mut tests: BTreeMap<&str, Vec<&Command>> = BTreeMap::new();
        for mutant in selected {
            let command = &mutant.command;
            let same = tests.entry(&command.binary).or_default();
            if !same.contains(&command) {
                same.push(command);
            }
        }

        for (number, command) in tests.into_values().flatten().enumerate() {
            let built = cargo::build(&self.tree, command, &format!("unchanged-{number}-build"))?;
            ensure!(built.success, "the tree does not build:\n{}", end(&built));

            let test = cargo::test(&self.tree, command, &format!("unchanged-{number}"))?;
            let passed = test.success && results(&test, command).any(|result| result == "ok");
            ensure!(
                passed,
                "the test fails or does not run without mutants: {}\n{}",
                command.line(),
                end(&test)
            );

            eprintln!(
                "passes without mutants: {} ({} s)",
                command.line(),
                test.took.as_secs()
            );
        }
        Ok(())
    }

    /// Runs the test of the mutant, which must be applied.
    fn test_mutant(&self, mutant: &Mutant) -> Result<Line> {
        let command = &mutant.command;
        let log = format!("{}-{}", mutant.number, command.test.replace("::", "-"));
        let built = cargo::build(&self.tree, command, &format!("{log}-build"))?;
        if !built.success {
            return Ok(Line::new(
                mutant,
                MutantResult::NotBuilt(end(&built)),
                built.took,
            ));
        }

        let test = cargo::test(&self.tree, command, &log)?;
        let result = if test.timed_out {
            MutantResult::TimedOut(end(&test))
        } else if test.success {
            MutantResult::Survived
        } else if !results(&test, command).any(|result| result == "FAILED") {
            MutantResult::WrongOutput(end(&test))
        } else if mutant.outputs.iter().any(|text| test.output.contains(text)) {
            MutantResult::Killed
        } else {
            MutantResult::WrongOutput(end(&test))
        };
        Ok(Line::new(mutant, result, built.took + test.took))
    }
}

/// Returns the results of the test from the lines `test … <name> ... <result>`.
fn results<'a>(test: &'a CommandResult, command: &'a Command) -> impl Iterator<Item = &'a str> {
    let ended = |line: &'a str| {
        let (name, result) = line.strip_prefix("test ")?.rsplit_once(" ... ")?;
        name.contains(&command.test).then_some(result.trim())
    };
    test.output.lines().filter_map(ended)
}

/// Returns the last lines of the output, and the name of the log file.
fn end(test: &CommandResult) -> String {
    let lines: Vec<&str> = test.output.lines().collect();
    let mut shown = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
    // Formatting into a string never fails.
    let _written = write!(shown, "\ncomplete output: {}", test.log.display());
    shown
}
