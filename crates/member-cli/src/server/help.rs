//! The help text of `catena server`, generated from the table of flags.

use std::fmt::Write;

use catena_terminal::PROGRAM;

use crate::config::flags::{Support, TOPICS};

/// The text that `catena server --help` prints.
pub fn help_text() -> String {
    let mut text = format!(
        "Usage:

  {PROGRAM} server [flags]
    Start a member. If the program is started under the name etcd, leave out the word `server`.

  {PROGRAM} server --version
    Show the version.

  {PROGRAM} server --help
    Show this help.

  {PROGRAM} server --config-file
    Path to the configuration file. If it is set, all other command line flags and environment variables are ignored.
    Durations in the file are whole numbers of nanoseconds, as in etcd, or have a unit, such as 5s.

Each flag can also be set by an environment variable: --data-dir is ETCD_DATA_DIR.
",
    );
    for topic in TOPICS {
        line(&mut text, format_args!("\n{}:", topic.title));
        for flag in topic.flags {
            line(
                &mut text,
                format_args!("  --{} '{}'", flag.name, flag.default),
            );
            line(
                &mut text,
                format_args!("    {}{}", flag.about, support_note(flag.support)),
            );
        }
    }
    text
}

fn line(text: &mut String, line: std::fmt::Arguments<'_>) {
    writeln!(text, "{line}").expect("writing to a string does not fail");
}

fn support_note(support: Support) -> String {
    match support {
        Support::NoEffect(why) => format!(" (Accepted, but has no effect: {why}.)"),
        Support::Unsupported(why) => format!(" (Not supported: {why}.)"),
        Support::Full | Support::Renamed(_) | Support::FeatureGate(_) | Support::Removed => {
            String::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_current_flag_is_explained() {
        let text = help_text();
        for flag in TOPICS.iter().flat_map(|topic| topic.flags) {
            assert!(
                text.contains(&format!("\n  --{} '", flag.name)),
                "{}",
                flag.name
            );
            assert!(flag.about.ends_with('.'), "{}", flag.name);
        }
    }
}
