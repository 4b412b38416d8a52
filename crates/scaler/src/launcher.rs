//! [`Launcher`]: the commands that start instances.
//!
//! A document only chooses among the built-in services and the commands of the scaler's own file.
//! So whoever can write to the store cannot run other programs on this machine.

use std::{collections::BTreeMap, net::TcpListener, path::PathBuf, time::Duration};

use anyhow::{Context, Result, bail};
use catena_app::module::{Module, Source, Values, nearest, program::Program};
use serde::Deserialize;
use tokio::process::Command;

/// An instance has this much longer than the command that it wraps, to drain and deregister.
const DRAIN_TIME: Duration = Duration::from_secs(10);

/// The settings that `catena register` needs to reach the store.
const STORE_SETTINGS: [&str; 5] = ["endpoints", "namespace", "cacert", "cert", "key"];

/// An entry of `--scaler-commands`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    #[serde(deserialize_with = "catena_util::de::words")]
    command: Vec<String>,
    scheme: Option<String>,
    health: Option<String>,
}

/// Reads `--scaler-commands`.
pub(crate) fn read_commands(path: Option<String>) -> Result<BTreeMap<String, Entry>, String> {
    let Some(path) = path else {
        return Ok(BTreeMap::new());
    };

    let invalid = |problem: String| format!("cannot use --scaler-commands {path}: {problem}");
    let text = catena_text::read_file(&path).map_err(|error| invalid(error.to_string()))?;
    let entries: BTreeMap<String, Entry> =
        serde_yaml_ng::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    for (name, entry) in &entries {
        if entry.command.is_empty() {
            return Err(invalid(format!(
                "{name}.command: expected a program and its arguments"
            )));
        }
        if !matches!(
            entry.scheme.as_deref(),
            None | Some("http" | "https" | "grpc" | "grpcs")
        ) {
            return Err(invalid(format!(
                "{name}.scheme: expected http, https, grpc or grpcs"
            )));
        }

        if entry
            .health
            .as_ref()
            .is_some_and(|it| !it.starts_with('/') && it != "tcp" && it != "grpc")
        {
            return Err(invalid(format!(
                "{name}.health: expected tcp, grpc, or a path such as /healthz"
            )));
        }
    }
    Ok(entries)
}

pub(crate) struct Launcher {
    /// The `catena` program. Its path is read once, because an upgrade can replace the file.
    pub(crate) program: PathBuf,
    pub(crate) commands: BTreeMap<String, Entry>,
    pub(crate) modules: &'static [&'static dyn Module],
    /// The settings of this process.
    pub(crate) values: Values,
    pub(crate) host: String,
    pub(crate) start_timeout: Duration,
    pub(crate) stop_timeout: Duration,
}

impl Launcher {
    /// Starts an instance that registers with this id, and that drains at SIGTERM.
    pub(crate) fn start(&self, service: &str, id: &str) -> Result<Program> {
        let mut command = Command::new(&self.program);
        let built_in = || {
            self.modules
                .iter()
                .filter(|it| it.is_local() && !it.is_entry_point())
        };

        if let Some(entry) = self.commands.get(service) {
            self.register(&mut command, service, id, entry)?;
        } else if let Some(module) = built_in().find(|it| it.registered_name() == service) {
            self.run(&mut command, module.name(), id);
        } else if self
            .modules
            .iter()
            .any(|it| it.registered_name() == service)
        {
            bail!("the scaler cannot start {service}, which needs a fixed address");
        } else {
            let known = built_in()
                .map(|it| it.registered_name())
                .chain(self.commands.keys().map(String::as_str));
            let by_flag = built_in()
                .find(|it| it.name() == service)
                .map(|it| it.registered_name());
            match by_flag.or_else(|| nearest(service, known)) {
                Some(near) => bail!("there is no command for {service}: did you mean {near}?"),
                None => bail!(
                    "there is no command for {service}: add it to the file of --scaler-commands"
                ),
            }
        }

        Ok(Program::start(
            &mut command,
            self.stop_timeout + DRAIN_TIME,
        )?)
    }

    /// A built-in service gets the file, the variables and the flags of this process. Flags become
    /// variables, which keep passwords out of the process list.
    fn run(&self, command: &mut Command, name: &str, id: &str) {
        let flags = self.values.iter().filter(|it| it.source == Source::Flag);
        command.envs(flags.map(|it| (it.variable(), &it.text)));
        command.arg("run").args(self.values.file()).arg(name).args([
            format!("--{name}-listen={}", self.address(0)),
            format!("--{name}-id={id}"),
            format!("--{name}-advertise="),
            "--cache-file=".to_owned(),
            format!("--stop-timeout={}ms", self.stop_timeout.as_millis()),
        ]);
    }

    fn register(
        &self,
        command: &mut Command,
        service: &str,
        id: &str,
        entry: &Entry,
    ) -> Result<()> {
        let free = TcpListener::bind(self.address(0)).and_then(|it| it.local_addr());
        let port = free
            .with_context(|| format!("cannot find a free port on {}", self.host))?
            .port();

        let store = STORE_SETTINGS
            .iter()
            .filter_map(|name| self.values.given(name));
        let scheme = entry.scheme.as_deref().unwrap_or("http");
        let filled = |text: &String| {
            text.replace("{host}", &self.host)
                .replace("{port}", &port.to_string())
        };

        command
            .envs(store.map(|it| (it.variable(), &it.text)))
            .envs([("HOST", self.host.clone()), ("PORT", port.to_string())])
            .args(["register", service, "--id", id])
            .arg(format!("--url={scheme}://{}", self.address(port)))
            .arg(format!(
                "--stop-timeout={}ms",
                self.stop_timeout.as_millis()
            ))
            .args(entry.health.iter().map(|check| format!("--health={check}")))
            .arg("--")
            .args(entry.command.iter().map(filled));
        Ok(())
    }

    fn address(&self, port: u16) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{port}", self.host),
            false => format!("{}:{port}", self.host),
        }
    }
}
