//! Runs programs of the machine, with a time limit.
//!
//! They run in the network namespace of the process. The calling thread may be in another one that
//! is about to be removed.

use std::{
    ffi::{OsStr, OsString},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};

/// Time limit of a command in seconds. The slowest one creates a file system on a sparse file.
const SECONDS_MAX: &str = "90";

/// The command line that runs `args` in the namespace of the process, with the time limit.
fn in_process_namespace<A: AsRef<OsStr>>(args: &[A]) -> Vec<OsString> {
    let net = format!("--net=/proc/{}/ns/net", std::process::id());
    let mut line: Vec<OsString> = ["nsenter", &net, "--", "timeout", "-k", "5", SECONDS_MAX]
        .map(OsString::from)
        .to_vec();
    line.extend(args.iter().map(|arg| arg.as_ref().to_owned()));
    line
}

/// Runs a command and returns its output. Fails if the command does.
pub(super) async fn run<A: AsRef<OsStr>>(args: &[A]) -> Result<String> {
    let line = in_process_namespace(args);
    let output = tokio::process::Command::new(&line[0])
        .args(&line[1..])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .with_context(|| name(args))?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed).into_owned();
    ensure!(output.status.success(), "{}: {printed}", name(args));
    Ok(printed)
}

/// Runs a command without an async runtime, as in a drop, and prints an error if it fails.
pub(super) fn run_blocking<A: AsRef<OsStr>>(args: &[A]) {
    let line = in_process_namespace(args);
    let output = Command::new(&line[0])
        .args(&line[1..])
        .stdin(Stdio::null())
        .output();
    match output {
        Ok(output) if output.status.success() => {}
        Ok(output) => eprintln!(
            "{}: {}",
            name(args),
            String::from_utf8_lossy(&output.stderr).trim()
        ),
        Err(error) => eprintln!("{}: {error}", name(args)),
    }
}

fn name<A: AsRef<OsStr>>(args: &[A]) -> String {
    let words = args.iter().map(|arg| arg.as_ref().to_string_lossy());
    words.collect::<Vec<_>>().join(" ")
}
