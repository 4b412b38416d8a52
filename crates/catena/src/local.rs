//! What `catena up` and `catena dev` have in common: the flags and settings of their services, and
//! the examples that they print.

use std::path::Path;

use anyhow::{Result, anyhow};
use catena_app::module::{
    CONFIG_KEY_VARIABLE, Examples, Module, ModuleSettings, QUEUE_URL, Setting, Source, Values,
};
use clap::{Arg, ArgMatches, Command, parser::ValueSource};

use crate::{modules, run::settings::all_settings};

/// The flags that the services add to the two commands.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServiceFlags(ArgMatches);

impl ServiceFlags {
    /// The port of a service's first instance; 0 for a free port.
    pub(crate) fn port(&self, module: &dyn Module) -> u16 {
        module.port_flag().map_or(0, |flag| {
            let given = self.0.get_one(flag.name);
            given.copied().unwrap_or(flag.default)
        })
    }

    /// The first flag that the user has set and that is not a port.
    pub(crate) fn first_setting(&self) -> Option<String> {
        let mut flags = local_settings().into_iter().map(|setting| setting.flag());
        flags.find(|flag| self.0.value_source(flag) == Some(ValueSource::CommandLine))
    }

    /// The settings of `catena run` for services that keep their data in `dir`, without their
    /// addresses.
    pub(crate) fn values(&self, dir: &Path) -> Result<Values> {
        let mut values = all_settings();
        let mut variables = catena_app::module::variables().map_err(anyhow::Error::msg)?;
        variables.retain(|(name, _)| is_passed_on(name));
        values.read_variables(&variables, |_| true);
        for setting in local_settings() {
            let flag = setting.flag();
            if let Some(text) = self.0.get_many::<String>(&flag).and_then(Iterator::last) {
                values.set(&setting.name, text, Source::Flag, &format!("--{flag}"));
            }
        }
        let queue = (
            QUEUE_URL.to_owned(),
            format!("sqlite:{}", dir.join("queue.db").display()),
        );
        let own = modules::local().iter().flat_map(|module| {
            let settings = module.local_settings(dir).into_iter();
            settings.map(|(key, text)| (format!("{}.{key}", module.name()), text))
        });
        // A developer looks for the trace of a single request, and the collector shares the machine.
        let traces = [("trace-sampling", "1"), ("trace-rate-max", "20")]
            .map(|(name, text)| (name.to_owned(), text.to_owned()));
        let has_sampler = std::env::var_os("OTEL_TRACES_SAMPLER").is_some_and(|it| !it.is_empty());
        let traces = traces.into_iter().skip(has_sampler.into());
        for (name, text) in own.chain([queue]).chain(traces) {
            if values.given(&name).is_none() {
                values.set(&name, &text, Source::Flag, &name);
            }
        }
        values.check().map_err(|error| anyhow!(error))?;
        for module in modules::local() {
            module
                .check(&ModuleSettings::of(*module, &values))
                .map_err(|error| anyhow!(error))?;
        }
        Ok(values)
    }
}

impl clap::FromArgMatches for ServiceFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = matches.clone();
        Ok(())
    }
}

impl clap::Args for ServiceFlags {
    fn augment_args(command: Command) -> Command {
        let ports = modules::local().iter().filter_map(|module| {
            let flag = module.port_flag()?;
            let help = format!(
                "Port of the {}; each further instance uses the next port. 0 selects free ports [default: {}]",
                module.title().to_lowercase(),
                flag.default
            );
            let port = Arg::new(flag.name).long(flag.name).value_name("PORT");
            Some(port.value_parser(clap::value_parser!(u16)).help(help))
        });
        let settings = local_settings();
        let settings = settings
            .iter()
            .map(|setting| setting.argument().help_heading(None));
        command.args(ports).args(settings)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

fn local_settings() -> Vec<Setting> {
    let all = all_settings();
    all.iter()
        .filter(|setting| setting.key.is_local)
        .cloned()
        .collect()
}

/// Whether the services get this environment variable. Other variables of `catena run` would
/// conflict with the settings of the local cluster.
pub(crate) fn is_passed_on(variable: &str) -> bool {
    let is_local = |setting: &Setting| setting.variable() == variable;
    variable == CONFIG_KEY_VARIABLE || local_settings().iter().any(is_local)
}

/// Warns about variables that would change `catena run`, and have no effect on `command`.
pub(crate) fn warn_about_variables(command: &str) {
    let all = all_settings();
    // These are for `catena ctl`, which is usually run from the same shell.
    let for_clients = ["endpoints", "cacert", "cert", "key"];
    for (name, text) in catena_app::module::variables().unwrap_or_default() {
        let setting = catena_app::module::nearest(&name, all.iter().map(Setting::variable));
        let is_for_clients = all
            .iter()
            .any(|setting| setting.variable() == name && for_clients.contains(&&*setting.name));
        let is_setting = name.starts_with("CATENA_") && setting.is_some() && !text.is_empty();
        if is_setting && !is_for_clients && !is_passed_on(&name) {
            crate::print_to_stderr(format_args!(
                "warning: the variable {name} has no effect on `catena {command}`"
            ));
        }
    }
}

/// The commands to try, indented, and the addresses of web pages. `examples` has the commands for
/// the store, and `address` gives the address of an instance of a service.
pub(crate) fn examples(mut examples: Examples, address: impl Fn(&str) -> String) -> String {
    for module in modules::local() {
        examples.address = address(module.name());
        module.examples(&mut examples);
    }
    let registry = format!(
        "etcdctl --endpoints={} get --prefix /registry/v1/",
        examples.endpoints
    );
    examples.commands.push(registry);
    format!(
        "  {}\n\n{}\n",
        examples.commands.join("\n  "),
        examples.pages.join("\n")
    )
}
