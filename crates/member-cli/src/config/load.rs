//! Reads the settings of a member from all sources.

use super::{
    config_file,
    flags::Flag,
    notice::Notice,
    parse::{self, Action, CommandLine},
    settings::{self, ServerSettings},
    values::FlagValues,
};
use crate::container::Image;

/// Why a member cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The command line cannot be parsed: exit code 2.
    #[error("{0}")]
    Usage(String),
    /// The settings are invalid: exit code 1.
    #[error("{0}")]
    InvalidSettings(String),
}

/// Reads and validates the settings of a member.
pub fn read_settings(arguments: &[String]) -> Result<Action<Box<ServerSettings>>, Error> {
    Ok(match read_values(arguments)? {
        Action::Run(values) => {
            // The notices are logged only at a start, but a misspelt key is a likely cause of an error.
            let unknown_keys = values.notices.iter().filter_map(|notice| match notice {
                Notice::UnknownKey { key } => {
                    Some(format!("; the file has the unknown key {key:?}"))
                }
                _ => None,
            });
            let hint: String = unknown_keys.collect();
            let settings = settings::settings(values);
            let settings = settings.map_err(|error| Error::InvalidSettings(error + &hint))?;
            Action::Run(Box::new(settings))
        }
        Action::Help => Action::Help,
        Action::Version => Action::Version,
    })
}

/// Reads the command line, the environment and the configuration file, without validating the
/// settings as a whole.
pub fn read_values(arguments: &[String]) -> Result<Action<FlagValues>, Error> {
    let CommandLine {
        action,
        mut values,
        unexpected,
    } = parse::command_line(arguments).map_err(Error::Usage)?;

    match (action, unexpected) {
        (Action::Help, _) => return Ok(Action::Help),
        (_, Some(unexpected)) => {
            let error = match unexpected.as_str() {
                "gateway" | "grpc-proxy" => format!(
                    "`etcd {unexpected}` is not implemented: give clients the endpoints of all members, or run etcd's own program in front of them"
                ),
                _ => format!("\"{unexpected}\" is not a valid flag"),
            };
            return Err(Error::InvalidSettings(error));
        }
        (Action::Version, None) => return Ok(Action::Version),
        (Action::Run(()), None) => {}
    }

    let variable = |name: &str| std::env::var(name).ok();
    let image = Image::current();
    match parse::config_file(&values, variable).or_else(|| image?.config_file()) {
        Some(path) => values = read_file(&path).map_err(Error::InvalidSettings)?,
        None => {
            let variables = catena_util::variables().map_err(Error::InvalidSettings)?;
            parse::environment(&mut values, variables).map_err(Error::InvalidSettings)?;
        }
    }

    if let Some(image) = image {
        let completed = image.complete(&mut values);
        completed.map_err(|error| Error::InvalidSettings(format!("{error:#}")))?;
    }
    Ok(Action::Run(values))
}

fn read_file(path: &str) -> Result<FlagValues, String> {
    let contents =
        catena_text::read_file(path).map_err(|error| format!("cannot read {path}: {error}"))?;
    let mut values = config_file::read(&contents).map_err(|error| format!("{path}: {error}"))?;
    values.notices.push(Notice::ConfigFile {
        path: path.to_owned(),
    });
    Ok(values)
}

/// A value for a flag, and its source.
#[derive(Clone, Debug)]
pub struct FlagAssignment {
    /// The flag that is set.
    pub flag: &'static Flag,
    /// The value, not yet parsed.
    pub text: String,
    /// The source of the value, for messages.
    pub origin: String,
}

/// Validates values from any source. If a flag has several values, the last one applies.
pub fn from_assignments(assignments: &[FlagAssignment]) -> Result<ServerSettings, Error> {
    let mut values = FlagValues::default();
    for FlagAssignment { flag, text, origin } in assignments {
        let set = values.set(flag, text, origin);
        set.map_err(|error| {
            Error::InvalidSettings(format!("invalid value \"{text}\" for {origin}: {error}"))
        })?;
    }
    settings::settings(values).map_err(Error::InvalidSettings)
}

/// Parses arguments and environment variables.
pub(crate) fn values_from_arguments(
    arguments: &[String],
    variables: &[(String, String)],
) -> Result<FlagValues, Error> {
    let mut values = parse::command_line(arguments).map_err(Error::Usage)?.values;
    parse::environment(&mut values, variables.iter().cloned()).map_err(Error::InvalidSettings)?;
    Ok(values)
}

/// Parses the contents of a configuration file.
pub(crate) fn values_from_file(contents: &str) -> Result<FlagValues, Error> {
    config_file::read(contents).map_err(Error::InvalidSettings)
}

/// Validates values as a whole.
pub fn settings_from_values(values: FlagValues) -> Result<ServerSettings, Error> {
    settings::settings(values).map_err(Error::InvalidSettings)
}
