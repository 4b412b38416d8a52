//! The command line: its definition, Go's syntax of flags, and etcdctl's error texts.

use std::{env, ffi::OsString, process::ExitCode};

use catena_terminal::PROGRAM;
use clap::{
    Arg, ArgAction, Args, FromArgMatches, Subcommand,
    error::{ContextKind, ContextValue, ErrorKind},
    parser::ValueSource,
};

use super::{
    auth::{AuthCommand, RoleCommand, UserCommand},
    check::CheckCommand,
    cluster::{
        AlarmCommand, DefragCommand, DowngradeCommand, EndpointCommand, MemberCommand,
        MoveLeaderCommand, SnapshotCommand,
    },
    command_path::with_command_first,
    concurrency::{ElectCommand, LockCommand},
    failure::Failure,
    flag_values::parse_bool,
    globals::GlobalFlags,
    kv::{
        CompactionCommand, DelCommand, GetCommand, LeaseCommand, PutCommand, TxnCommand,
        WatchCommand,
    },
    utility::{CompletionCommand, MakeMirrorCommand},
};

/// Variables with the prefix of etcdctl that do not belong to a flag. ETCDCTL_API selected the
/// version of the API in older releases.
const OTHER_VARIABLES: [&str; 3] = [
    "ETCDCTL_API",
    "ETCDCTL_WATCH_KEY",
    "ETCDCTL_WATCH_RANGE_END",
];

/// A command line client for etcd's API v3
#[derive(Debug, Args)]
pub struct Etcdctl {
    #[command(flatten)]
    pub(super) globals: GlobalFlags,

    #[command(subcommand)]
    pub(super) command: Command,
}

/// The commands, in the order of etcdctl's help.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Delete the history before a revision
    Compaction(CompactionCommand),
    /// Delete a key or a range of keys
    Del(DelCommand),
    /// Read a key or a range of keys
    Get(GetCommand),
    /// Manage leases
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Write a key
    ///
    /// A value that begins with `-` is taken for a flag, unless `--` comes before it.
    Put(PutCommand),
    /// Execute several requests in one transaction
    ///
    /// The standard input has three lists, each of which ends with an empty line: conditions such
    /// as `mod("key") > "0"`, then `get`, `put` and `del` requests for the case that all conditions
    /// are true, then those for the other case.
    Txn(TxnCommand),
    /// Show the changes of a key or a range of keys
    Watch(WatchCommand),
    /// Manage alarms
    #[command(subcommand)]
    Alarm(AlarmCommand),
    /// Free unused space in the storage of members
    Defrag(DefragCommand),
    /// Prepare the cluster for an older version
    #[command(subcommand)]
    Downgrade(DowngradeCommand),
    /// Check endpoints
    Endpoint(EndpointCommand),
    /// Manage members
    #[command(subcommand)]
    Member(MemberCommand),
    /// Transfer the leadership to another member
    MoveLeader(MoveLeaderCommand),
    /// Save snapshots
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Take part in an election, or follow it
    Elect(ElectCommand),
    /// Hold a lock, for example while a program runs
    Lock(LockCommand),
    /// Enable or disable authentication
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Manage roles
    #[command(subcommand)]
    Role(RoleCommand),
    /// Manage users
    #[command(subcommand)]
    User(UserCommand),
    /// Measure the performance of a cluster
    #[command(subcommand)]
    Check(CheckCommand),
    /// Print a completion script for a shell
    Completion(CompletionCommand),
    /// Copy all keys, and then each change, to another store
    MakeMirror(MakeMirrorCommand),
    /// Show the global options
    Options,
    /// Print the version
    Version,
}

/// The definition of the command line.
pub(super) fn definition() -> clap::Command {
    with_go_syntax(Etcdctl::augment_args(clap::Command::new("etcdctl")))
}

/// Changes how flags are parsed: a boolean flag can have a value after `=`, the value of any other
/// flag can begin with `-`, and if a flag is repeated, its last value applies. Empty environment
/// variables are ignored, and so are arguments of a command that takes none.
pub fn with_go_syntax(command: clap::Command) -> clap::Command {
    let has_arguments = command.has_subcommands() || command.get_positionals().next().is_some();
    let command = command
        .infer_subcommands(true)
        .mut_args(with_go_value)
        .mut_subcommands(with_go_syntax);
    match has_arguments {
        true => command,
        false => command.arg(Arg::new("ignored").num_args(0..).hide(true)),
    }
}

fn with_go_value(arg: Arg) -> Arg {
    if arg.is_positional() {
        return arg;
    }

    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    let arg = match arg.get_env() {
        Some(name) if !is_set(name) => arg.env(None::<&'static str>),
        _ => arg,
    };
    let id = arg.get_id().clone();
    match arg.get_action() {
        ArgAction::SetTrue => arg
            .action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_value("false")
            .default_missing_value("true")
            .value_parser(parse_bool)
            .overrides_with(id),
        ArgAction::Set => arg.allow_hyphen_values(true).overrides_with(id),
        _ => arg.allow_hyphen_values(true),
    }
}

/// Parses the command line. If there is nothing to execute, prints the help or an error, and
/// returns the exit code.
pub(super) fn parse(arguments: &[OsString]) -> Result<Etcdctl, ExitCode> {
    let command = definition();
    let arguments = &with_command_first(&command, arguments);
    let parsed = command
        .clone()
        .try_get_matches_from(arguments)
        .and_then(|matches| {
            let etcdctl = Etcdctl::from_arg_matches(&matches)?;
            Ok((etcdctl, matches))
        });
    let (etcdctl, matches) =
        parsed.map_err(|error| print_error(&error, command.clone(), arguments))?;

    let variables: Vec<_> = command
        .get_arguments()
        .filter_map(|arg| Some((arg.get_id(), arg.get_env()?.to_str()?)))
        .collect();
    for (id, variable) in &variables {
        if matches.value_source(id.as_str()) == Some(ValueSource::CommandLine) {
            let failure = Failure::error(format!(
                "the environment variable {variable} conflicts with the flag: unset the variable, or omit the flag"
            ));
            return Err(failure.report());
        }
    }

    warn_about_variables();
    Ok(etcdctl)
}

/// Warns about environment variables with the prefix of etcdctl that have no effect.
fn warn_about_variables() {
    let flags: Vec<_> = Etcdctl::augment_args(clap::Command::new("etcdctl"))
        .get_arguments()
        .filter_map(|arg| arg.get_env().map(|name| name.to_owned()))
        .collect();
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("ETCDCTL_")
            && !flags.contains(&name)
            && !OTHER_VARIABLES.contains(&&*text)
        {
            crate::print_to_stderr(format_args!("Warning: unknown environment variable {text}"));
        }
    }
}

/// Prints the help or the error for a command line that cannot be executed. Returns the exit code.
fn print_error(
    error: &clap::Error,
    mut command: clap::Command,
    arguments: &[OsString],
) -> ExitCode {
    command.build();
    let named = named_command(&mut command, &arguments[1..]);
    let path = named.get_bin_name().unwrap_or("etcdctl").to_owned();
    let text = match (error.kind(), error.get(ContextKind::InvalidSubcommand)) {
        (ErrorKind::DisplayHelp, _) => {
            crate::print(error.render().to_string().trim_end());
            return ExitCode::SUCCESS;
        }
        // etcd's etcdctl exits with 0 in the following cases, which a script takes for success.
        (ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand, _) => {
            crate::print_to_stderr(named.render_help());
            format!("{path:?} needs a command")
        }
        (ErrorKind::InvalidSubcommand, Some(ContextValue::String(name))) => {
            let advice = match (named.get_name(), name.as_str()) {
                ("snapshot", "restore" | "status") => {
                    format!(": use `{PROGRAM} etcdutl snapshot {name}`")
                }
                _ => String::new(),
            };
            format!("unknown command {name:?} for {path:?}{advice}")
        }
        _ => error_text(error),
    };

    crate::print_to_stderr(format_args!("Error: {text}"));
    crate::print_to_stderr(format_args!("Run '{path} --help' for usage."));
    ExitCode::FAILURE
}

/// The innermost command that the arguments name.
fn named_command<'a>(
    mut command: &'a mut clap::Command,
    arguments: &[OsString],
) -> &'a mut clap::Command {
    for argument in arguments {
        if command.find_subcommand(argument).is_some() {
            command = command
                .find_subcommand_mut(argument)
                .expect("the subcommand was just found");
        }
    }
    command
}

/// The error message for an invalid command line, with the text of etcdctl.
pub(super) fn error_text(error: &clap::Error) -> String {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.as_str(),
        _ => "",
    };

    // The name may be followed by the name of the value.
    let flag = context(ContextKind::InvalidArg);
    let flag = flag.split([' ', '[', '=']).next().unwrap_or(flag);
    let value = context(ContextKind::InvalidValue);
    match error.kind() {
        ErrorKind::UnknownArgument => match flag.strip_prefix('-') {
            Some(name) if !name.starts_with('-') => {
                let letter = name.chars().next().unwrap_or('-');
                format!("unknown shorthand flag: '{letter}' in {flag}")
            }
            _ => format!("unknown flag: {flag}"),
        },
        ErrorKind::InvalidSubcommand => {
            let name = context(ContextKind::InvalidSubcommand);
            format!("unknown command {name:?} for \"etcdctl\"")
        }
        ErrorKind::InvalidValue if value.is_empty() => format!("flag needs an argument: {flag}"),
        ErrorKind::ValueValidation => {
            let reason = std::error::Error::source(error);
            let reason = reason.map(ToString::to_string).unwrap_or_default();
            format!("invalid argument {value:?} for {flag:?} flag: {reason}")
        }
        _ => {
            let text = error.render().to_string();
            let line = text.lines().next().unwrap_or_default();
            line.trim_start_matches("error: ").to_owned()
        }
    }
}

/// The text of `etcdctl options`.
pub(super) fn options_text() -> String {
    let globals = GlobalFlags::augment_args(clap::Command::new("options"));
    let mut command = globals
        .disable_help_flag(true)
        .help_template("The following options can be passed to any command:\n\n{options}\n");
    command.render_long_help().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Etcdctl, clap::Error> {
        let matches = definition().try_get_matches_from(line.split_whitespace())?;
        Etcdctl::from_arg_matches(&matches)
    }

    #[test]
    fn definition_is_valid() {
        definition().debug_assert();
    }

    #[test]
    fn flags_have_the_syntax_of_go() {
        for line in [
            "etcdctl get k --prefix=false --limit -1 --limit=0x10",
            "etcdctl --hex=T put k --prev-kv v --hex",
            "etcdctl put k -- -v",
            "etcdctl put -- -k -v",
            "etcdctl mem li -wjson",
            "etcdctl version ignored",
            "etcdctl lock l --ttl 5 -- sh -c true",
            "etcdctl watch a b --rev 5 -- echo --rev",
        ] {
            parse(line).map_err(|error| error.to_string()).expect(line);
        }
    }

    /// The expected texts are those of etcdctl 3.7.1.
    #[test]
    fn errors_match_those_of_etcdctl() {
        for (line, text) in [
            ("etcdctl foo", "unknown command \"foo\" for \"etcdctl\""),
            ("etcdctl put --foo", "unknown flag: --foo"),
            ("etcdctl put --foo=1", "unknown flag: --foo"),
            ("etcdctl put -z", "unknown shorthand flag: 'z' in -z"),
            ("etcdctl get --limit", "flag needs an argument: --limit"),
            (
                "etcdctl get --limit x",
                "invalid argument \"x\" for \"--limit\" flag: strconv.ParseInt: parsing \"x\": invalid syntax",
            ),
            (
                "etcdctl get --prefix=maybe",
                "invalid argument \"maybe\" for \"--prefix\" flag: strconv.ParseBool: parsing \"maybe\": invalid syntax",
            ),
        ] {
            let error = parse(line).map(|_| ()).unwrap_err();
            assert_eq!(error_text(&error), text, "{line}");
        }
    }
}
