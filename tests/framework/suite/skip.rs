//! Which tests run: `cargo test` leaves out other programs, and `tests/run` skips those that cannot
//! be installed on this machine.

use std::{env, fs::File, io::Write};

use anyhow::{Result, bail};

use crate::programs::MissingProgram;

/// Whether `tests/run` has started this suite.
pub fn is_extended() -> bool {
    env::var_os("TESTS_EXTENDED").is_some()
}

/// Reports that `tests` are skipped; `tests/run` prints each reason once at its end. Fails instead if
/// the environment has `CI=true`: there no test may be skipped.
pub fn skip(tests: &str, missing: &MissingProgram) -> Result<()> {
    let line = format!("skipped: {tests}: {missing}");
    if env::var("CI").is_ok_and(|value| value == "true") {
        bail!("{line}");
    }
    eprintln!("{line}");
    if let Some(path) = env::var_os("TESTS_SKIPPED") {
        let mut reasons = File::options().append(true).open(path)?;
        reasons.write_all(format!("skipped: {missing}\n").as_bytes())?;
    }
    Ok(())
}
