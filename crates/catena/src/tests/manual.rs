//! Every command, flag and setting that the manual names exists, also in blocks that no test runs.

use std::{
    collections::HashSet,
    fs,
    path::{Path, PathBuf},
};

use catena_app::module::Setting;
use catena_member_cli::short_help::with_all_commands;
use clap::{Command, CommandFactory};

use crate::{Catena, run::settings::all_settings};

/// Names that look like settings, but belong to other programs or are put together at run time.
const OTHER_NAMES: [&str; 11] = [
    "x-user-",
    "store-root",
    "catena-etcd-names",
    "catena-shop",
    "console-publish",
    "ctl-alerts-silence",
    "ctl-order-resolve",
    "grpcgateway-authorization",
    "opentelemetry-instrumentation-logging",
    "qemu-user",
    "server-addr",
];

/// The manual names these as commands that do not exist, as another order of arguments, or as an error.
const NO_COMMANDS: [&str; 4] = [
    "etcdctl snapshot restore",
    "etcdctl snapshot status",
    "etcdctl --prefix=true get /",
    "cluster ID mismatch",
];

/// The text files below a folder of the repository.
pub(super) fn files(folder: &str) -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut pending = vec![root.join(folder)];
    let mut found = Vec::new();
    while let Some(path) = pending.pop() {
        match fs::read_dir(&path) {
            Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_file) => found.extend(
                fs::read_to_string(&path)
                    .map(|text| (path.strip_prefix(&root).unwrap().to_owned(), text)),
            ),
        }
    }
    found
}

/// The lines of code blocks with their language, and inline code without one. Each comes after its page.
fn code() -> Vec<(PathBuf, Option<String>, String)> {
    let mut pages = [files("docs"), files("README.md"), files("RELIABILITY.md")].concat();
    pages.retain(|(path, _)| path.extension().is_some_and(|ending| ending == "md"));

    let mut code = Vec::new();
    for (path, text) in pages {
        for (index, part) in text.replace("\\\n", "").split("```").enumerate() {
            if index % 2 == 0 {
                let spans = part.split('`').skip(1).step_by(2);
                code.extend(spans.map(|span| (path.clone(), None, span.to_owned())));
            } else {
                let mut lines = part.lines().map(str::to_owned);
                let language = lines.next();
                code.extend(lines.map(|line| (path.clone(), language.clone(), line)));
            }
        }
    }
    code
}

fn is_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_lowercase())
        && word.chars().all(|c| c.is_ascii_lowercase() || c == '-')
}

/// The first of a command's arguments that looks like a subcommand or a flag, but is none.
fn unknown_word<'a>(mut command: &Command, words: &[&'a str]) -> Option<&'a str> {
    let is_own = |word: &&str| {
        !["--", "|", "||", "&&", "#"].contains(word)
            && !word.contains("$(")
            && !word.starts_with("'systemctl")
    };
    let mut follows_flag = false;
    for word in words.iter().copied().take_while(is_own) {
        let text = word.trim_end_matches([')', ';', '\'', '"']);
        if let Some(flag) = text
            .strip_prefix("--")
            .and_then(|rest| rest.split('=').next())
        {
            let exists = command.get_arguments().any(|argument| {
                argument.get_long() == Some(flag)
                    || argument
                        .get_all_aliases()
                        .is_some_and(|aliases| aliases.contains(&flag))
            });
            if !exists && is_name(flag) {
                return Some(word);
            }
        } else if let Some(inner) = command.find_subcommand(text) {
            command = inner;
        } else if command.has_subcommands() && is_name(text) && !follows_flag {
            return Some(word);
        }

        follows_flag = text.starts_with('-') && !text.contains('=');
        if word.ends_with([')', ';']) {
            break;
        }
    }
    None
}

#[test]
fn commands_in_the_manual_exist() {
    let mut program = with_all_commands(Catena::command());
    program.build();
    assert_eq!(
        unknown_word(&program, &["ctl", "trace", "show"]),
        Some("show")
    );

    let mut unknown = Vec::new();
    for (path, language, line) in code() {
        if NO_COMMANDS.contains(&line.as_str()) {
            continue;
        }

        let line = line.replace("config explain server", "server");
        let words = Vec::from_iter(line.split_whitespace());
        for (index, word) in words.iter().enumerate() {
            let is_first = index == 0
                || word.contains("$(")
                || ["$", "--", "|", "&&"].contains(&words[index - 1]);
            let arguments = match word.rsplit("$(").next() {
                Some("catena" | "catena-store") if is_first => &words[index + 1..],
                Some("etcdctl" | "etcdutl") if is_first && !word.contains('(') => &words[index..],
                Some("ctl" | "cluster" | "backup") if index == 0 && language.is_none() => {
                    &words[..]
                }
                _ => continue,
            };
            unknown.extend(
                unknown_word(&program, arguments)
                    .map(|word| format!("{}: {word} in {line}", path.display())),
            );
        }
    }
    assert!(unknown.is_empty(), "{}", unknown.join("\n"));
}

/// The keys of documents are fields of many types, so this looks for each name with a hyphen among the words of the code.
#[test]
fn flags_settings_and_variables_in_the_manual_exist() {
    let canonical = |text: &str| text.to_ascii_lowercase().replace('_', "-");
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c);

    let mut known: HashSet<String> = all_settings().iter().map(Setting::flag).collect();
    known.extend(OTHER_NAMES.map(|name| name.trim_end_matches('-').to_owned()));
    for (path, text) in [files("crates"), files("cluster")].concat() {
        if !path.to_string_lossy().contains("test") {
            known.extend(
                text.split(is_separator)
                    .filter(|word| !word.is_empty())
                    .map(|word| canonical(word.trim_start_matches('-'))),
            );
        }
    }

    let mut unknown = Vec::new();
    for (path, language, line) in code()
        .into_iter()
        .filter(|(path, ..)| path.starts_with("docs"))
    {
        for name in line.split(is_separator) {
            let is_key =
                line.contains(&format!("{name}: ")) || line.contains(&format!("{name} = "));
            let is_setting = is_name(name) && name.contains('-') && (is_key || name == line);
            let is_checked = match language.as_deref() {
                _ if name.starts_with("CATENA_") && !name.ends_with('_') => true,
                None => {
                    line.starts_with(name)
                        && (is_setting || name.strip_prefix("--").is_some_and(is_name))
                }
                Some("yaml" | "toml") => is_setting,
                Some(_) => false,
            };

            let word = canonical(name.trim_matches('-'));
            if is_checked
                && !known.contains(&word)
                && !known.contains(word.trim_start_matches("catena-"))
            {
                unknown.push(format!("{}: {name}", path.display()));
            }
        }
    }
    assert!(unknown.is_empty(), "{}", unknown.join("\n"));
}
