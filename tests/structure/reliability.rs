//! RELIABILITY.md lists the tests for each guarantee. They must exist.

use std::{collections::HashSet, fs};

use crate::{root, sources::files};

/// Folders of suites and of scripts, whose names are also valid.
const FOLDERS: [&str; 5] = [
    "tests",
    "tests/operations",
    "tests/services",
    "tests/store",
    "crates/store/tests/scripts",
];

/// Returns the test names in the document: the words in backquotes in the last column of tables.
fn names(document: &str) -> Vec<&str> {
    let rows = document.lines().filter_map(|line| line.strip_prefix('|'));
    let cells = rows.filter_map(|row| row.trim_end().trim_end_matches('|').rsplit('|').next());
    let quoted = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    let is_name = |word: &&str| {
        word.chars()
            .all(|c| c.is_ascii_lowercase() || "_-".contains(c))
    };
    quoted.filter(is_name).collect()
}

/// The words that can be the name of a test, a case or a fault.
fn defined_names(sources: &str) -> HashSet<&str> {
    let between = |start: &'static str, end: char| {
        let rests = sources.split(start).skip(1);
        rests.filter_map(move |rest| Some(rest.split_once(end)?.0))
    };
    let strings = sources.split('"');
    between("fn ", '(')
        .chain(between("!(", ')'))
        .chain(strings)
        .collect()
}

fn is_suite_or_script(name: &str) -> bool {
    FOLDERS
        .iter()
        .any(|folder| root().join(folder).join(name).exists())
}

#[test]
fn tests_in_the_reliability_document_exist() {
    let document = fs::read_to_string(root().join("RELIABILITY.md")).unwrap();
    let sources: String = ["crates", "tests"]
        .iter()
        .flat_map(|folder| files(folder))
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();
    let names = names(&document);
    assert!(names.len() > 50, "found only {} names", names.len());
    let defined = defined_names(&sources);
    let unknown: Vec<_> = names
        .iter()
        .filter(|name| !defined.contains(*name) && !is_suite_or_script(name))
        .collect();
    assert!(unknown.is_empty(), "not found: {unknown:?}");
}
