//! Prints commands so that they work on this machine, and fit its terminal.

use std::env;

use crate::server::shell_quoted;

const COLUMNS: usize = 100;

/// The commands, indented and each with a line end. Those that need a missing `grpcurl` are left out.
pub(crate) fn command_lines(commands: &[String]) -> String {
    // After `cargo run`, this is the path of the program.
    let program = shell_quoted(env::args_os().next().unwrap_or("catena".into()));

    let mut text = String::new();
    for command in commands {
        let command = match command.split(' ').next() {
            Some("grpcurl") if !is_installed("grpcurl") => continue,
            Some("etcdctl") if !is_installed("etcdctl") => format!("{program} {command}"),
            _ => command.replace("| catena ", &format!("| {program} ")),
        };
        text += &wrap(&command);
    }
    text
}

fn is_installed(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// Continues a long command on further lines.
fn wrap(command: &str) -> String {
    let mut text = String::new();
    let mut line = " ".to_owned();
    for part in parts(command) {
        let length = line.chars().count() + 1 + part.chars().count();
        if length + " \\".len() > COLUMNS && !line.trim().is_empty() {
            text += &format!("{line} \\\n");
            line = "   ".to_owned();
        }
        line += &format!(" {part}");
    }
    text + &line + "\n"
}

/// Splits a command at the spaces that are neither in quotes nor after a flag such as `-H`.
fn parts(command: &str) -> Vec<String> {
    let is_open = |part: &str| {
        part.replace("\\'", "").matches('\'').count() % 2 == 1
            || (part.len() == 2 && part.starts_with('-'))
    };

    let mut parts: Vec<String> = Vec::new();
    for word in command.split(' ') {
        match parts.last_mut() {
            Some(last) if is_open(last) => *last += &format!(" {word}"),
            _ => parts.push(word.to_owned()),
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_command_has_the_same_arguments() {
        let run = |script: &str| {
            std::process::Command::new("sh")
                .args(["-c", script])
                .output()
                .unwrap()
        };
        for length in (60..90).step_by(3) {
            let command = format!(
                r"printf %s, {} -H 'it'\''s  a b' 'c d' e",
                "x".repeat(length)
            );
            let wrapped = wrap(&command);
            assert!(
                wrapped.lines().all(|line| line.len() <= COLUMNS),
                "{wrapped}"
            );
            assert_eq!(run(&wrapped), run(&command), "{wrapped}");
        }
    }
}
