//! The suggestions for mistyped commands and flags.

use clap::{Arg, CommandFactory};

use crate::Catena;

fn error_of(line: &str) -> String {
    let arguments = Vec::from_iter(format!("catena {line}").split(' ').map(str::to_owned));
    crate::parse(&arguments).unwrap_err().to_string()
}

#[test]
fn slips_get_the_right_suggestion() {
    for (line, meant) in [
        ("up --nodes 3", "--members"),
        ("up --datadir a", "--data-dir"),
        ("config put gateway a.yaml a.yaml", "catena ctl config put"),
        ("svc ls", "catena ctl svc ls"),
        ("member list", "catena etcdctl member list"),
        ("ctl doctor", "catena doctor"),
        ("ctl config set a b c", "put"),
        ("statsu", "status"),
    ] {
        let error = error_of(line);
        assert!(
            error.contains(&format!("did you mean '{meant}'?")),
            "{error}"
        );
        assert_eq!(error.matches("tip:").count(), 1, "{error}");
    }
}

#[test]
fn unrelated_names_get_no_suggestion() {
    for line in [
        "dev --nodes 3",
        "dev --secure",
        "up --gateway-port 1",
        "up --detach",
        "stop",
        "down",
    ] {
        let error = error_of(line);
        assert!(
            !error.contains("tip:") && !error.contains("--order"),
            "{error}"
        );
    }
}

#[test]
fn flag_without_one_letter_never_suggests_another_flag() {
    let program = Catena::command();
    let flags = program.find_subcommand("up").unwrap().get_arguments();
    let flags = Vec::from_iter(flags.filter_map(Arg::get_long));

    for (index, flag) in flags.iter().enumerate() {
        let mut typed = (*flag).to_owned();
        typed.remove(index % flag.len());
        let meant = catena_text::suggestion(&typed, &flags);
        assert!(
            meant.is_none_or(|meant| meant == flag || *meant == typed),
            "{typed}: {meant:?}"
        );
    }
}
