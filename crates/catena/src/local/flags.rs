//! [`ServiceFlags`]: the flags for the settings and the ports of the services.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use catena_app::module::{self, CONFIG_KEY_VARIABLE, Module, Setting, Source, Values};
use clap::{
    Arg, ArgMatches, Command, CommandFactory,
    error::{ContextKind, ErrorKind},
};

use super::{Address, Mode, ports};
use crate::{Catena, modules, run::settings::all_settings};

/// The settings that `-h` shows, with texts that fit into 80 columns. `--help` shows all.
const SUMMARIES: [(&str, &str); 4] = [
    ("auth", "Require tokens, with these settings"),
    ("language", "Errors in en or zh; follows LANG"),
    ("trace-sampling", "Share of traces to record"),
    ("trace-rate-max", "Most new traces per second"),
];

/// Settings whose variables are for `catena ctl`, which is usually run from the same shell.
const FOR_CLIENTS: [&str; 4] = ["endpoints", "cacert", "cert", "key"];

const PORT_OFFSET: &str = "port-offset";

const AFTER_LONG_HELP: &str = "\
DATA_DIR stands for the data directory. The default language follows LC_ALL, LC_MESSAGES or LANG.
Each setting also has an environment variable: --user-age-min is CATENA_USER_AGE_MIN.";

/// The flags that the services add to the two commands.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServiceFlags(ArgMatches);

impl ServiceFlags {
    /// The settings of `catena run` for services that keep their data in `dir`. Prints a warning
    /// for each variable that has no effect, and the names of the variables in use.
    pub(crate) fn values(&self, mode: Mode, dir: &Path) -> Result<Values> {
        self.values_over(all_settings(), mode, dir, crate::print)
    }

    /// Like [`values`](Self::values). Variables and flags override what `base` has from a file.
    pub(crate) fn values_over(
        &self,
        base: Values,
        mode: Mode,
        dir: &Path,
        print: impl Fn(&str),
    ) -> Result<Values> {
        let variables = module::variables().map_err(anyhow::Error::msg)?;
        let (values, warnings) = self.read(base, mode, dir, &variables)?;
        for warning in warnings {
            crate::print_to_stderr(format_args!("warning: {warning}"));
        }
        let origins = values.iter().map(|setting| setting.origin.as_str());
        let used: Vec<&str> = origins.filter(|it| it.starts_with("CATENA_")).collect();
        if !used.is_empty() {
            print(&format!("settings from variables: {}", used.join(", ")));
        }
        Ok(values)
    }

    /// The settings with these environment variables, and the warnings.
    pub(super) fn read(
        &self,
        mut given: Values,
        mode: Mode,
        dir: &Path,
        variables: &[(String, String)],
    ) -> Result<(Values, Vec<String>)> {
        let mut others = variables.to_vec();
        let mut warnings = remove_flag_variables(mode, &mut others);
        // A variable that resembles no setting can be meant for another program.
        given.read_variables(&others, |name| {
            module::nearest(name, all_settings().iter().map(Setting::variable)).is_none()
        });
        given.read_flags(&self.0);
        warnings.extend_from_slice(given.warnings());

        let mut values = mode.defaults(dir, variables, &modules::started(&given));
        let key = variables
            .iter()
            .find(|(name, _)| name == CONFIG_KEY_VARIABLE);
        values.read_variables(key.cloned().as_slice(), |_| true);

        for setting in given.iter().filter(|it| it.source != Source::Default) {
            let (name, origin, command) = (setting.name.as_str(), &setting.origin, mode.command());
            match mode
                .refusal(setting)
                .or_else(|| why_not_started(setting, &given))
            {
                // In `dev`, documents can change the level in spite of the flag.
                None if mode == Mode::Dev && name == "log-level" => {
                    values.set(name, &setting.text, Source::File, origin);
                }
                None => values.set(name, &setting.text, setting.source, origin),
                Some(reason) if setting.source == Source::Flag => {
                    bail!("{origin} cannot be used with `{command}`: {reason}");
                }
                Some(_) if FOR_CLIENTS.contains(&name) => {}
                Some(reason) => warnings.push(format!(
                    "the variable {origin} has no effect on `{command}`: {reason}"
                )),
            }
        }

        protect_databases(&mut values);
        values.check().map_err(anyhow::Error::msg)?;
        self.apply_ports(&mut values)?;
        if let Some(offset) = self.0.get_one::<u16>(PORT_OFFSET) {
            ensure!(
                mode != Mode::MembersOnly,
                "--{PORT_OFFSET} moves the services, and --members-only starts none"
            );
            ports::move_defaults(&mut values, *offset)?;
        }
        Ok((values, warnings))
    }

    /// A flag such as `--http-port` sets the port in the address on which its service listens.
    fn apply_ports(&self, values: &mut Values) -> Result<()> {
        for module in modules::local() {
            if let Some(flag) = module.port_flag()
                && let Some(port) = self.0.get_one::<u16>(flag.name)
                && let Some(listen) = values.get(&ports::listen_setting(*module)).cloned()
            {
                let origin = format!("--{}", flag.name);
                ensure!(
                    listen.source != Source::Flag,
                    "{origin} and {} set the same port: remove one of them",
                    listen.origin
                );
                let address = format!("{}:{port}", Address::parse(&listen.text)?.host);
                values.set(&listen.name, &address, Source::Flag, &origin);
            }
        }
        Ok(())
    }
}

/// Removes the variables that are named after the command's own flags, and returns their warnings.
fn remove_flag_variables(mode: Mode, variables: &mut Vec<(String, String)>) -> Vec<String> {
    let (program, settings, command) = (Catena::command(), all_settings(), mode.command());
    let own = program.find_subcommand(command.trim_start_matches("catena "));
    let flags = own.into_iter().flat_map(Command::get_arguments);
    let warnings = flags.filter_map(Arg::get_long).filter_map(|flag| {
        let name = format!("CATENA_{}", flag.replace('-', "_").to_ascii_uppercase());
        let index = variables
            .iter()
            .position(|(given, text)| *given == name && !text.is_empty())?;
        settings.iter().all(|it| it.flag() != flag).then(|| {
            variables.remove(index);
            format!("the variable {name} has no effect on `{command}`: use --{flag}")
        })
    });
    warnings.collect()
}

fn why_not_started(setting: &Setting, given: &Values) -> Option<String> {
    let (table, _) = setting.name.split_once('.')?;
    let module = modules::local()
        .iter()
        .find(|module| module.name() == table)?;
    module::Offer::of(given)
        .omits(*module)
        .then(|| format!("--gateway-built-in leaves out the service {table}"))
}

/// A variable can name a real database for other commands, so it gets example data only on request.
fn protect_databases(values: &mut Values) {
    for module in modules::local() {
        let database = values.get(&format!("{}.database", module.name()));
        if database.is_some_and(|it| it.source == Source::Variable) {
            let examples = format!("{}.examples", module.name());
            values.set(&examples, "false", Source::File, &examples);
        }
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
        let mode = match command.get_name() {
            "dev" => Mode::Dev,
            // This mode of `up` takes the most settings.
            _ => Mode::ServicesOnly,
        };

        let variables = module::variables().unwrap_or_default();
        let defaults = mode.defaults(Path::new("DATA_DIR"), &variables, modules::local());
        command
            .args(
                modules::local()
                    .iter()
                    .filter_map(|module| port_argument(*module, mode)),
            )
            .arg(offset_argument())
            .args(defaults.iter().map(|setting| argument(setting, mode)))
            .after_long_help(AFTER_LONG_HELP)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// A setting that cannot apply has a hidden flag, so that the error can give the reason.
fn argument(setting: &Setting, mode: Mode) -> Arg {
    let argument = setting.argument().hide(mode.refusal(setting).is_some());
    let Some((_, summary)) = SUMMARIES.iter().find(|(name, _)| *name == setting.name) else {
        return argument.hide_short_help(true);
    };
    let long = argument.get_help().cloned().unwrap_or_default();
    let short = match setting.shown().as_str() {
        "" => (*summary).to_owned(),
        default => format!("{summary} [default: {default}]"),
    };
    argument.help_heading(None).help(short).long_help(long)
}

fn offset_argument() -> Arg {
    Arg::new(PORT_OFFSET)
        .long(PORT_OFFSET)
        .value_name("N")
        .value_parser(clap::value_parser!(u16))
        .help("Add N to all default ports but the store's")
        .long_help(
            "Add N to all default ports but the store's, to leave 8080, 9000 and 50051 to your \
             own services",
        )
}

fn port_argument(module: &dyn Module, mode: Mode) -> Option<Arg> {
    let (flag, title) = (module.port_flag()?, module.title().to_lowercase());
    let port = ports::default_port(module);
    let default = match flag.has_fallback {
        true => format!("[default: {port} if free]"),
        false => format!("[default: {port}]"),
    };

    let details = match mode == Mode::Dev {
        true => "0 selects a free port",
        false => "each further instance uses the next port. 0 selects free ports",
    };
    let argument = Arg::new(flag.name)
        .long(flag.name)
        .value_name("PORT")
        .value_parser(clap::value_parser!(u16))
        .help(format!("Port of the {title} {default}"))
        .long_help(format!("Port of the {title}; {details} {default}"));
    Some(argument.hide_short_help(port == 0))
}

/// If `up` or `dev` was given a flag of a related command, returns an error that names the command.
pub(crate) fn misplaced_flag(arguments: &[String], error: &clap::Error) -> Option<clap::Error> {
    let command = arguments.get(1)?.as_str();
    if !matches!(command, "up" | "dev") || error.kind() != ErrorKind::UnknownArgument {
        return None;
    }

    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    let (long, program) = (flag.strip_prefix("--")?, Catena::command());
    let has_flag = |name| {
        let mut flags = program
            .find_subcommand(name)
            .into_iter()
            .flat_map(Command::get_arguments);
        flags.any(|it| it.get_long() == Some(long))
    };

    let other = match (has_flag(command), has_flag("up"), has_flag("run")) {
        (false, true, _) => "catena up",
        (false, false, true) => "catena run SERVICE --registry embedded",
        _ => return None,
    };
    let message = format!("{flag} cannot be used with `catena {command}`: use `{other}`\n");
    Some(clap::Error::raw(error.kind(), message))
}
