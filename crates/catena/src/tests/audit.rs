//! Which commands of the built-in services the audit log records.

use std::collections::BTreeSet;

use clap::Command;

use crate::modules;

/// The command and its subcommands, each with all its words, unless it needs a further word.
fn paths(command: &Command) -> Vec<String> {
    let name = command.get_name();
    let mut found = Vec::new();
    if !command.is_subcommand_required_set() {
        found.push(name.to_owned());
    }
    for rest in command.get_subcommands().flat_map(paths) {
        found.push(format!("{name} {rest}"));
    }
    found
}

#[test]
fn only_commands_that_make_changes_are_audited() {
    let mut audited = BTreeSet::new();
    for module in modules::all() {
        audited.extend(module.commands().iter().flat_map(paths));
        for command in module.read_only_commands() {
            assert!(audited.remove(command), "`{command}` is not a command");
        }
    }

    let expected = [
        "alerts close",
        "alerts forget",
        "alerts silence",
        "alerts unsilence",
        "mesh revoke",
        "mesh token",
        "order give-up",
        "order move",
        "order resolve",
        "order retry",
        "reconcile",
        "region drain",
        "region overwrite",
        "region restore",
    ];
    assert_eq!(Vec::from_iter(audited), expected);
}
