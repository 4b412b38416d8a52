//! Replaces the suggestions in clap's errors. clap offers any name with enough letters in common,
//! such as `--order-shards` for `--nodes`.

use std::ffi::OsString;

use clap::{
    Arg, Command, Error,
    error::{ContextKind, ContextValue, ErrorKind},
};

/// The names that other tools have for the same command or flag.
const SYNONYMS: [&[&str]; 5] = [
    &["members", "nodes"],
    &["ls", "list"],
    &["put", "set"],
    &["rm", "del", "delete", "remove"],
    &["svc", "service", "services"],
];

/// Commands that are programs of their own, whose name is easily left out.
const TOOLS: [&str; 2] = ["ctl", "etcdctl"];

/// The error, with a suggestion only if it is probably right. `arguments` begin with the name of
/// the program.
pub fn with_right_suggestion(
    mut error: Error,
    mut program: Command,
    arguments: &[OsString],
) -> Error {
    program.build();
    let words = Vec::from_iter(arguments.iter().skip(1).filter_map(|word| word.to_str()));
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let typed = match error.kind() {
        ErrorKind::UnknownArgument => context(ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => context(ContextKind::InvalidSubcommand),
        _ => return error,
    };

    let before = words.iter().take_while(|word| **word != typed);
    let command = before.fold(&program, |command, word| {
        command.find_subcommand(word).unwrap_or(command)
    });
    let meant = match typed.strip_prefix("--") {
        Some(flag) => meant_flag(command, flag),
        None => {
            command_of_another_tool(&program, &words).or_else(|| meant_command(command, &typed))
        }
    };

    error.remove(ContextKind::SuggestedArg);
    error.remove(ContextKind::SuggestedSubcommand);
    // Here, clap also offers similar flags of subcommands. Its tip for a value such as -1 stays.
    if typed.starts_with("--") {
        error.remove(ContextKind::Suggested);
    }
    if let Some(meant) = meant {
        let tip = format!("did you mean '{meant}'?");
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }

    // The usage in the error has the flag that clap has suggested.
    let usage = command.clone().render_usage();
    error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    error
}

fn meant_flag(command: &Command, typed: &str) -> Option<String> {
    let visible = command.get_arguments().filter(|flag| !flag.is_hide_set());
    let known = Vec::from_iter(visible.filter_map(Arg::get_long));
    meant_name(typed, &known).map(|name| format!("--{name}"))
}

fn meant_command(command: &Command, typed: &str) -> Option<String> {
    let visible = command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set());
    let known = Vec::from_iter(visible.map(Command::get_name));
    meant_name(typed, &known).map(str::to_owned)
}

fn meant_name<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    let synonyms = SYNONYMS.into_iter().find(|names| names.contains(&typed));
    let mut synonyms = synonyms.unwrap_or_default().iter().copied();
    synonyms
        .find(|name| known.contains(name))
        .or_else(|| catena_text::suggestion(typed, known.iter().copied()))
        .filter(|name| *name != typed)
}

/// Finds `catena ctl config put` for `catena config put`, and `catena status` for `catena ctl status`.
fn command_of_another_tool(program: &Command, words: &[&str]) -> Option<String> {
    // With a complete command, the error is about a surplus argument.
    if complete_command(program, words).is_some() {
        return None;
    }
    let words = match words {
        [first, rest @ ..] if TOOLS.contains(first) => rest,
        all => all,
    };

    let tools = TOOLS
        .iter()
        .filter_map(|name| program.find_subcommand(name));
    let found = tools
        .chain([program])
        .find_map(|tool| complete_command(tool, words))?;
    found.get_bin_name().map(str::to_owned)
}

/// The command that the words name, if it needs no further subcommand or no word is left.
fn complete_command<'a>(parent: &'a Command, words: &[&str]) -> Option<&'a Command> {
    let (first, rest) = words.split_first()?;
    let command = parent.find_subcommand(first)?;
    if rest.is_empty() || !command.has_subcommands() {
        return Some(command);
    }
    complete_command(command, rest)
}
