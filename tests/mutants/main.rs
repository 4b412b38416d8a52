//! Mutation tests: checks that the tests detect deliberate defects.
//!
//! Each file `NN-name.patch` is a mutant: a small, plausible defect in production code. Its head
//! describes the defect, the violated guarantee, and the test that must fail with its expected
//! output. Mutants are applied one at a time to a copy of the source tree in `target/mutants`.
//!
//! ```text
//! tests/run mutants               all patches apply; four are tested
//! tests/run mutants --all      tests all mutants and writes results.md
//! tests/run mutants --try 07   tests some mutants
//! ```
//!
//! A mutant is killed if its test fails within the time limit with the expected output. The same
//! test must pass without the mutant. A mutant that does not compile is an error.

#![allow(clippy::unwrap_used, reason = "a test")]

mod cargo;
mod mutant;
mod report;
mod selection;
mod session;
mod tree;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, bail};
use framework::root;
use libtest_mimic::{Arguments, Trial};

use crate::{mutant::Mutant, report::Report, session::Session};

/// Minimum number of mutants.
const MUTANTS_MIN: usize = 24;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let report = match args.first().map(String::as_str) {
        Some("--all") => test_selected(|_| true).and_then(write_results),
        Some("--try") => test_selected(|mutant| {
            args[1..]
                .iter()
                .any(|word| word.parse() == Ok(mutant.number))
        }),
        _ => return libtest_mimic::run(&Arguments::from_args(), checks()).exit_code(),
    };

    match report {
        Ok(report) => {
            println!("{report}");
            ExitCode::from(u8::from(!report.all_killed()))
        }
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The tests that run by default.
fn checks() -> Vec<Trial> {
    let trial = |name: &str, check: fn() -> Result<()>| {
        Trial::test(name, move || {
            check().map_err(|error| format!("{error:#}").into())
        })
    };
    vec![
        trial("all_patches_are_described", all_patches_are_described),
        trial("selected_mutants_are_killed", selected_mutants_are_killed),
    ]
}

fn all_patches_are_described() -> Result<()> {
    let mutants = Mutant::all()?;
    let patches: BTreeSet<_> = mutants.iter().map(|mutant| &mutant.number).collect();
    let count = patches.len();
    if count < MUTANTS_MIN {
        bail!("there are {count} mutants, expected at least {MUTANTS_MIN}");
    }
    Ok(())
}

/// Tests a few mutants, which are selected by the commit id. Checks first that all mutants apply.
fn selected_mutants_are_killed() -> Result<()> {
    let mutants = Mutant::all()?;
    let selected = selection::selected(&root(), &mutants)?;
    let report = Session::begin(&root(), &target(), &mutants)?.test(&selected)?;
    println!("{report}");
    match report.all_killed() {
        true => Ok(()),
        false => bail!("some mutants were not killed:\n{report}"),
    }
}

fn test_selected(wanted: impl Fn(&Mutant) -> bool) -> Result<Report> {
    let mutants = Mutant::all()?;
    let selected: Vec<&Mutant> = mutants.iter().filter(|mutant| wanted(mutant)).collect();
    if selected.is_empty() {
        bail!("unknown mutant");
    }
    Session::begin(&root(), &target(), &mutants)?.test(&selected)
}

/// Writes the table of all mutants to `results.md`, which RELIABILITY.md refers to.
fn write_results(report: Report) -> Result<Report> {
    let text = format!(
        "# Mutants\n\n\
         Written by `tests/run mutants --all`. A mutant is killed by unit tests or by a test target: `log` is in the crate\n\
         `wal`, `suite` in `store`, `client` in `client`, `cluster` and `transport` in `raft`, `crash_points` in `services`,\n\
         and `simulation` and `e2e` in `tests`.\n\n\
         {report}"
    );
    fs::write(root().join("tests/mutants/results.md"), text)?;
    Ok(report)
}

/// The target directory of the workspace.
fn target() -> PathBuf {
    let tmp = Path::new(env!("CARGO_TARGET_TMPDIR"));
    tmp.parent()
        .context("the folder for temporary files has a parent")
        .unwrap()
        .to_owned()
}
