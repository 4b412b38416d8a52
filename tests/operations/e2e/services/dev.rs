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

    // The examples depend on the installed programs.
    let etcdctl = f.release.programs()?.etcdctl;
    let grpcurl = grpcurl()?;
    let path = path_with(etcdctl.parent().into_iter().chain(grpcurl.as_deref()))?;

    let running = catena()?.env("PATH", &path).spawn(&ports)?;
    let printed = running.wait_for_output("/registry/v1/").await?;
    // A long command continues on further lines.
    let printed = printed.replace("\\\n", "");
    let (_, seconds) = printed
        .split_once("(after ")
        .context("no start-up time in the output")?;
    let _took: f64 = seconds.split(' ').next().unwrap_or_default().parse()?;
    wait_ready(&format!("127.0.0.1:{rest}")).await?;

    let shell = Tool::new("/bin/sh".into()).env("PATH", &path);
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

    if grpcurl.is_some() {
        let output = run_printed("grpcurl")?.ok()?;
        ensure!(output.contains(r#""name": "Alice""#), "{output}");
    }

    let (code, printed) = running.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

/// The value of PATH with additional directories.
fn path_with<'a>(directories: impl Iterator<Item = &'a Path>) -> Result<String> {
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths(
        directories
            .map(Path::to_owned)
            .chain(env::split_paths(&path)),
    )?;
    path.into_string().ok().context("the path is not UTF-8")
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
