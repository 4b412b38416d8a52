//! Entry points for the fuzzers in `tests/store/fuzz`.

use crate::config::{self, Error};

/// The settings that a member would start with, as text, and the flags that give the same settings.
#[derive(Debug)]
pub struct ParsedSettings {
    /// The settings.
    pub settings: String,
    /// The flags.
    pub flags: Vec<String>,
}

/// Parses arguments and environment variables.
pub fn flags(
    arguments: &[String],
    variables: &[(String, String)],
) -> Result<ParsedSettings, String> {
    read(config::values_from_arguments(arguments, variables))
}

/// Parses the contents of a configuration file.
pub fn file(contents: &str) -> Result<ParsedSettings, String> {
    read(config::values_from_file(contents))
}

fn read(values: Result<config::FlagValues, Error>) -> Result<ParsedSettings, String> {
    let values = values.map_err(|error| error.to_string())?;
    let flags = values.as_flags();
    let settings = config::settings_from_values(values).map_err(|error| error.to_string())?;
    Ok(ParsedSettings {
        settings: format!("{:?} {:?}", settings.server, settings.log),
        flags,
    })
}
