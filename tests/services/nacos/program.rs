//! [`Program`]: a service that uses a client library of Nacos.

use std::{fs, io, path::PathBuf, process::Command};

use anyhow::{Context, Result, ensure};
use framework::{
    RunningTool, Tool, eventually,
    programs::{self, MissingProgram, install_once, peers_dir, run_install_command},
    wait_until,
};
use tempfile::TempDir;

use crate::{
    Installed, STEP_TIMEOUT,
    cluster::{PASSWORD, USER},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Library {
    Java2,
    Java3,
    Go,
    Python,
    Rust,
}

impl Library {
    /// The libraries that go through outages together.
    pub(crate) const IN_OUTAGES: [Self; 4] = [Self::Java2, Self::Java3, Self::Go, Self::Python];

    pub(crate) fn install(self) -> Installed {
        let java_client = |version| {
            let property = format!("-Dnacos={version}");
            programs::maven_project(
                &format!("nacos-java-{version}"),
                &source("java2"),
                &[&property],
            )
            .map(|it| it.leading_arg("NacosClient"))
        };

        match self {
            Self::Java2 => java_client("2.5.1"),
            Self::Java3 => java_client("3.2.1"),
            Self::Go => {
                go().map_err(|error| MissingProgram::new("the client of Nacos for Go", error))
            }
            Self::Rust => {
                rust().map_err(|error| MissingProgram::new("the client of Nacos for Rust", error))
            }
            Self::Python => {
                let packages = include_str!("../../peers/nacos/python/packages.txt");
                let packages =
                    programs::python_packages(&Vec::from_iter(packages.lines()).join(" "))?;
                Ok(Tool::new("python3".into())
                    .env("PYTHONPATH", &packages.to_string_lossy())
                    .leading_arg(&source("python/nacos_client.py").to_string_lossy()))
            }
        }
    }

    /// What the program answers to HTTP requests.
    pub(crate) fn greeting(self) -> &'static str {
        match self {
            Self::Java2 | Self::Java3 => "java",
            Self::Go => "go",
            Self::Python => "python",
            Self::Rust => "rust",
        }
    }
}

/// The client for Node, which has only the commands for instances.
pub(crate) fn install_node() -> Installed {
    programs::node("nacos-node", &source("node/nacos_naming.js"))
        .map_err(|error| MissingProgram::new("the client of Nacos for Node", error))
}

pub(crate) fn source(path: &str) -> PathBuf {
    peers_dir().join("nacos").join(path)
}

fn go() -> io::Result<Tool> {
    let pin = [
        fs::read(source("go2/go.sum"))?,
        fs::read(source("go2/main.go"))?,
    ];
    let dir = install_once("nacos-go2", &pin.concat(), |dir| {
        let mut go = Command::new("go");
        go.current_dir(source("go2"))
            .args(["build", "-trimpath", "-o"])
            .arg(dir.join("program"));
        run_install_command(go, "go")
    })?;
    Ok(Tool::new(dir.join("program")))
}

fn rust() -> io::Result<Tool> {
    let pin = [
        fs::read(source("rust/Cargo.lock"))?,
        fs::read(source("rust/main.rs"))?,
    ];
    let dir = install_once("nacos-rust", &pin.concat(), |dir| {
        let mut cargo = programs::cargo();
        cargo
            .current_dir(source("rust"))
            .args(["build", "--locked", "--quiet", "--target-dir"])
            .arg(dir);
        run_install_command(cargo, "cargo")
    })?;
    Ok(Tool::new(dir.join("debug/nacos-client")))
}

/// A running program. Its arguments are `ADDRESSES NAMESPACE USER PASSWORD DIRECTORY`, and it serves
/// HTTP on a free port. Each line of its input is a command, whose result it prints as `> RESULT`:
///
/// | command | result |
/// |---|---|
/// | `get GROUP DOC` | the content; empty if there is no document |
/// | `publish GROUP DOC CONTENT`, `cas GROUP DOC MD5 CONTENT`, `remove GROUP DOC` | whether it has succeeded |
/// | `watch GROUP DOC` | `true`, and later `> changed CONTENT` for each change |
/// | `register GROUP SERVICE`, `deregister GROUP SERVICE` | `true`; the instance is the program's own port |
/// | `count GROUP SERVICE`, `services GROUP` | the number of healthy instances; the names of the services |
/// | `call GROUP SERVICE` | the response of an instance |
pub(crate) struct Program {
    pub(crate) running: RunningTool,
    _dir: TempDir,
}

impl Program {
    pub(crate) fn start(tool: &Tool, addresses: &str, namespace: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().to_str().context("the path is UTF-8")?;
        let running = tool.spawn(&[addresses, namespace, USER, PASSWORD, path])?;
        Ok(Self { running, _dir: dir })
    }

    /// The program's own lines, without what the library prints: results, or changes.
    fn lines(&self, changes: bool) -> Vec<String> {
        let printed = self.running.output();
        let whole = printed.rfind('\n').map_or("", |end| &printed[..end]);
        let lines = whole.lines().filter_map(|line| line.strip_prefix("> "));
        let lines = lines.filter(|line| line.starts_with("changed ") == changes);
        lines.map(str::to_owned).collect()
    }

    /// Sends a command, and checks the result.
    pub(crate) async fn expect(&self, line: &str, expected: &str) -> Result<()> {
        let before = self.lines(false).len();
        self.running.write_stdin(&format!("{line}\n"))?;
        let result = wait_until("the program prints its result", STEP_TIMEOUT, async || {
            self.lines(false).get(before).cloned()
        });
        let result = result.await.with_context(|| self.running.output())?;
        ensure!(
            result == expected,
            "{line}: expected {expected:?}, found {result:?}"
        );
        Ok(())
    }

    /// Repeats a command until it has this result.
    pub(crate) async fn expect_soon(&self, line: &str, expected: &str) -> Result<()> {
        eventually(line, STEP_TIMEOUT, async || {
            self.expect(line, expected).await
        })
        .await
    }

    /// Waits until the program has printed that a document has this content now.
    pub(crate) async fn expect_change(&self, content: &str) -> Result<()> {
        let expected = format!("changed {content}");
        let changed = wait_until("the program prints the change", STEP_TIMEOUT, async || {
            (self.lines(true).last() == Some(&expected)).then_some(())
        });
        changed.await.with_context(|| self.running.output())
    }
}
