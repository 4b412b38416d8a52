//! Finds the commands of a page.

use std::net::Ipv4Addr;

use super::example;

/// The programs that the test runs. Others, such as cargo and docker, would need the network or
/// change the machine.
pub(super) const PROGRAMS: [&str; 10] = [
    "catena", "etcdctl", "etcdutl", "curl", "grpcurl", "echo", "printf", "cat", "ls", "mkdir",
];

/// Subcommands of `catena` that run until they are stopped.
const ENDLESS: [&str; 3] = ["server", "run", "dev"];

/// Ways to start the program from a checkout, which mean `catena`.
const FROM_CHECKOUT: [&str; 6] = [
    "./target/debug/catena ",
    "target/debug/catena ",
    "cargo run --release -- ",
    "cargo run -- ",
    "./target/release/catena ",
    "target/release/catena ",
];

/// Languages of blocks in which each line is a command.
const SHELLS: [&str; 3] = ["sh", "bash", "shell"];

/// The only command with a placeholder that the test runs.
pub(super) const KILL_LEADER: &str = "kill -9 <leader-pid>";

const NOT_RUN: &str = "<!-- not run -->";

/// A command and its expected output.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) command: String,
    /// Empty if the page shows no output; then the command must only succeed.
    pub(super) output: String,
}

impl Step {
    /// Whether the command is `catena up`, which runs beside the commands that follow.
    pub(super) fn starts_cluster(&self) -> bool {
        let mut words = self.command.split_whitespace();
        words.next() == Some("catena") && words.next() == Some("up")
    }

    /// Whether the command starts a service, which runs until the cluster stops.
    pub(super) fn starts_service(&self) -> bool {
        self.command.starts_with("catena register ") || self.command == example::COMMAND
    }

    /// Whether the command only reads, so that it can be repeated until its output is as expected:
    /// a change reaches the other processes a moment later.
    pub(super) fn only_reads(&self) -> bool {
        let reads = ["get", "ls", "listeners", "explain", "status", "health"];
        self.command.starts_with("curl http")
            || self
                .command
                .split_whitespace()
                .any(|word| reads.contains(&word))
    }

    fn can_run(&self) -> bool {
        // Further lines are the text of a here document.
        let line = self.command.lines().next().unwrap_or_default();
        let mut words = line
            .split_whitespace()
            .skip_while(|word| word.contains('='));
        let program = words.next().unwrap_or_default();

        let subcommand = words.next().unwrap_or_default();
        let has_placeholder = line.contains('…')
            || line.split('<').skip(1).any(|rest| {
                let name = rest.split_once('>').map(|(name, _)| name);
                name.is_some_and(|name| !name.is_empty() && !name.contains(' '))
            });
        let is_endless = program == "catena" && ENDLESS.contains(&subcommand);
        let is_complete = !has_placeholder && !line.contains("sudo ");
        PROGRAMS.contains(&program) && !is_endless && is_complete && is_local(line)
    }
}

/// The commands of a page that the test can run.
pub(super) fn steps(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut above = "";
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let text = line.trim();
        if let Some(language) = text.strip_prefix("```") {
            // A block in a list is indented.
            let indent = line.len() - line.trim_start().len();
            let block: Vec<_> = lines
                .by_ref()
                .take_while(|line| !line.trim_start().starts_with("```"))
                .map(|line| line.get(indent..).unwrap_or_default())
                .collect();
            if above != NOT_RUN {
                steps.extend(steps_of_block(language, &block));
            }
        }

        if !text.is_empty() {
            above = text;
        }
    }

    steps.retain(|step| {
        step.can_run() || [KILL_LEADER, example::COMMAND].contains(&step.command.as_str())
    });
    steps
}

fn steps_of_block(language: &str, lines: &[&str]) -> Vec<Step> {
    let has_prompts = lines.iter().any(|line| line.starts_with("$ "));
    let is_script = SHELLS.contains(&language);
    let mut steps: Vec<Step> = Vec::new();

    // The line that ends the here document of the last command.
    let mut here_document_end = None;
    for line in lines.join("\n").replace("\\\n", " ").lines() {
        if let (Some(end), Some(step)) = (&here_document_end, steps.last_mut()) {
            step.command += &format!("\n{line}");
            if line == end {
                here_document_end = None;
            }
            continue;
        }

        let command = match has_prompts {
            true => line.strip_prefix("$ "),
            false => Some(line).filter(|line| is_script && !line.is_empty()),
        };
        if let Some(command) = command {
            let checkout = FROM_CHECKOUT
                .iter()
                .find_map(|prefix| command.strip_prefix(prefix));
            steps.push(Step {
                command: checkout.map_or(command.to_owned(), |args| format!("catena {args}")),
                output: String::new(),
            });
            here_document_end = command.split_once("<<").map(|(_, rest)| {
                let end = rest.split_whitespace().next().unwrap_or_default();
                end.trim_matches(['\'', '"']).to_owned()
            });
        } else if let Some(step) = steps.last_mut() {
            step.output += &format!("{line}\n");
        }
    }
    steps
}

/// Whether all addresses in a command are on this machine.
fn is_local(command: &str) -> bool {
    let is_local_host = |host: &str| host == "127.0.0.1" || host == "localhost";
    let urls_are_local = command.split("://").skip(1).all(|rest| {
        let end = rest.find([':', '/', ' ', ',', '"', '\'']);
        is_local_host(&rest[..end.unwrap_or(rest.len())])
    });

    let is_part_of_name = |c: char| c.is_alphanumeric() || ['.', '-', ':'].contains(&c);
    let names_are_local =
        command
            .split(|c| !is_part_of_name(c))
            .all(|name| match name.split_once(':') {
                Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
                    is_local_host(host)
                }
                _ => name.parse::<Ipv4Addr>().is_err() || is_local_host(name),
            });
    urls_are_local && names_are_local
}

/// Whether printed text is as expected. `…` stands for any text, and white space is equal to any
/// other: columns are as wide as the ports in them.
pub(super) fn matches(printed: &str, expected: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (printed, expected) = (words(printed), words(expected));
    let parts: Vec<_> = expected.split('…').map(str::trim).collect();
    let [first, middle @ .., last] = &parts[..] else {
        return printed == expected;
    };
    let Some(mut rest) = printed.strip_prefix(first) else {
        return false;
    };

    for part in middle {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    rest.ends_with(last)
}
