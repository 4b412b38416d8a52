//! Programs that are built from Go modules below `tests/peers`, and the example of the manual.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use super::{
    Tool,
    install::{
        MissingProgram, files_with_extension, install_once, peers_dir, root, run_install_command,
    },
};

/// A Go library that registers service instances in etcd. `tests/peers/registry/peer` describes the
/// commands that its test program reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistryLibrary {
    /// The package `registry` of kratos.
    Kratos,
    /// etcd's package `naming` for gRPC.
    GrpcNaming,
    /// The package `core/discov` of go-zero.
    GoZero,
}

impl RegistryLibrary {
    /// All libraries.
    pub const ALL: [RegistryLibrary; 3] = [
        RegistryLibrary::Kratos,
        RegistryLibrary::GrpcNaming,
        RegistryLibrary::GoZero,
    ];

    /// Returns the test program that uses this library, building it if necessary.
    pub fn program(self) -> Result<Tool, MissingProgram> {
        let (module, main) = match self {
            RegistryLibrary::Kratos => ("registry", "kratos"),
            RegistryLibrary::GrpcNaming => ("registry", "naming"),
            RegistryLibrary::GoZero => ("go-zero", "."),
        };

        let module = peers_dir().join(module);
        let built = pin(&module).and_then(|pin| {
            install_once(&format!("registry-{self}"), &pin, |dir| {
                let mut go = Command::new("go");
                go.current_dir(&module)
                    .args(["build", "-trimpath", "-o"])
                    .arg(dir.join("program"))
                    .arg(format!("./{main}"));
                run_install_command(go, "go")
            })
        });

        let dir = built.map_err(|error| MissingProgram::new(&format!("{self} in Go"), error))?;
        Ok(Tool::new(dir.join("program")))
    }
}

impl fmt::Display for RegistryLibrary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RegistryLibrary::Kratos => "kratos",
            RegistryLibrary::GrpcNaming => "grpc-naming",
            RegistryLibrary::GoZero => "go-zero",
        })
    }
}

/// Returns etcd's load generator `benchmark`, building it if necessary.
pub fn etcd_benchmark() -> Result<PathBuf, MissingProgram> {
    let built = fs::read(peers_dir().join("go.sum")).and_then(|pin| {
        install_once("etcd-benchmark", &pin, |dir| {
            let mut go = Command::new("go");
            go.current_dir(peers_dir())
                .args(["build", "-trimpath", "-o"])
                .arg(dir)
                .arg("go.etcd.io/etcd/v3/tools/benchmark");
            run_install_command(go, "go")
        })
    });
    let dir = built.map_err(|error| MissingProgram::new("etcd's benchmark tool", error))?;
    Ok(dir.join("benchmark"))
}

/// Returns the program in `tests/peers/instances`, building it if necessary.
pub fn go_instances() -> Result<Tool, MissingProgram> {
    let built = pin(&peers_dir()).and_then(|pin| {
        install_once("instances", &pin, |dir| {
            let mut go = Command::new("go");
            go.current_dir(peers_dir())
                .args(["build", "-trimpath", "-o"])
                .arg(dir)
                .arg("./instances");
            run_install_command(go, "go")
        })
    });
    let dir = built.map_err(|error| MissingProgram::new("etcd's client in Go", error))?;
    Ok(Tool::new(dir.join("instances")))
}

/// Returns the program that runs a gRPC service (`service ADDRESS`) or grpc-gateway in front of it
/// (`gateway ADDRESS SERVICE_ADDRESS`), building it if necessary. `tests/peers/grpc-gateway/echo.proto`
/// describes the service.
pub fn grpc_gateway() -> Result<PathBuf, MissingProgram> {
    with_generated_code("grpc-gateway")
}

/// Returns the servers and clients of Gin, grpc-go and Kitex, building them if necessary.
pub fn go_frameworks() -> Result<PathBuf, MissingProgram> {
    with_generated_code("frameworks")
}

fn with_generated_code(name: &'static str) -> Result<PathBuf, MissingProgram> {
    let module = peers_dir().join(name);
    let built = pin(&module).and_then(|mut pin| {
        pin.extend(fs::read(module.join("echo.proto"))?);
        install_once(name, &pin, |dir| {
            let go = |command: &str| {
                let mut go = Command::new("go");
                go.current_dir(&module).arg(command);
                go
            };
            run_install_command(go("generate"), "go")?;
            let mut build = go("build");
            // A dependency of Kitex uses a private function of `encoding/json`.
            build
                .args(["-trimpath", "-ldflags=-w -checklinkname=0", "-o"])
                .arg(dir.join(name));
            run_install_command(build, "go")
        })
    });

    let dir = built.map_err(|error| MissingProgram::new(name, error))?;
    Ok(dir.join(name))
}

/// Returns the project in `docs/examples/go/todo`, building it if necessary.
pub fn gin_example() -> Result<Tool, MissingProgram> {
    Ok(Tool::new(go_examples()?.join("todo")))
}

/// Returns the directory with the programs of `docs/examples/go`, building them if necessary.
pub fn go_examples() -> Result<PathBuf, MissingProgram> {
    let module = root().join("docs/examples/go");
    let built = pin(&module).and_then(|pin| {
        install_once("go-example", &pin, |dir| {
            let mut go = Command::new("go");
            go.current_dir(&module)
                .args(["build", "-trimpath", "-buildvcs=false", "-o"])
                .arg(dir)
                .args(["./api", "./etcd-client", "./prices", "./reporter", "./todo"]);
            run_install_command(go, "go")
        })
    });
    built.map_err(|error| MissingProgram::new("the examples in Go", error))
}

/// The checksums of a Go module's dependencies and all its sources, up to one folder deep.
fn pin(module: &Path) -> io::Result<Vec<u8>> {
    let mut sources = files_with_extension(module, "go")?;
    for entry in fs::read_dir(module)? {
        let path = entry?.path();
        if path.is_dir() {
            sources.extend(files_with_extension(&path, "go")?);
        }
    }
    sources.sort();
    let mut pin = fs::read(module.join("go.sum"))?;
    for source in sources {
        pin.extend(fs::read(source)?);
    }
    Ok(pin)
}
