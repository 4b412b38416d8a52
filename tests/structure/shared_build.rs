//! `cargo run` and `cargo test` share their libraries. `tests/shared-build` explains how.

use std::collections::BTreeSet;

use crate::root;

/// Returns the libraries that cargo builds for a selection, each with its version and features.
fn libraries(selection: &[&str]) -> BTreeSet<String> {
    let output = framework::cargo()
        .current_dir(root())
        .args(["tree", "--frozen", "--prefix=none", "--format={p} {f}"])
        .args(selection)
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");

    let lines = String::from_utf8(output.stdout).unwrap();
    lines
        .lines()
        .map(|line| line.trim_end_matches("(*)").trim().to_owned())
        .collect()
}

#[test]
fn tests_use_the_libraries_of_the_program_with_the_same_features() {
    let of_program = libraries(&["--edges=normal,build"]);
    let of_tests = libraries(&["--edges=normal,build,dev"]);

    let compiled_twice = Vec::from_iter(of_program.difference(&of_tests));
    assert!(
        compiled_twice.is_empty(),
        "a dev-dependency adds features to {compiled_twice:?}; add it to tests/shared-build"
    );
}

#[test]
fn installed_program_has_no_features_for_tests() {
    let installed = libraries(&["--edges=normal,build", "--package=catena"]);

    let tokio = installed.iter().find(|line| line.starts_with("tokio v"));
    assert!(!tokio.unwrap().contains("test-util"), "{tokio:?}");
}
