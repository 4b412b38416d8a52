//! Finds the command in a command line whose flags stand before it.
//!
//! etcd's tools use the Go library cobra, which first finds the command, and then parses all other
//! arguments as those of that command. clap needs the command first.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Command};

/// Moves the names of the command and its subcommands before all other arguments:
/// `etcdutl --data-dir d snapshot restore f` becomes `etcdutl snapshot restore --data-dir d f`.
///
/// As in cobra, a flag without `=` is followed by its value, unless a command that was already
/// found defines it as boolean.
pub fn with_command_first(program: &Command, arguments: &[OsString]) -> Vec<OsString> {
    let mut arguments = arguments.to_vec();
    let mut command = program;
    let mut flags: Vec<&Arg> = Vec::new();
    for depth in 1..arguments.len() {
        flags.extend(command.get_arguments());
        let rest = &mut arguments[depth..];
        let Some(index) = first_word(rest, &flags) else {
            break;
        };
        let Some(subcommand) = subcommand(command, &rest[index]) else {
            break;
        };
        rest[..=index].rotate_right(1);
        command = subcommand;
    }
    arguments
}

/// The index of the first argument that is neither a flag nor the value of a flag.
fn first_word(arguments: &[OsString], flags: &[&Arg]) -> Option<usize> {
    let mut index = 0;
    loop {
        let argument = arguments.get(index)?.to_string_lossy();
        match &*argument {
            "--" => return None,
            flag if flag.starts_with('-') => index += 1 + usize::from(precedes_value(flag, flags)),
            _ => return Some(index),
        }
    }
}

fn precedes_value(argument: &str, flags: &[&Arg]) -> bool {
    let Some(name) = argument.strip_prefix("--") else {
        // A longer argument, such as `-wjson`, contains its value.
        return argument.len() == 2 && argument != "-h";
    };
    let is_boolean = |flag: &&Arg| flag.get_long() == Some(name) && flag.is_require_equals_set();
    !name.contains('=') && name != "help" && !flags.iter().any(is_boolean)
}

/// The subcommand with this name, or the only one whose name begins with it.
fn subcommand<'a>(command: &'a Command, name: &OsStr) -> Option<&'a Command> {
    command.find_subcommand(name).or_else(|| {
        let prefix = name.to_str()?;
        let all = command.get_subcommands();
        let mut matching = all.filter(|command| command.get_name().starts_with(prefix));
        matching.next().filter(|_| matching.next().is_none())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::definition;

    #[test]
    fn commands_are_moved_before_flags() {
        for (line, expected) in [
            ("", ""),
            ("--keys-only --prefix get /", "get --keys-only --prefix /"),
            ("--prefix=true get /", "get --prefix=true /"),
            ("--hex get k", "get --hex k"),
            ("--limit 1 -w json get k", "get --limit 1 -w json k"),
            ("-wjson mem li", "mem li -wjson"),
            ("--user put get put", "get --user put put"),
            ("endpoint --cluster health", "endpoint health --cluster"),
            (
                "--peer-urls u member --hex add m",
                "member add --peer-urls u --hex m",
            ),
            ("--help lease grant", "lease grant --help"),
            ("--ttl 5 lock l -- get", "lock --ttl 5 l -- get"),
            // etcdctl also takes `get` for the value of the flag.
            ("--prefix get /", "--prefix get /"),
            ("-- get k", "-- get k"),
            ("--hex m list", "--hex m list"),
            ("--limit", "--limit"),
        ] {
            let words = |line: &'static str| -> Vec<OsString> {
                let words = ["etcdctl"].into_iter().chain(line.split_whitespace());
                words.map(OsString::from).collect()
            };
            let moved = with_command_first(&definition(), &words(line));
            assert_eq!(moved, words(expected), "{line}");
        }
    }
}
