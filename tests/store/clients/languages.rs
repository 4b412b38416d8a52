//! The client programs and how they are built.
//!
//! | language | client | needs |
//! |---|---|---|
//! | Go | clientv3 3.7.1 | go |
//! | Python | aetcd 1.0.0; for TLS, which aetcd lacks, etcd-sdk-python 0.0.7 | python3 with venv and pip |
//! | JavaScript | etcd3 1.1.2 | node, npm |
//! | Java | jetcd 0.8.6 | java 25, mvn |
//! | Rust | etcd-client 0.21.1 | cargo; python3 for protoc, which PyPI's grpcio-tools carries |

use std::{
    ffi::OsString,
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use framework::{
    Tool,
    programs::{self, MissingProgram, peers_dir},
};

pub(crate) const GRPCIO_TOOLS: &str = "grpcio-tools==1.85.1";

/// A language for which an etcd client exists.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Language {
    Go,
    Python,
    Node,
    Java,
    Rust,
}

/// A program and its arguments; the test appends the endpoint.
pub(crate) struct Program {
    pub(crate) tool: Tool,
    pub(crate) args: Vec<OsString>,
}

impl Language {
    pub(crate) const ALL: [Self; 5] = [Self::Go, Self::Python, Self::Node, Self::Java, Self::Rust];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Go => "go",
            Self::Python => "python",
            Self::Node => "node",
            Self::Java => "java",
            Self::Rust => "rust",
        }
    }

    /// The program, built on first use.
    pub(crate) fn program(self) -> Result<Program, MissingProgram> {
        let made = match self {
            Self::Go => go(),
            Self::Python => python(),
            Self::Node => node(),
            Self::Java => java(),
            Self::Rust => rust(),
        };
        made.map_err(|error| MissingProgram::new(&format!("the client in {}", self.name()), error))
    }

    /// The program that can use TLS and a password.
    pub(crate) fn secured_program(self) -> Result<Program, MissingProgram> {
        let mut program = self.program()?;
        if let Self::Python = self {
            program.args = vec![source("python/secured.py").into()];
        }
        Ok(program)
    }
}

fn go() -> io::Result<Program> {
    let pin = read(&[
        peers_dir().join("go.sum"),
        peers_dir().join("client/main.go"),
    ])?;
    let dir = programs::install_once("client-go", &pin, |dir| {
        let mut go = Command::new("go");
        go.current_dir(peers_dir())
            .args(["build", "-trimpath", "-o"])
            .arg(dir.join("client"))
            .arg("./client");
        programs::run_install_command(go, "go")
    })?;
    Ok(program(dir.join("client"), &[]))
}

fn python() -> io::Result<Program> {
    let requirements = source("python/requirements.txt");
    let dir = programs::install_once("client-python", &fs::read(&requirements)?, |dir| {
        install_python(dir, &["--requirement".into(), requirements.into()])
    })?;
    Ok(program(
        dir.join("bin/python"),
        &[source("python/client.py")],
    ))
}

fn node() -> io::Result<Program> {
    let modules = programs::node_modules("client-node", &source("node"))?;
    let Program { tool, args } = program("node", &[source("node/client.js")]);
    Ok(Program {
        tool: tool.env("NODE_PATH", &modules.to_string_lossy()),
        args,
    })
}

fn java() -> io::Result<Program> {
    let pom = source("java/pom.xml");
    let dir = programs::install_once("client-java", &fs::read(&pom)?, |dir| {
        let mut mvn = Command::new("mvn");
        mvn.args(["--batch-mode", "--quiet", "--file"])
            .arg(&pom)
            .arg("dependency:copy-dependencies")
            .arg(format!("-DoutputDirectory={}", dir.display()));
        programs::run_install_command(mvn, "java 25 and mvn")
    })?;
    let classes = dir.join("*");
    Ok(program(
        "java",
        &["-cp".into(), classes, source("java/Client.java")],
    ))
}

fn rust() -> io::Result<Program> {
    let (lock, main) = (source("rust/Cargo.lock"), source("rust/src/main.rs"));
    let dir = programs::install_once("client-rust", &read(&[lock, main])?, |dir| {
        let target = dir.join("target");
        let mut cargo = Command::new(env!("CARGO"));
        cargo
            .current_dir(source("rust"))
            .args(["build", "--quiet", "--locked"])
            .env("CARGO_TARGET_DIR", &target)
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("PROTOC", protoc(dir)?);
        programs::run_install_command(cargo, "cargo")?;
        fs::rename(target.join("debug/client"), dir.join("client"))?;
        fs::remove_dir_all(target)
    })?;
    Ok(program(dir.join("client"), &[]))
}

/// Creates a `protoc` script that runs the one inside the Python package grpcio-tools.
fn protoc(dir: &Path) -> io::Result<PathBuf> {
    let python = dir.join("python");
    install_python(&python, &[GRPCIO_TOOLS.into()])?;
    let script = python.join("bin/protoc");
    let interpreter = python.join("bin/python");
    let text = format!(
        "#!/bin/sh\nexec '{}' -m grpc_tools.protoc \"$@\"\n",
        interpreter.display()
    );
    fs::write(&script, text)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

/// Creates a Python virtual environment in `dir` and installs `packages` into it.
pub(crate) fn install_python(dir: &Path, packages: &[OsString]) -> io::Result<()> {
    let mut venv = Command::new("python3");
    venv.args(["-m", "venv"]).arg(dir);
    programs::run_install_command(venv, "python3 with venv")?;
    let mut pip = Command::new(dir.join("bin/python"));
    pip.args([
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
    ])
    .args(packages);
    programs::run_install_command(pip, "python3 with pip")
}

fn program(path: impl Into<PathBuf>, args: &[PathBuf]) -> Program {
    Program {
        tool: Tool::new(path.into()),
        args: args.iter().map(|arg| arg.clone().into()).collect(),
    }
}

pub(crate) fn source(path: &str) -> PathBuf {
    framework::root().join("tests/store/clients").join(path)
}

pub(crate) fn read(paths: &[PathBuf]) -> io::Result<Vec<u8>> {
    let mut all = Vec::new();
    for path in paths {
        all.extend(fs::read(path)?);
    }
    Ok(all)
}
