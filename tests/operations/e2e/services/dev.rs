//! `catena dev`: store and services in one process, and the commands that it prints to try them.

use std::{
    env,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use framework::{Tool, ToolOutput, free_port, programs, skip};

use super::process::{catena, wait_ready};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(commands_printed_by_dev_work).catena_only()];

async fn commands_printed_by_dev_work(f: &Fixture<'_>) -> Result<()> {
    let [client, peer, rest, grpc] = [(); 4].map(|()| free_port().to_string());
    let ports = [
        "dev",
        "--client-port",
        &client,
        "--peer-port",
        &peer,
        "--http-port",
        &rest,
        "--grpc-port",
        &grpc,
    ];

    let running = catena()?.spawn(&ports)?;
    let printed = running.wait_for_output("/registry/v1/").await?;
    let (_, seconds) = printed
        .split_once("(after ")
        .context("no start-up time in the output")?;
    let _took: f64 = seconds.split(' ').next().unwrap_or_default().parse()?;
    wait_ready(&format!("127.0.0.1:{rest}")).await?;

    let etcdctl = f.release.programs()?.etcdctl;
    let etcdctl = etcdctl
        .parent()
        .context("the path of etcdctl has no parent")?;
    let shell = shell_with(&[etcdctl])?;
    let run_printed = |begin: &str| -> Result<ToolOutput> {
        let line = printed
            .lines()
            .map(str::trim)
            .find(|line| line.starts_with(begin));
        let line = line.with_context(|| format!("no {begin} in {printed}"))?;
        shell.run(&["-c", line])
    };

    let answers = [
        (format!("curl http://127.0.0.1:{rest}/ping"), "pong"),
        ("curl -X POST".to_owned(), r#""name":"Alice""#),
        (
            format!("curl http://127.0.0.1:{rest}/users/1"),
            r#""name":"Alice""#,
        ),
        ("etcdctl".to_owned(), r#""service":"user""#),
    ];

    for (begin, answer) in answers {
        let output = run_printed(&begin)?.ok()?;
        ensure!(output.contains(answer), "{begin}: {output}");
    }

    if let Some(directory) = grpcurl()? {
        let shell = shell_with(&[&directory])?;
        let line = printed
            .lines()
            .find(|line| line.trim().starts_with("grpcurl"));
        let output = shell
            .run(&["-c", line.context("the output has no grpcurl command")?])?
            .ok()?;
        ensure!(output.contains(r#""name": "Alice""#), "{output}");
    }

    let (code, printed) = running.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

/// A shell with additional directories in its PATH.
fn shell_with(directories: &[&Path]) -> Result<Tool> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = directories.iter().map(|directory| directory.to_path_buf());
    let path = env::join_paths(directories.chain(env::split_paths(&path)))?;
    let path = path.to_str().context("the path is UTF-8")?;
    Ok(Tool::new("/bin/sh".into()).env("PATH", path))
}

/// The directory of grpcurl. If it is not installed, reports the skipped check and returns `None`.
fn grpcurl() -> Result<Option<PathBuf>> {
    match programs::grpcurl() {
        Ok(directory) => Ok(Some(directory)),
        Err(missing) => {
            skip("the grpcurl command that `catena dev` prints", &missing)?;
            Ok(None)
        }
    }
}
