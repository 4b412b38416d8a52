//! Shell completions, tested in a real shell.

use std::process::Command;

use super::{catena, output, stderr, stdout};

/// The completions that bash offers for the last word of a line.
fn offered(args: &[&str]) -> Vec<String> {
    let (current, before) = args.split_last().unwrap();
    // Does the same as bash when the Tab key is pressed.
    let script = format!(
        r#"eval "$("$0" completions bash)"
        function=$(complete -p catena | sed 's/.*-F \([^ ]*\).*/\1/')
        COMP_WORDS=({line}) COMP_CWORD={index}
        "$function" catena "{current}" "{previous}"
        printf '%s\n' "${{COMPREPLY[@]}}""#,
        line = args.join(" "),
        index = args.len() - 1,
        previous = before.last().unwrap(),
    );

    let program = framework::catena_binary();
    let done = output(Command::new("bash").args(["-c", &script]).arg(program));
    assert!(done.status.success(), "{}", stderr(&done));

    let mut offered: Vec<_> = stdout(&done).lines().map(str::to_owned).collect();
    offered.sort();
    offered
}

#[test]
fn bash_completes_commands_and_flags() {
    assert_eq!(offered(&["catena", "do"]), ["doctor"]);
    assert_eq!(offered(&["catena", "ctl", "sv"]), ["svc"]);
    assert_eq!(offered(&["catena", "ctl", "svc", "over"]), ["override"]);
    assert_eq!(
        offered(&["catena", "run", "--gateway-l"]),
        ["--gateway-listen"]
    );

    let shells = offered(&["catena", "completions", ""]);
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        assert!(shells.iter().any(|offered| offered == shell), "{shells:?}");
        let done = output(catena().args(["completions", shell]));
        assert!(done.status.success() && stdout(&done).contains("doctor"));
    }

    let refused = output(catena().args(["completions", "tcsh"]));
    assert_eq!(refused.status.code(), Some(2), "{}", stderr(&refused));
}
