//! `-h` of every command.

use catena_member_cli::short_help::{EXAMPLES, for_arguments, render, with_all_commands};
use clap::CommandFactory;

use crate::Catena;

fn help(line: &str) -> Option<String> {
    for_arguments(
        Catena::command,
        &Vec::from_iter(line.split(' ').map(str::to_owned)),
    )
}

#[test]
fn every_short_help_fits_on_one_screen_and_has_an_example() {
    let mut program = with_all_commands(Catena::command());
    program.build();

    let mut commands = vec![("catena".to_owned(), &program)];
    let mut faulty = Vec::new();
    while let Some((path, command)) = commands.pop() {
        let below = command
            .get_subcommands()
            .filter(|inner| !inner.is_hide_set() && inner.get_name() != "help");
        commands.extend(below.map(|inner| (format!("{path} {}", inner.get_name()), inner)));

        // A list of commands cannot be cut.
        let lines_max = 24.max(command.get_subcommands().count() + 12);
        let text = render(&program, command);
        let fits = text.lines().count() <= lines_max
            && text.lines().all(|line| line.chars().count() <= 100);
        let has_example =
            text.contains(&format!("Examples:\n  {path}")) || text.starts_with("Not supported");
        if !fits || !has_example {
            faulty.push(text);
        }
    }
    assert!(faulty.is_empty(), "{}", faulty.join("\n\n"));
}

#[test]
fn examples_are_valid_command_lines() {
    let mut program = with_all_commands(Catena::command());
    let mut errors = Vec::new();
    for example in EXAMPLES.lines().filter(|line| !line.is_empty()) {
        let parsed = program.try_get_matches_from_mut(format!("catena {example}").split(' '));
        errors.extend(parsed.err().map(|error| format!("{example}: {error}")));
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn values_and_arguments_of_other_programs_ask_for_no_help() {
    assert_eq!(help("catena register a --url http://a:1 -- df -h"), None);
    assert_eq!(help("catena etcdctl get a --password -h"), None);
    assert!(
        help("catena run gateway -h")
            .unwrap()
            .contains("Usage: catena run")
    );
}

#[test]
fn up_names_both_registry_modes_and_the_engine() {
    let text = help("catena up -h").unwrap();
    for flag in ["\n  --etcd ", "\n  --storage-engine "] {
        assert!(text.contains(flag), "{text}");
    }
}
