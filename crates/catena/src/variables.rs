//! Warnings about environment variables, for commands that have only a few.

use catena_app::module::{Setting, variables};
use clap::CommandFactory;

use crate::{Catena, run::settings::all_settings};

/// Warns about variables that look like those of a command. Other `CATENA_` variables can be meant
/// for other commands or programs.
pub(crate) fn warn_about_typos(command: &str) {
    let of_services: Vec<String> = all_settings().iter().map(Setting::variable).collect();
    let names = variables().unwrap_or_default().into_iter();
    let others: Vec<String> = names
        .map(|(name, _)| name)
        .filter(|name| name.starts_with("CATENA_") && !of_services.contains(name))
        .collect();
    if others.is_empty() {
        return;
    }

    let program = Catena::command();
    let flags = program.find_subcommand(command).into_iter();
    let flags = flags.flat_map(clap::Command::get_arguments);
    let own: Vec<&str> = flags.filter_map(|flag| flag.get_env()?.to_str()).collect();

    for name in others {
        if !own.contains(&name.as_str())
            && let Some(near) = catena_text::suggestion(&name, &own)
        {
            crate::print_to_stderr(format_args!(
                "warning: the variable {name} is not a setting, and has no effect; did you mean {near}?"
            ));
        }
    }
}
