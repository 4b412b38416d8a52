//! How the settings of local services differ from those of `catena run`: other defaults, and
//! settings that cannot apply.

use std::path::Path;

use catena_app::module::{CONFIG_KEY_VARIABLE, Module, QUEUE_URL, Setting, Source, Values};

use super::ports;
use crate::{
    modules,
    run::settings::{all_settings, apply_locale},
};

/// What a command starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// `catena dev`.
    Dev,
    /// `catena up`, with members and services.
    Up,
    /// `catena up --etcd ENDPOINTS`.
    ServicesOnly,
    /// `catena up --members-only`.
    MembersOnly,
}

impl Mode {
    pub(super) fn command(self) -> &'static str {
        match self {
            Self::Dev => "catena dev",
            Self::Up | Self::ServicesOnly | Self::MembersOnly => "catena up",
        }
    }

    /// Why a setting cannot apply; `None` if it can.
    pub(super) fn refusal(self, setting: &Setting) -> Option<String> {
        let table = setting.name.split_once('.').map(|(table, _)| table);
        let mut others = modules::all().iter().filter(|module| !module.is_local());
        if let Some(module) = others.find(|module| table == Some(module.name())) {
            let name = module.name();
            return Some(format!(
                "the command does not run the service {name}; start it with `catena run {name}`"
            ));
        }

        let reason = match setting.name.as_str() {
            _ if self == Self::MembersOnly => "--members-only starts no services",
            "services" => "the command runs all its services; `catena run` runs selected ones",
            "registry" | "endpoints" => {
                "the command selects the store; for a running store, use `catena up --etcd ENDPOINTS`"
            }
            "cacert" | "cert" | "key" if self != Self::ServicesOnly => {
                "the file is for a running store, which `catena up --etcd ENDPOINTS` uses"
            }
            "state-dir" => "the command keeps all data in its --data-dir",
            "enable-store-auth" => {
                "the local store has no users; `catena cluster init` sets up a store with authentication"
            }
            "secrets-id" => "`catena ctl auth replace-secrets` replaces the local store's secrets",
            "mesh-token" => {
                "a token is for one service, and all services share a process; use `catena run SERVICE`"
            }
            _ => return None,
        };
        Some(reason.to_owned())
    }

    /// All settings, with the defaults for services that keep their data in `dir`.
    ///
    /// A default that differs from that of `catena run` counts as a value from a file, so that
    /// services apply it, and documents, variables and flags override it.
    pub(super) fn defaults(
        self,
        dir: &Path,
        variables: &[(String, String)],
        started: &[&dyn Module],
    ) -> Values {
        let mut values = all_settings();
        apply_locale(&mut values, variables);
        for module in modules::local() {
            let address = format!("127.0.0.1:{}", ports::default_port(*module));
            values.set_default(&ports::listen_setting(*module), &address);
        }

        let mut set = |name: &str, text: &str| values.set(name, text, Source::File, name);
        for module in started {
            for (key, text) in module.local_settings(dir) {
                set(&format!("{}.{key}", module.name()), &text);
            }
        }

        set(QUEUE_URL, &catena_util::sqlite_url(&dir.join("queue.db")));
        // A developer looks for the trace of a single request, and the collector shares the machine.
        set("trace-rate-max", "20");

        let mut given = variables.iter().filter(|(_, text)| !text.is_empty());
        if !given.any(|(name, _)| name == "OTEL_TRACES_SAMPLER") {
            set("trace-sampling", "1");
        }

        // Ctrl-C should not wait long for a stream in some browser.
        set("stop-timeout", "5s");
        if self == Self::Dev {
            set("log-level", "warn");
            set("log-format", "console");
        }
        values
    }
}

/// Whether the processes of `catena up` inherit this environment variable. Other variables of
/// `catena run` would conflict with the settings of the local cluster.
pub(crate) fn is_passed_on(variable: &str) -> bool {
    let applies =
        |setting: &Setting| setting.variable() == variable && Mode::Up.refusal(setting).is_none();
    variable == CONFIG_KEY_VARIABLE || all_settings().iter().any(applies)
}
