//! Fuzzes the configuration: flags and environment variables, or a configuration file.
//!
//! An input is text. If its first line is `file`, the rest is the content of a file. Otherwise each
//! further line is an argument, or a variable if it starts with `ETCD_`.

use catena::fuzzing::{self, ParsedSettings};

use crate::{
    check_error,
    memory::{MemoryLimit, with_limit},
};

/// Settings and texts, which are copied to errors and flags. A parsed YAML document is much larger
/// than its text.
const MEMORY_LIMIT: MemoryLimit = MemoryLimit {
    fixed: 1 << 20,
    per_byte: 4096,
};

/// The first line of an input with a file.
const FILE: &str = "file";

/// Prefix of variables.
const VARIABLE: &str = "ETCD_";

/// Checks one input.
pub fn check(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    let (kind, rest) = text.split_once('\n').unwrap_or((text, ""));
    with_limit(MEMORY_LIMIT, input, || match kind {
        FILE => file(rest),
        _ => flags(rest),
    });
}

/// Parses a file twice and compares the results. The settings are not compared with those of flags,
/// because etcd validates them differently.
fn file(contents: &str) {
    match fuzzing::file(contents) {
        Ok(read) => {
            let again = fuzzing::file(contents).expect("the file was parsed before");
            assert_eq!(again.settings, read.settings);
        }
        Err(error) => check_error(error),
    }
}

fn flags(text: &str) {
    let is_variable = |line: &&str| line.starts_with(VARIABLE) && line.contains('=');
    let (variables, arguments): (Vec<&str>, Vec<&str>) = text.lines().partition(is_variable);
    let variables: Vec<(String, String)> = variables
        .into_iter()
        .filter_map(|line| line.split_once('='))
        .map(|(name, text)| (name.to_owned(), text.to_owned()))
        .collect();

    let arguments: Vec<String> = arguments.into_iter().map(str::to_owned).collect();
    match fuzzing::flags(&arguments, &variables) {
        Ok(ParsedSettings { settings, flags }) => {
            let again = fuzzing::flags(&flags, &[]).expect("generated flags are valid");
            assert_eq!(again.settings, settings, "{flags:?}");
        }
        Err(error) => check_error(error),
    }
}
