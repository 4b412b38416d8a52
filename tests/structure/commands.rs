//! The two test commands together leave out no test, installations are optimised, and both READMEs
//! have the same commands.

use std::fs;

use toml::{Table, Value};

use crate::{manifests::manifests, root, sources::files};

#[test]
fn suites_that_cargo_test_leaves_out_are_in_the_script() {
    let script = fs::read_to_string(root().join("tests/run")).unwrap();
    let groups = script
        .lines()
        .filter_map(|line| line.split_once("_group=("));
    let listed: Vec<_> = groups
        .flat_map(|(_, suites)| suites.split([' ', ')']))
        .chain(["kubernetes", "programs", "registrations"])
        .collect();

    for manifest in manifests().values() {
        let manifest: Table = manifest.parse().unwrap();
        let suites = manifest.get("test").and_then(|suites| suites.as_array());
        for suite in suites.into_iter().flatten() {
            let name = suite["name"].as_str().unwrap();
            let is_left_out = suite
                .get("test")
                .or(suite.get("required-features"))
                .is_some();
            assert!(
                !is_left_out || listed.contains(&name),
                "tests/run lacks {name}"
            );
        }
    }
}

/// Crates without examples turn off the tests of their documentation, which saves a run of rustdoc.
#[test]
fn examples_in_the_documentation_are_tested() {
    for (name, manifest) in manifests() {
        let folder = format!("crates/{name}/src");
        if !manifest.contains("doctest = false") || !root().join(&folder).exists() {
            continue;
        }

        for path in files(&folder) {
            let text = fs::read_to_string(&path).unwrap();
            let comments = text.lines().filter(|line| line.trim().starts_with("//"));
            let fences = comments.filter_map(|line| line.split_once("```"));
            for (_, language) in fences.step_by(2) {
                let is_rust = ["", "rust", "no_run", "compile_fail"].contains(&language);
                assert!(
                    !is_rust,
                    "{path:?} has an example: remove `doctest = false`"
                );
            }
        }
    }
}

#[test]
fn installations_have_no_unoptimised_crate() {
    for file in ["Cargo.toml", ".cargo/config.toml"] {
        let text = fs::read_to_string(root().join(file)).unwrap();
        let settings: Table = text.parse().unwrap();
        let Some(profile) = settings["profile"].get("release") else {
            continue;
        };
        assert!(profile.get("opt-level").is_none(), "{file}");
        let exceptions = profile.get("package").and_then(Value::as_table);
        for (package, exception) in exceptions.into_iter().flatten() {
            let level = exception.get("opt-level").and_then(Value::as_integer);
            assert_ne!(level, Some(0), "{file}: {package}");
        }
    }
}

#[test]
fn chinese_readme_has_the_commands_of_the_english_one() {
    let blocks = |name: &str| {
        let text = fs::read_to_string(root().join(name)).unwrap();
        Vec::from_iter(text.split("```").skip(1).step_by(2).map(str::to_owned))
    };
    assert!(!blocks("README.md").is_empty());
    assert_eq!(blocks("README.zh-CN.md"), blocks("README.md"));
}
