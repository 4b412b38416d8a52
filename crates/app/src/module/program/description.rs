//! [`Description`]: how a program is started, and what it needs.

use std::{collections::BTreeMap, path::PathBuf};

use serde::Deserialize;

use super::Calls;
use crate::settings::parse;

/// A program in a file. `docs/reference/register.md` explains the keys.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Description {
    /// The program and its arguments.
    #[serde(deserialize_with = "catena_util::de::words")]
    pub command: Vec<String>,
    /// The working directory of the command.
    pub dir: Option<PathBuf>,
    /// Defaults of environment variables.
    pub env: BTreeMap<String, String>,
    /// The protocol of its port.
    pub scheme: Option<String>,
    /// Its port, if that must not be a free one.
    pub port: Option<u16>,
    /// Whether it has no port.
    pub worker: bool,
    /// Its health check.
    pub health: Option<String>,
    /// The services that it calls.
    pub calls: Vec<String>,
    /// The format of the file with its settings, if it gets one.
    pub settings: Option<String>,
    /// Its time to exit after SIGTERM.
    pub stop_timeout: Option<String>,
    /// Patterns of the files after whose change `catena dev` restarts it.
    pub watch: Option<Vec<String>>,
}

/// A key of a description, and what is wrong with its value.
#[derive(Debug, thiserror::Error)]
#[error("{key}: {problem}")]
pub struct Fault {
    /// The key.
    pub key: &'static str,
    /// What is expected there.
    pub problem: String,
}

/// The format of a program's file of settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsFormat {
    /// JSON.
    Json,
    /// YAML.
    Yaml,
}

impl SettingsFormat {
    /// Parses the name of a format.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "json" => Ok(Self::Json),
            "yaml" => Ok(Self::Yaml),
            _ => Err("expected json or yaml".to_owned()),
        }
    }
}

impl Description {
    /// Checks the values, and that they fit together.
    pub fn check(&self) -> Result<(), Fault> {
        let fault = |key| move |problem| Fault { key, problem };
        if self.command.first().is_none_or(String::is_empty) {
            return Err(fault("command")(
                "expected a program and its arguments".to_owned(),
            ));
        }
        if let Some(name) = self.env.keys().find(|it| it.is_empty() || it.contains('=')) {
            return Err(fault("env")(format!(
                "{name:?} is not the name of a variable"
            )));
        }

        parse::one_of(self.scheme(), &["http", "https", "grpc", "grpcs"])
            .map_err(fault("scheme"))?;
        self.check_health().map_err(fault("health"))?;
        self.parsed_calls().map_err(fault("calls"))?;
        if let Some(format) = &self.settings {
            SettingsFormat::parse(format).map_err(fault("settings"))?;
        }
        if let Some(time) = &self.stop_timeout {
            parse::duration_between(time, "0s", "24h").map_err(fault("stop-timeout"))?;
        }

        let of_port = [
            ("scheme", self.scheme.is_some()),
            ("port", self.port.is_some()),
            ("health", self.health.is_some()),
        ];
        match of_port
            .into_iter()
            .find(|(_, is_set)| self.worker && *is_set)
        {
            Some((key, _)) => Err(fault(key)(
                "a worker has no port: remove this key".to_owned(),
            )),
            None => Ok(()),
        }
    }

    fn check_health(&self) -> Result<(), String> {
        let is_grpc = self.scheme().to_ascii_lowercase().starts_with("grpc");
        let check = self.health.as_deref().unwrap_or("tcp").to_ascii_lowercase();
        let is_valid = match check.as_str() {
            "tcp" => true,
            "grpc" => is_grpc,
            path => path.starts_with('/') && !is_grpc,
        };
        if is_valid {
            return Ok(());
        }
        Err(
            "expected tcp, grpc for the scheme grpc, or a path such as /healthz for http"
                .to_owned(),
        )
    }

    /// The protocol of the program's port.
    pub fn scheme(&self) -> &str {
        self.scheme.as_deref().unwrap_or("http")
    }

    /// The services that the program calls.
    pub fn parsed_calls(&self) -> Result<Calls, String> {
        Calls::parse(&self.calls.join(","))
    }

    /// The variables of `env` that the environment of this process lacks.
    pub fn missing_variables(&self) -> impl Iterator<Item = (&String, &String)> {
        let variables = self.env.iter();
        variables.filter(|(name, _)| std::env::var_os(name).is_none())
    }

    /// The flags of `catena register` that say the same, apart from the address and the command.
    pub fn flags(&self) -> Vec<String> {
        let calls = (!self.calls.is_empty()).then(|| self.calls.join(","));
        let values = [
            ("health", &self.health),
            ("calls", &calls),
            ("settings", &self.settings),
            ("stop-timeout", &self.stop_timeout),
        ];

        let mut flags = Vec::from_iter(self.worker.then(|| "--worker".to_owned()));
        for (flag, value) in values {
            flags.extend(value.iter().map(|value| format!("--{flag}={value}")));
        }
        flags
    }
}
