//! The command line of `catena run`, `catena doctor` and `catena config explain`.

use std::{collections::HashSet, sync::LazyLock};

use catena_app::{
    Settings,
    module::{self, Key, Setting, Values, parse},
};
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::{
    config::flags::{self, Flag},
    modules,
};

/// The flag for etcd's configuration file.
pub(super) const CONFIG_FILE: &str = "config-file";

/// etcd's flags that only make sense for `catena server` itself.
const SERVER_ONLY: [&str; 2] = [CONFIG_FILE, "version"];

pub(super) const SERVICES: Key = Key::new(
    "services",
    "NAMES",
    "Services to run, separated by commas; the same as naming them as arguments",
);

pub(super) const REGISTRY: Key = Key::new(
    "registry",
    "STORE",
    "Store to register in; etcd: the cluster at --endpoints, which can be Catena or etcd; \
     embedded: a store member in this process, configured by the flags of `catena server`",
)
.default("etcd")
.parse(|text| parse::one_of(text, &["embedded", "etcd"]));

pub(super) const ENABLE_STORE_AUTH: Key = Key::boolean(
    "enable-store-auth",
    "Enable authentication of the store at each start, with a certificate for the name root as \
     its administrator; for an embedded member with --client-cert-auth, whose own certificate is \
     also valid for clients",
);

pub(super) const SECRETS_ID: Key = Key::new(
    "secrets-id",
    "TEXT",
    "If the store has not seen this text before, replace its shared secrets and end all sessions \
     before the services start; for an embedded member, and set by `catena cluster replace-keys`",
);

pub(super) const STATE_DIR: Key = Key::new(
    "state-dir",
    "DIR",
    "Directory for all data of this process. Relative paths of SQLite files, of backups and of \
     --cache-file are resolved against it. An embedded member keeps its data in the folder `data`, \
     and a gateway has its cache file there by default",
);

/// Arguments of `catena run`.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct RunOptions {
    #[arg(value_name = "SERVICE|FILE.toml", help = format!(
        "Services to run: {}, or several of them; or a TOML file with settings, which can list \
         the services under the key `services`",
        modules::names(modules::all())
    ))]
    pub(crate) services_or_file: Vec<String>,

    #[command(flatten)]
    pub(super) flags: Flags,
}

/// The flags of all settings.
#[derive(Clone, Debug, Default)]
pub(super) struct Flags(pub(super) ArgMatches);

/// The defaults of the process.
pub(super) fn defaults() -> Settings {
    Settings::new("catena").with_queue()
}

/// All settings apart from those of the member, with their defaults.
pub(crate) fn all_settings() -> Values {
    let mut values = Values::default();
    values.declare("", "Instance", SERVICES);
    values.declare("", "Instance", STATE_DIR);
    values.declare("", "Instance", catena_gateway::nacos::FLAG);
    defaults().declare_process(&mut values);
    values.declare("", "Store", REGISTRY);
    values.declare("", "Store", ENABLE_STORE_AUTH);
    values.declare("", "Store", SECRETS_ID);
    for module in modules::all() {
        module::declare(*module, &mut values);
    }
    values
}

/// The flags of an embedded store member: those of `catena server` whose names no other setting
/// uses.
pub(super) fn member_flags() -> impl Iterator<Item = &'static Flag> {
    static TAKEN: LazyLock<HashSet<String>> =
        LazyLock::new(|| all_settings().iter().map(Setting::flag).collect());
    flags::all().filter(|flag| !TAKEN.contains(flag.name) && !SERVER_ONLY.contains(&flag.name))
}

impl clap::FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = matches.clone();
        Ok(())
    }
}

impl clap::Args for Flags {
    fn augment_args(command: Command) -> Command {
        let member = member_flags().map(|flag| {
            let argument = Arg::new(flag.name).long(flag.name).action(ArgAction::Set);
            let argument = argument.overrides_with(flag.name).hide(true);
            match flag.kind.value_is_optional() {
                true => argument
                    .num_args(0..=1)
                    .require_equals(true)
                    .default_missing_value("true"),
                false => argument,
            }
        });

        let settings = all_settings();
        command
            .args(settings.iter().map(Setting::argument))
            .args(member)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}
