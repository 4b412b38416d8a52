//! Parses the command line and the environment as Go's `flag` package and etcd do.

use super::{flags, notice::Notice, syntax::ValueKind, values::FlagValues};
use crate::server::root_password;

/// The action that the command line requests.
#[derive(Debug, PartialEq, Eq)]
pub enum Action<T = ()> {
    /// Start a member.
    Run(T),
    /// Print the help.
    Help,
    /// Print the version.
    Version,
}

/// A parsed command line.
#[derive(Debug)]
pub(crate) struct CommandLine {
    pub(crate) action: Action,
    pub(crate) values: FlagValues,
    /// The first argument that is not a flag.
    pub(crate) unexpected: Option<String>,
}

/// Parses the arguments after the program's name. An error means exit code 2.
pub(crate) fn command_line(arguments: &[String]) -> Result<CommandLine, String> {
    let mut values = FlagValues::default();
    let mut arguments = arguments.iter();
    let mut unexpected = None;
    while let Some(argument) = arguments.next() {
        let Some(name) = argument.strip_prefix('-').filter(|rest| !rest.is_empty()) else {
            unexpected = Some(argument.clone());
            break;
        };

        let name = name.strip_prefix('-').unwrap_or(name);
        if name.is_empty() {
            // `--` ends the flags.
            unexpected = arguments.next().cloned();
            break;
        }
        if name.starts_with(['-', '=']) {
            return Err(format!("bad flag syntax: {argument}"));
        }

        let (name, value) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (name, None),
        };
        if matches!(name, "h" | "help") {
            return Ok(CommandLine {
                action: Action::Help,
                values,
                unexpected,
            });
        }

        let flag = flags::find(name).ok_or_else(|| unknown(name))?;
        let value = match value {
            Some(value) => value,
            None if flag.kind.value_is_optional() => "true",
            None => arguments
                .next()
                .ok_or_else(|| format!("flag needs an argument: -{name}"))?,
        };

        // As in etcd, a repeated flag replaces its value. Catena's own list keeps all values.
        let joined = (flag.name == super::audit::PREFIXES && values.is_set(flag.name))
            .then(|| format!("{},{value}", values.text(flag.name)));
        values
            .set(
                flag,
                joined.as_deref().unwrap_or(value),
                &format!("--{name}"),
            )
            .map_err(|error| wrong_value(flag, value, &error))?;
    }

    let action = match values.bool("version") && unexpected.is_none() {
        true => Action::Version,
        false => Action::Run(()),
    };
    Ok(CommandLine {
        action,
        values,
        unexpected,
    })
}

fn unknown(name: &str) -> String {
    match flags::nearest(name) {
        Some(nearest) => {
            format!("flag provided but not defined: -{name} (did you mean --{nearest}?)")
        }
        None => format!("flag provided but not defined: -{name}"),
    }
}

fn wrong_value(flag: &flags::Flag, value: &str, error: &str) -> String {
    let (name, error) = (flag.name, go_error(flag, error));
    match flag.kind {
        ValueKind::Bool => format!("invalid boolean value \"{value}\" for -{name}: {error}"),
        _ => format!("invalid value \"{value}\" for flag -{name}: {error}"),
    }
}

/// Puts the error text of Go's `flag` package before the expected form.
fn go_error(flag: &flags::Flag, error: &str) -> String {
    let what = match flag.kind {
        ValueKind::OneOf(_) => "invalid value",
        _ => "parse error",
    };
    match error.starts_with("expected ") {
        true => format!("{what}: {error}"),
        false => error.to_owned(),
    }
}

/// Prefix of etcd's environment variables.
const PREFIX: &str = "ETCD_";

/// The flag that an environment variable sets.
pub fn flag_for_variable(variable: &str) -> Option<&'static flags::Flag> {
    let rest = variable.strip_prefix(PREFIX)?;
    if rest.contains(|c: char| c.is_ascii_lowercase() || c == '-') {
        return None;
    }
    flags::find(&rest.to_ascii_lowercase().replace('_', "-"))
}

/// Adds the values of environment variables. The error text is etcd's.
pub(crate) fn environment(
    values: &mut FlagValues,
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<(), String> {
    let mut variables: Vec<_> = variables
        .into_iter()
        .filter(|(name, text)| name.starts_with(PREFIX) && !catena_text::trim(text).is_empty())
        .collect();
    variables.sort();

    for (variable, _) in &variables {
        let shadowed =
            flag_for_variable(variable).is_some_and(|flag| values.is_set(current_name(flag)));
        if shadowed && variable != "ETCD_VERSION" {
            return Err(format!(
                "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag): {variable}"
            ));
        }
    }

    for (variable, text) in variables {
        match flag_for_variable(&variable).filter(|flag| flag.name != "version") {
            Some(flag) => {
                values.set(flag, &text, &variable).map_err(|error| {
                    let error = go_error(flag, &error);
                    format!("invalid value {text:?} for {variable}: {error}")
                })?;
                values.notices.push(Notice::VariableUsed { variable });
            }
            None if variable == root_password::VARIABLE => {
                values.notices.push(Notice::VariableUsed { variable })
            }
            None => values.notices.push(Notice::UnknownVariable { variable }),
        }
    }
    Ok(())
}

/// The name under which the value of a flag is stored.
fn current_name(flag: &flags::Flag) -> &'static str {
    match flag.support {
        flags::Support::Renamed(name) => name,
        _ => flag.name,
    }
}

/// The configuration file named on the command line or in the environment.
pub(crate) fn config_file(
    values: &FlagValues,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let given = match values.text("config-file") {
        "" => variable("ETCD_CONFIG_FILE").unwrap_or_default(),
        path => path.to_owned(),
    };
    let path = catena_text::trim(&given);
    (!path.is_empty()).then(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(arguments: &[&str]) -> Result<CommandLine, String> {
        let arguments: Vec<String> = arguments.iter().map(|text| (*text).to_owned()).collect();
        command_line(&arguments)
    }

    fn values(arguments: &[&str]) -> FlagValues {
        read(arguments).unwrap().values
    }

    fn with_environment(arguments: &[&str], pairs: &[(&str, &str)]) -> Result<FlagValues, String> {
        let mut values = values(arguments);
        let pairs = pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        environment(&mut values, pairs)?;
        Ok(values)
    }

    #[test]
    fn all_ways_to_write_a_flag_are_equivalent() {
        for arguments in [
            &["-name", "a"][..],
            &["--name", "a"],
            &["-name=a"],
            &["--name=a"],
            &["--name=b", "--name", "a"],
        ] {
            assert_eq!(values(arguments).text("name"), "a", "{arguments:?}");
        }
        // A value may look like a flag.
        assert_eq!(values(&["--name", "--data-dir"]).text("name"), "--data-dir");
        assert_eq!(values(&["--name="]).text("name"), "");
    }

    #[test]
    fn boolean_flag_does_not_take_the_next_argument() {
        assert!(values(&["--force-new-cluster"]).bool("force-new-cluster"));
        assert!(!values(&["--pre-vote=false"]).bool("pre-vote"));
        let line = read(&["--pre-vote", "false"]).unwrap();
        assert_eq!(line.unexpected.as_deref(), Some("false"));
        assert_eq!(
            read(&["--pre-vote=x"]).unwrap_err(),
            "invalid boolean value \"x\" for -pre-vote: parse error: expected true or false"
        );
    }

    #[test]
    fn invalid_command_line_returns_the_error_of_go() {
        for (arguments, error) in [
            (&["--name"][..], "flag needs an argument: -name"),
            (&["---x"], "bad flag syntax: ---x"),
            (&["--=x"], "bad flag syntax: --=x"),
            (
                &["--frobnicate-it"],
                "flag provided but not defined: -frobnicate-it",
            ),
            (
                &["--nme", "x"],
                "flag provided but not defined: -nme (did you mean --name?)",
            ),
            (
                &["--heartbeat-interval", "abc"],
                "invalid value \"abc\" for flag -heartbeat-interval: parse error: expected a whole number, such as 100",
            ),
            (
                &["--initial-cluster-state", "foo"],
                "invalid value \"foo\" for flag -initial-cluster-state: invalid value: expected new or existing",
            ),
            (
                &["--listen-peer-urls", "foo"],
                "invalid value \"foo\" for flag -listen-peer-urls: URL scheme must be http, https, unix, or unixs: foo",
            ),
            (
                &["--max-concurrent-streams", "4294967296"],
                "invalid value \"4294967296\" for flag -max-concurrent-streams: value out of range",
            ),
        ] {
            assert_eq!(read(arguments).unwrap_err(), error, "{arguments:?}");
        }
    }

    #[test]
    fn help_and_version_stop_parsing() {
        assert_eq!(read(&["-h"]).unwrap().action, Action::Help);
        assert_eq!(
            read(&["--name", "a", "--help", "--nme"]).unwrap().action,
            Action::Help
        );
        assert!(read(&["--nme", "--help"]).is_err());
        assert_eq!(read(&["--version"]).unwrap().action, Action::Version);
        assert_eq!(
            read(&["--version", "x"]).unwrap().unexpected.as_deref(),
            Some("x")
        );
        assert_eq!(read(&["--", "x"]).unwrap().unexpected.as_deref(), Some("x"));
        assert_eq!(read(&["-"]).unwrap().unexpected.as_deref(), Some("-"));
    }

    #[test]
    fn old_names_set_the_current_flag_with_a_notice() {
        let values = values(&[
            "--experimental-compaction-batch-limit=5",
            "--v",
            "--enable-v2",
        ]);
        assert_eq!(values.int("compaction-batch-limit"), 5);
        assert_eq!(
            values.notices,
            [
                Notice::Renamed {
                    flag: "experimental-compaction-batch-limit",
                    current: "--compaction-batch-limit".to_owned()
                },
                Notice::Removed { flag: "v" },
                Notice::Removed { flag: "enable-v2" },
            ]
        );
    }

    #[test]
    fn deprecated_flags_get_the_warning_of_etcd() {
        let notices = values(&["--max-snapshots=3"]).notices;
        let [Notice::Deprecated { warning }] = notices[..] else {
            panic!("{notices:?}");
        };
        assert!(warning.starts_with("--max-snapshots is deprecated in 3.6"));
    }

    #[test]
    fn variables_set_flags_unless_empty() {
        let values = with_environment(
            &[],
            &[
                ("ETCD_NAME", "a"),
                ("ETCD_DATA_DIR", ""),
                ("PATH", "/bin"),
                ("ETCD_X_Y", "1"),
            ],
        )
        .unwrap();
        assert_eq!(values.text("name"), "a");
        assert!(!values.is_set("data-dir"));

        let unknown = Notice::UnknownVariable {
            variable: "ETCD_X_Y".to_owned(),
        };
        let used = Notice::VariableUsed {
            variable: "ETCD_NAME".to_owned(),
        };
        assert_eq!(values.notices, [used, unknown]);
    }

    #[test]
    fn variable_and_flag_together_are_rejected() {
        let error = with_environment(&["--name", "a"], &[("ETCD_NAME", "a")]).unwrap_err();
        assert!(
            error.starts_with("conflicting environment variable is shadowed"),
            "{error}"
        );
        assert!(error.ends_with("ETCD_NAME"), "{error}");
        // An old name of the flag conflicts, too.
        let old = ["--experimental-corrupt-check-time", "0s"];
        assert!(with_environment(&old, &[("ETCD_CORRUPT_CHECK_TIME", "0s")]).is_err());
    }

    #[test]
    fn invalid_variable_is_reported_by_name() {
        assert_eq!(
            with_environment(&[], &[("ETCD_HEARTBEAT_INTERVAL", "y")]).unwrap_err(),
            "invalid value \"y\" for ETCD_HEARTBEAT_INTERVAL: parse error: expected a whole number, such as 100"
        );
    }

    #[test]
    fn the_variable_for_the_version_is_ignored() {
        let values = with_environment(&[], &[("ETCD_VERSION", "v3.5.0")]).unwrap();
        assert!(!values.bool("version"));
        assert_eq!(values.notices.len(), 1);
    }

    #[test]
    fn configuration_file_is_set_by_flag_or_variable() {
        let none = |_: &str| None;
        let variable = |_: &str| Some("/etc/etcd.yml".to_owned());
        assert_eq!(config_file(&values(&[]), none), None);
        assert_eq!(
            config_file(&values(&[]), variable).as_deref(),
            Some("/etc/etcd.yml")
        );
        let given = values(&["--config-file", "a.yml"]);
        assert_eq!(config_file(&given, variable).as_deref(), Some("a.yml"));
    }
}
