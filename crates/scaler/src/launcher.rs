//! [`Launcher`]: the commands that start instances.
//!
//! A document only chooses among the built-in services and the commands of the scaler's own file.
//! So whoever can write to the store cannot run other programs on this machine.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use anyhow::{Result, bail};
use catena_app::module::{
    Module, Source, Values, nearest,
    program::{Description, Program},
};
use tokio::process::Command;

/// An instance has this much longer than the command that it wraps, to drain and deregister.
const DRAIN_TIME: Duration = Duration::from_secs(10);

/// The settings that `catena register` needs to reach the store.
const STORE_SETTINGS: [&str; 5] = ["endpoints", "namespace", "cacert", "cert", "key"];

/// The further settings that it needs for the calls and the settings of a program.
const CALLER_SETTINGS: [&str; 4] = [
    "services-ca",
    "services-cert",
    "services-key",
    "config-keys",
];

/// Reads `--scaler-commands`.
pub(crate) fn read_commands(path: Option<String>) -> Result<BTreeMap<String, Description>, String> {
    let Some(path) = path else {
        return Ok(BTreeMap::new());
    };

    let invalid = |problem: String| format!("cannot use --scaler-commands {path}: {problem}");
    let text = catena_text::read_file(&path).map_err(|error| invalid(error.to_string()))?;
    let entries: BTreeMap<String, Description> =
        serde_yaml_ng::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    for (name, entry) in &entries {
        entry
            .check()
            .map_err(|fault| invalid(format!("{name}.{fault}")))?;
        if entry.port.is_some() {
            return Err(invalid(format!(
                "{name}.port: each instance gets a free port: remove this key"
            )));
        }
    }
    Ok(entries)
}

pub(crate) struct Launcher {
    /// The `catena` program. Its path is read once, because an upgrade can replace the file.
    pub(crate) program: PathBuf,
    pub(crate) commands: BTreeMap<String, Description>,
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

        let mut stop_timeout = self.stop_timeout;
        if let Some(entry) = self.commands.get(service) {
            if let Some(own) = &entry.stop_timeout {
                stop_timeout = catena_text::duration(own)?;
            }
            self.register(&mut command, service, id, entry);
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

        Ok(Program::start(&mut command, stop_timeout + DRAIN_TIME)?)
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

    fn register(&self, command: &mut Command, service: &str, id: &str, entry: &Description) {
        let mut names = STORE_SETTINGS.to_vec();
        if !entry.calls.is_empty() || entry.settings.is_some() {
            names.extend(CALLER_SETTINGS);
        }
        let settings = names.iter().filter_map(|name| self.values.given(name));
        command.envs(settings.map(|it| (it.variable(), &it.text)));
        command.envs(entry.missing_variables());

        command.args(["register", service, "--id", id]);
        command.args(entry.flags());
        if !entry.worker {
            command.arg(format!("--url={}://{}", entry.scheme(), self.address(0)));
        }
        if entry.stop_timeout.is_none() {
            let millis = self.stop_timeout.as_millis();
            command.arg(format!("--stop-timeout={millis}ms"));
        }
        if let Some(dir) = &entry.dir {
            command.arg("--dir").arg(dir);
        }
        command.arg("--").args(&entry.command);
    }

    fn address(&self, port: u16) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{port}", self.host),
            false => format!("{}:{port}", self.host),
        }
    }
}
