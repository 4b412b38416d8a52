//! The results of the mutants.

use std::{fmt, time::Duration};

use crate::mutant::Mutant;

/// The result of testing a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MutantResult {
    /// The test failed with the expected output.
    Killed,
    /// The test passed.
    Survived,
    /// The test exceeded its time limit.
    TimedOut(String),
    /// Another test failed, or the output was different.
    WrongOutput(String),
    /// The tree does not build with the patch.
    NotBuilt(String),
}

impl fmt::Display for MutantResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Killed => write!(f, "killed"),
            Self::Survived => write!(f, "SURVIVED"),
            Self::TimedOut(_) => write!(f, "TIMED OUT"),
            Self::WrongOutput(_) => write!(f, "WRONG OUTPUT"),
            Self::NotBuilt(_) => write!(f, "DOES NOT BUILD"),
        }
    }
}

/// One mutant and its result.
pub(crate) struct Line {
    mutant: Mutant,
    pub(crate) result: MutantResult,
    pub(crate) took: Duration,
}

impl Line {
    pub(crate) fn new(mutant: &Mutant, result: MutantResult, took: Duration) -> Self {
        Self {
            mutant: mutant.clone(),
            result,
            took,
        }
    }
}

/// All results. Displayed as a Markdown table.
pub(crate) struct Report {
    lines: Vec<Line>,
}

impl Report {
    pub(crate) fn new(mut lines: Vec<Line>) -> Self {
        lines.sort_by_key(|line| line.mutant.number);
        Self { lines }
    }

    pub(crate) fn all_killed(&self) -> bool {
        let mut results = self.lines.iter().map(|line| &line.result);
        results.all(|result| *result == MutantResult::Killed)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| mutant | breaks | guarantee | killed by | result |")?;
        writeln!(f, "|---|---|---|---|---|")?;

        for Line { mutant, result, .. } in &self.lines {
            let suite = mutant.command.binary.strip_prefix("--test ");
            let suite = suite.unwrap_or("unit tests");
            writeln!(
                f,
                "| {} | {} | {} | {suite}: `{}` | {result} |",
                mutant.title(),
                mutant.breaks,
                mutant.guarantee,
                mutant.command.test,
            )?;
        }

        for line in &self.lines {
            match &line.result {
                MutantResult::Killed | MutantResult::Survived => {}
                MutantResult::TimedOut(what)
                | MutantResult::WrongOutput(what)
                | MutantResult::NotBuilt(what) => {
                    writeln!(f, "\n{} {}:\n{what}", line.mutant.title(), line.result)?;
                }
            }
        }
        Ok(())
    }
}
