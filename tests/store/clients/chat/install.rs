//! Generates and builds the programs.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use framework::{
    Tool,
    programs::{self, MissingProgram, run_install_command},
};

use crate::languages::{GRPCIO_TOOLS, install_python, read, source};

/// Names of Chromium in distributions.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// The Go package of the generated code.
const GO_PACKAGE: &str = "Mchat.proto=catena/tests/chat/example";

/// The client programs.
pub(crate) struct Programs {
    pub(super) python: Tool,
    pub(super) node: Tool,
    pub(super) go: Tool,
    pub(super) browser: Tool,
}

/// Generates and builds the programs on first use.
pub(crate) fn programs() -> Result<Programs, MissingProgram> {
    let chromium = browser().ok_or_else(|| {
        MissingProgram::new(
            "Chromium",
            "no such program on the PATH; Debian's package is chromium",
        )
    })?;
    install(&chromium).map_err(|error| MissingProgram::new("a client of the chat service", error))
}

fn browser() -> Option<PathBuf> {
    let path = env::var_os("PATH")?;
    let mut found = env::split_paths(&path).flat_map(|dir| BROWSERS.map(|name| dir.join(name)));
    found.find(|program| program.is_file())
}

fn proto() -> PathBuf {
    programs::peers_dir().join("../../proto/example")
}

fn install(chromium: &Path) -> io::Result<Programs> {
    let sources = ["package-lock.json", "go/go.sum", "go/main.go"];
    let mut pin = read(&sources.map(|name| source("chat").join(name)))?;
    pin.extend(fs::read(proto().join("chat.proto"))?);
    pin.extend(GRPCIO_TOOLS.as_bytes());

    let dir = programs::install_once("chat-clients", &pin, |dir| {
        install_python(&dir.join("python"), &[GRPCIO_TOOLS.into()])?;
        generate(
            dir,
            &[
                &format!("--python_out={}", dir.display()),
                &format!("--grpc_python_out={}", dir.display()),
            ],
        )?;
        go(dir)?;

        for file in ["package.json", "package-lock.json"] {
            fs::copy(source("chat").join(file), dir.join(file))?;
        }

        let mut npm = Command::new("npm");
        npm.current_dir(dir).args(["ci", "--silent"]);
        run_install_command(npm, "node with npm")
    })?;

    let script = |program: PathBuf, name: &str| {
        Tool::new(program).leading_arg(&source("chat").join(name).to_string_lossy())
    };
    let node = |name: &str| {
        let modules = dir.join("node_modules");
        script("node".into(), name).env("NODE_PATH", &modules.to_string_lossy())
    };
    Ok(Programs {
        python: script(dir.join("python/bin/python"), "chat.py")
            .env("PYTHONPATH", &dir.to_string_lossy()),
        node: node("chat.js").env("CHAT_PROTO", &proto().join("chat.proto").to_string_lossy()),
        go: Tool::new(dir.join("go/chat")),
        browser: node("browser.js").env("CHROMIUM", &chromium.to_string_lossy()),
    })
}

/// Runs the protoc in the Python package grpcio-tools.
fn generate(dir: &Path, options: &[&str]) -> io::Result<()> {
    let mut protoc = Command::new(dir.join("python/bin/python"));
    protoc.args(["-m", "grpc_tools.protoc", "-I"]).arg(proto());
    protoc.args(options).arg("chat.proto");
    run_install_command(protoc, "protoc")
}

fn go(dir: &Path) -> io::Result<()> {
    let module = dir.join("go");
    fs::create_dir_all(&module)?;
    for file in ["go.mod", "go.sum", "main.go"] {
        fs::copy(source("chat/go").join(file), module.join(file))?;
    }

    let build = |packages: &[&str]| {
        let mut go = Command::new("go");
        go.current_dir(&module)
            .args(["build", "-o", "."])
            .args(packages);
        run_install_command(go, "go")
    };
    build(&[
        "google.golang.org/protobuf/cmd/protoc-gen-go",
        "google.golang.org/grpc/cmd/protoc-gen-go-grpc",
    ])?;

    let plugin = |name: &str| format!("--plugin={}", module.join(name).display());
    let module = module.display();
    generate(
        dir,
        &[
            &plugin("protoc-gen-go"),
            &plugin("protoc-gen-go-grpc"),
            &format!("--go_out={module}"),
            &format!("--go-grpc_out={module}"),
            &format!("--go_opt=module=catena/tests/chat,{GO_PACKAGE}"),
            &format!("--go-grpc_opt=module=catena/tests/chat,{GO_PACKAGE}"),
        ],
    )?;
    build(&["."])
}
