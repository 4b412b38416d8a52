//! Instruction counts from callgrind.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use super::Component;

/// Iterations: enough to include occasional work proportionally, few enough to run under an
/// emulator.
const TIMES: u64 = 4096;
/// Counts only instructions within the function `measured`, whose mangled name contains these
/// parts.
const COUNTED: &str = "--toggle-collect=*micro*measured*";
/// The text before the count in callgrind's output.
const MARK: &str = "Collected :";

/// Instructions per iteration of a component; `None` if valgrind is not installed.
pub(crate) fn instructions(component: Component) -> Result<Option<f64>> {
    let name = component.to_possible_value().context("it has a name")?;
    let mut valgrind = Command::new("valgrind");
    valgrind
        .args([
            "--tool=callgrind",
            "--callgrind-out-file=/dev/null",
            COUNTED,
        ])
        .arg(std::env::current_exe()?)
        .args(["micro", "--only", name.get_name()])
        .args(["--times", &TIMES.to_string()])
        .stdin(Stdio::null());

    let output = match valgrind.output() {
        Ok(output) => output,
        Err(_) => return Ok(None),
    };
    let report = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "valgrind failed:\n{report}");

    let times: u64 = String::from_utf8(output.stdout)?.trim().parse()?;
    let counted = counted(&report).context("valgrind printed no instruction count")?;
    Ok(Some(counted as f64 / times as f64))
}

/// Finds the instruction count in callgrind's output.
fn counted(report: &str) -> Option<u64> {
    let line = report.lines().find_map(|line| line.split_once(MARK))?.1;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instruction_count_is_parsed() {
        let report = "==7== Events    : Ir\n==7== Collected : 123456\n==7==\n";
        assert_eq!(counted(report), Some(123_456));
        assert_eq!(counted("nothing"), None);
    }
}
