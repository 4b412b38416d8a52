//! The references in `docs/reference` are generated from the definitions of the settings and the
//! commands. After a change, this command writes them again:
//!
//! ```text
//! UPDATE=1 cargo test --lib reference
//! ```

use std::{fmt::Write, fs, path::Path};

use catena_app::{
    Settings,
    module::{Setting, Values, normalize_arguments},
};
use clap::{Arg, Command, CommandFactory};

use crate::{Catena, modules, run::settings::all_settings};

#[test]
fn command_line_definition_is_valid() {
    Catena::command().debug_assert();
}

fn normalized(program: &Command, line: &str) -> String {
    let words = normalize_arguments(program, line.split(' '));
    words.join(std::ffi::OsStr::new(" ")).into_string().unwrap()
}

#[test]
fn every_list_flag_of_every_command_can_be_repeated() {
    let program = Catena::command();
    let mut commands = vec![("catena".to_owned(), &program)];
    while let Some((path, command)) = commands.pop() {
        let own = command
            .get_subcommands()
            .filter(|it| !["etcdctl", "restore"].contains(&it.get_name()));
        commands.extend(own.map(|it| (format!("{path} {}", it.get_name()), it)));

        for argument in command.get_arguments() {
            let help = argument
                .get_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            if let Some(flag) = argument.get_long()
                && help.contains("by commas")
            {
                let line = normalized(&program, &format!("{path} --{flag} a --{flag} b"));
                let is_collected = matches!(argument.get_action(), clap::ArgAction::Append);
                assert!(is_collected || line.ends_with("=a,b"), "{line}");
            }
        }
    }
}

#[test]
#[rustfmt::skip]
fn only_values_of_lists_and_booleans_are_rewritten() {
    let program = Catena::command();
    for (line, expected) in [
        ("catena ctl --endpoints a svc ls --endpoints b", "catena ctl --endpoints=a,b svc ls"),
        ("catena up --tls --members-only yes --tls=false", "catena up --members-only"),
        ("catena ctl --namespace svc config rm a b --force false", "catena ctl --namespace svc config rm a b"),
    ] {
        assert_eq!(normalized(&program, line), expected);
    }

    for line in [
        "catena ctl config rollback a b --force 1",
        "catena register a -- b --endpoints c --endpoints d",
        "catena run --listen-client-urls a --listen-client-urls b --client-cert-auth false",
        "catena status --endpoints --json=perhaps",
    ] {
        assert_eq!(normalized(&program, line), line);
    }
}

fn assert_is_current(page: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference");
    let path = path.join(page);
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, text).unwrap();
    }
    assert!(
        fs::read_to_string(&path).is_ok_and(|committed| committed == text),
        "{page} is out of date: run UPDATE=1 cargo test --lib reference"
    );
}

/// Text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").replace('|', "\\|")
}

const SETTINGS_INTRODUCTION: &str = "\
# Settings

<!-- Generated from the code: UPDATE=1 cargo test --lib reference -->

These are the settings of `catena run`, and of every program that is [written with `catena-app`](../services/rust.md). A setting can be given in
several ways, strongest first:

| way | example |
|---|---|
| flag | `--user-age-min 18` |
| environment variable: the flag in capitals, after `CATENA_` | `CATENA_USER_AGE_MIN=18` |
| [configuration document](../services/configuration.md), for the *live* settings of built-in services | `user: { call-timeout: 5s }` |
| TOML file: `catena run FILE.toml`, or `--settings FILE` for your own programs | `age-min = 18` in the table `[user]` |

An unknown flag or key is refused, and an unknown `CATENA_` environment variable gives a warning. `catena config explain` prints every value and its
source. A change of `ttl` in a document applies at the next start. [Forms of values](configuration.md#forms-of-values) describes lists,
booleans and repeated flags.

`services`, `nacos`, `registry`, `secrets-id` and `enable-store-auth` are only for `catena run`. With a Chinese locale, its default language is `zh`.
With `--registry embedded`, the flags of `catena server` work too, also as `ETCD_` environment variables and in the table `[member]`.
";

#[test]
fn reference_of_settings_is_current() {
    let mut own = Values::default();
    Settings::new("program").declare_service(&mut own);

    let all = all_settings();
    let mut topics: Vec<(&str, Vec<&Setting>)> = Vec::new();
    for setting in all
        .iter()
        .chain(own.iter())
        .filter(|setting| !setting.key.is_refused)
    {
        match topics.iter_mut().find(|(topic, _)| *topic == setting.topic) {
            Some((_, settings)) => settings.push(setting),
            None => topics.push((setting.topic, vec![setting])),
        }
    }

    let mut text = SETTINGS_INTRODUCTION.to_owned();
    for (topic, settings) in topics {
        let topic = if topic == "Service" {
            "Your own service"
        } else {
            topic
        };
        write!(
            text,
            "\n## {topic}\n\n| flag | key in a file | default | meaning |\n|---|---|---|---|\n"
        )
        .unwrap();

        for setting in settings {
            let Setting { name, key, .. } = setting;
            let default = match setting.text.as_str() {
                "" => String::new(),
                text => format!("`{text}`"),
            };

            let live = if key.is_live { " (*live*)" } else { "" };
            let (flag, help) = (setting.flag(), cell(key.help));
            writeln!(
                text,
                "| `--{flag} {}` | `{name}`{live} | {default} | {help} |",
                key.value
            )
            .unwrap();
        }
    }
    assert_is_current("settings.md", &text);
}

fn describe(command: &Command, path: &str, text: &mut String) {
    let about = command.get_about().map(ToString::to_string);
    write!(
        text,
        "\n## `{path}`\n\n{}.\n",
        cell(&about.unwrap_or_default())
    )
    .unwrap();

    // It has etcdctl's commands, which `--help` lists.
    if command.get_name() == "etcdctl" {
        return;
    }

    let has_settings = command
        .get_arguments()
        .any(|flag| flag.get_id() == "registry");
    if matches!(path, "catena up" | "catena dev") {
        text.push_str("\nIt takes the [settings](settings.md), with [some exceptions](local.md#settings-that-are-refused).\n");
    } else if has_settings {
        text.push_str("\nIt takes all [settings](settings.md).\n");
    }

    let settings: Vec<String> = all_settings().iter().map(Setting::flag).collect();
    let is_listed = |flag: &&Arg| {
        let is_setting = has_settings && settings.iter().any(|name| flag.get_id() == name);
        !flag.is_hide_set() && !is_setting
    };

    for (index, flag) in command.get_arguments().filter(is_listed).enumerate() {
        if index == 0 {
            text.push_str("\n| argument | meaning |\n|---|---|\n");
        }

        let value = match flag.get_value_names() {
            Some([name, ..]) => name.to_string(),
            _ => flag.get_id().as_str().to_uppercase(),
        };
        let name = match (flag.get_long(), flag.get_action().takes_values()) {
            (Some(long), true) => format!("--{long} {value}"),
            (Some(long), false) => format!("--{long}"),
            (None, _) => value,
        };

        let mut help = flag.get_help().map(ToString::to_string).unwrap_or_default();
        if let [default] = flag.get_default_values()
            && !flag.is_hide_default_value_set()
        {
            write!(help, " [default: {}]", default.display()).unwrap();
        }
        writeln!(text, "| `{}` | {} |", cell(&name), cell(&help)).unwrap();
    }

    for subcommand in command.get_subcommands() {
        describe(
            subcommand,
            &format!("{path} {}", subcommand.get_name()),
            text,
        );
    }
}

#[test]
fn reference_of_commands_is_current() {
    let mut text = format!(
        "# Commands\n\n<!-- Generated from the code: UPDATE=1 cargo test --lib reference -->\n\n\
         `catena COMMAND --help` says more about each command. The built-in services are: {}.\n",
        modules::names(modules::all())
    );
    for command in Catena::command().get_subcommands() {
        describe(
            command,
            &format!("catena {}", command.get_name()),
            &mut text,
        );
    }
    assert_is_current("commands.md", &text);
}
