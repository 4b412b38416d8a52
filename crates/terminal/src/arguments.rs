//! Rewrites a command line into the forms that clap parses as the user means them.
//!
//! | written | passed to clap | because clap would |
//! |---|---|---|
//! | `--insecure false user` | `--insecure=false user` | take either both or none of `false` and `user` for a value |
//! | `--tls=true`, `--tls false` | `--tls`, nothing | refuse a value for a switch |
//! | `--endpoints a ls --endpoints b` | `--endpoints=a,b ls` | refuse the repetition, or drop the value before a subcommand |
//!
//! Flags are recognised by their placeholders. The flags of an embedded member have none, and so
//! keep etcd's parsing.

use std::{collections::BTreeMap, ffi::OsString};

use clap::{Arg, ArgAction, Command};

/// The placeholder of settings whose flag needs no value.
pub const BOOLEAN: &str = "BOOL";

/// The placeholders of lists with commas. The values of a repeated flag for a list add up.
pub const LISTS: [&str; 9] = [
    "FILES",
    "FOLDERS",
    "KEYS",
    "LAYOUTS",
    "NAME=VALUE,…",
    "NAMES",
    "NETWORKS",
    "SECRETS",
    "URLS",
];

#[derive(Clone, Copy)]
enum Kind {
    Boolean,
    Switch,
    List,
}

impl Kind {
    fn of(argument: &Arg) -> Option<Self> {
        if matches!(argument.get_action(), ArgAction::SetTrue) {
            // Without the flag, its variable would apply.
            return argument.get_env().is_none().then_some(Self::Switch);
        }
        match argument.get_value_names()?.first()?.as_str() {
            BOOLEAN => Some(Self::Boolean),
            placeholder => LISTS.contains(&placeholder).then_some(Self::List),
        }
    }

    /// Whether the word after a flag is its value.
    fn takes(self, word: &str, command: &Command) -> bool {
        match self {
            Self::List => !word.starts_with('-'),
            // In `rollback shop app.yaml --force 1`, the number is a version.
            Self::Switch if command.get_positionals().next().is_some() => {
                word.to_ascii_lowercase().parse::<bool>().is_ok()
            }
            Self::Boolean | Self::Switch => catena_text::boolean(word).is_ok(),
        }
    }
}

/// Rewrites the arguments of a program, which begin with its name. Invalid ones are left to clap.
pub fn normalize_arguments(
    mut command: &Command,
    arguments: impl IntoIterator<Item = impl Into<OsString>>,
) -> Vec<OsString> {
    let mut rest = arguments.into_iter().map(Into::<OsString>::into).peekable();
    let mut words = Vec::from_iter(rest.next().map(Some));
    let mut globals: Vec<&Arg> = Vec::new();

    // The index of each list and switch in `words`.
    let mut places = BTreeMap::new();
    while let Some(word) = rest.next_if(|word| word != "--") {
        let text = word.to_str().unwrap_or_default();
        let (flag, attached) = text
            .split_once('=')
            .map_or((text, None), |(flag, value)| (flag, Some(value)));

        let mut known = command.get_arguments().chain(globals.iter().copied());
        let argument = flag
            .strip_prefix("--")
            .and_then(|long| known.find(|known| known.get_long() == Some(long)));
        let Some(kind) = argument.and_then(Kind::of) else {
            if let Some(subcommand) = command.find_subcommand(text) {
                globals.extend(
                    command
                        .get_arguments()
                        .filter(|known| known.is_global_set()),
                );
                command = subcommand;
            }

            let has_value =
                attached.is_none() && argument.is_some_and(|it| it.get_action().takes_values());
            let value =
                rest.next_if(|next| has_value && !next.as_encoded_bytes().starts_with(b"-"));
            words.extend([Some(word), value]);
            continue;
        };

        let is_value =
            |next: &OsString| next.to_str().is_some_and(|next| kind.takes(next, command));
        let value = attached
            .map(str::to_owned)
            .or_else(|| rest.next_if(is_value)?.into_string().ok());

        let place = *places.entry(flag.to_owned()).or_insert(words.len());
        words.push(None);
        match (kind, value) {
            (Kind::List, Some(value)) => match &mut words[place] {
                Some(list) => list.push(format!(",{value}")),
                first => *first = Some(format!("{flag}={value}").into()),
            },
            (Kind::Switch, value) => {
                match value.as_deref().map_or(Ok(true), catena_text::boolean) {
                    Ok(is_on) => words[place] = is_on.then(|| flag.into()),
                    Err(_invalid) => words.push(Some(word)),
                }
            }
            (Kind::Boolean, Some(value)) => words.push(Some(format!("{flag}={value}").into())),
            (Kind::Boolean | Kind::List, None) => words.push(Some(word)),
        }
    }
    words.into_iter().flatten().chain(rest).collect()
}

/// Prints an error of the command line, or its help, and ends the process. clap would quote a private key
/// that was given in place of its file, because it looks like a flag.
pub fn exit_with_usage_error(error: &clap::Error) -> ! {
    if error.use_stderr() && error.to_string().contains("PRIVATE KEY") {
        let message = "an argument contains a private key: give the path of its file instead\n";
        clap::Error::raw(error.kind(), message).exit();
    }
    error.exit()
}
