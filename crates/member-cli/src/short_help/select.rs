//! Selects what the short help of a command shows.

use catena_etcdctl::with_go_syntax;
use clap::{Arg, Args, Command, error::ErrorKind};

use super::layout::{Row, section, wrap};
use crate::{config::flags::TOPICS, snapshot::Etcdutl};

/// At least one command line for each command, without the name of the program.
pub const EXAMPLES: &str = include_str!("examples.txt");

/// No optional flag is added beyond the height of a small terminal.
const LINES_MAX: usize = 24;

/// Adds the commands and flags that clap does not parse to the definition of a program.
pub fn with_all_commands(mut program: Command) -> Command {
    if program.find_subcommand("etcdutl").is_none() {
        program = program.subcommand(Etcdutl::augment_args(Command::new("etcdutl")));
    }

    let flags = TOPICS.iter().flat_map(|topic| topic.flags).map(|flag| {
        Arg::new(flag.name)
            .long(flag.name)
            .value_name("VALUE")
            .num_args(0..=1)
            .help(flag.about)
            .hide_short_help(true)
    });
    program.mut_subcommands(|command| match command.get_name() {
        "server" => command.args(flags.clone()),
        "etcdctl" | "etcdutl" => with_go_syntax(command),
        _ => command,
    })
}

/// The short help, if the arguments ask for it. They begin with the name of the program.
pub fn for_arguments(definition: fn() -> Command, arguments: &[String]) -> Option<String> {
    let end = arguments.iter().position(|argument| argument == "-h")?;
    let mut program = with_all_commands(definition());
    program.build();

    // It can also be the value of a flag, or a part of another program's command line.
    let error = program
        .clone()
        .try_get_matches_from(&arguments[..=end])
        .err()?;
    let words = arguments.iter().take(end).skip(1).map(String::as_str);
    (error.kind() == ErrorKind::DisplayHelp).then(|| render(&program, find(&program, words)))
}

/// The command that these arguments name.
fn find<'a, 'b>(program: &'a Command, words: impl Iterator<Item = &'b str>) -> &'a Command {
    words.fold(program, |command, word| {
        command.find_subcommand(word).unwrap_or(command)
    })
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

/// The short help of a command of a program that is [built](Command::build).
pub fn render(program: &Command, command: &Command) -> String {
    let examples = examples_of(program, command);
    let mut head = wrap("", &about(command));
    head.push(String::new());
    for line in command.clone().render_usage().to_string().lines() {
        let (start, rest) = line.split_at_checked("Usage: ".len()).unwrap_or((line, ""));
        head.extend(wrap(start, rest));
    }

    let is_listed = |inner: &&Command| !inner.is_hide_set() && inner.get_name() != "help";
    let row = |inner: &Command| {
        (
            inner.get_name().to_owned(),
            first_clause(&about(inner)).to_owned(),
        )
    };
    head.extend(section(
        "Commands",
        &Vec::from_iter(command.get_subcommands().filter(is_listed).map(row)),
    ));

    let mut tail = Vec::new();
    if !examples.is_empty() {
        tail.extend([String::new(), "Examples:".to_owned()]);
    }
    tail.extend(
        examples
            .iter()
            .map(|example| format!("  {} {example}", program.get_name())),
    );
    tail.extend([
        String::new(),
        format!("`{} --help` shows everything.", full_name(command)),
    ]);

    let room = LINES_MAX.saturating_sub(head.len() + tail.len());
    [head, arguments(command, &examples, room), tail]
        .concat()
        .join("\n")
}

/// A group of commands borrows the first example below it.
fn examples_of(program: &Command, command: &Command) -> Vec<&'static str> {
    let name = full_name(command);
    let owner = |example: &str| full_name(find(program, example.split(' ')));

    // `catena-store` lacks most commands.
    let mut known = EXAMPLES.lines().filter(|example| {
        example
            .split(' ')
            .next()
            .and_then(|first| program.find_subcommand(first))
            .is_some()
    });
    let own = Vec::from_iter(known.clone().filter(|example| owner(example) == name));
    if own.is_empty() {
        return Vec::from_iter(
            known.find(|example| owner(example).starts_with(&format!("{name} "))),
        );
    }
    own
}

fn arguments(command: &Command, examples: &[&str], room: usize) -> Vec<String> {
    let words = examples
        .iter()
        .flat_map(|example| example.split([' ', '=']));
    let flags = Vec::from_iter(words.filter_map(|word| word.strip_prefix("--")));
    let visible = command
        .get_arguments()
        .filter(|argument| !argument.is_hide_set() && argument.get_id() != "help");
    let (usual, others): (Vec<_>, Vec<_>) = visible.partition(|argument| {
        argument.is_positional()
            || argument
                .get_long()
                .is_some_and(|long| flags.contains(&long))
    });

    let mut rows = Vec::from_iter(usual.into_iter().map(argument_row));
    for argument in others {
        let is_shared = argument.is_global_set() || argument.get_help_heading().is_some();
        if is_shared || argument.is_hide_short_help_set() {
            continue;
        }
        rows.push(argument_row(argument));
        if section("Arguments", &rows).len() > room {
            rows.pop();
            break;
        }
    }
    section("Arguments", &rows)
}

fn argument_row(argument: &Arg) -> Row {
    let has_value = argument.get_action().takes_values() && !argument.is_require_equals_set();
    let value = match argument.get_value_names() {
        Some([name, ..]) => name.to_string(),
        _ => argument.get_id().as_str().to_uppercase(),
    };
    let name = match argument.get_long() {
        Some(long) if has_value => format!("--{long} {value}"),
        Some(long) => format!("--{long}"),
        None => value,
    };

    // Settings have their default at the end of their text.
    let help = argument
        .get_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let (text, mut default) = match help.split_once(" [default: ") {
        Some((text, rest)) => (text, rest.trim_end_matches(']').to_owned()),
        None => (help.as_str(), String::new()),
    };
    if let [value] = argument.get_default_values()
        && !argument.is_hide_default_value_set()
    {
        default = value.display().to_string();
    }

    let mut help = first_sentence(text).to_owned();
    if has_value && !default.is_empty() {
        help += &format!(" [default: {default}]");
    }
    (name, help)
}

fn about(command: &Command) -> String {
    command
        .get_about()
        .map(ToString::to_string)
        .unwrap_or_default()
}

fn first_sentence(text: &str) -> &str {
    text.split_once(". ")
        .map_or(text, |(first, _)| first)
        .trim_end_matches('.')
}

fn first_clause(text: &str) -> &str {
    first_sentence(text.split_once("; ").map_or(text, |(first, _)| first))
}
