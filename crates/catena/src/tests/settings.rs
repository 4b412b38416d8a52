//! Every setting that the code reads is declared. An undeclared setting would always be empty.
//!
//! These tests search the sources, so they do not find names that are put together at run time.

use regex::Regex;

use super::manual::files;
use crate::run::settings::all_settings;

/// Each file of the program that matches `pattern`, with the name in the pattern's group. Every
/// match contains `keyword`, so files without it are skipped to save time.
fn names_in_sources(keyword: &str, pattern: &str) -> Vec<(String, String)> {
    let pattern = Regex::new(pattern).unwrap();
    let mut found = Vec::new();

    for (path, text) in files("crates") {
        let path = path.display().to_string();
        // A member has etcd's flags, and its own type `Values`.
        if !path.ends_with(".rs") || path.contains("/tests") || path.contains("/member-cli/") {
            continue;
        }

        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        if !code.contains(keyword) {
            continue;
        }
        for captures in pattern.captures_iter(code) {
            found.push((path.clone(), captures[1].to_owned()));
        }
    }

    assert!(!found.is_empty(), "nothing matches {pattern}");
    found
}

#[test]
fn settings_that_are_read_by_name_are_declared() {
    let declared = all_settings();
    let calls = r#"values(?:\(\))?\s*\.(?:text|given|is_on)\(\s*"([^"]+)""#;
    let constants = r#"SETTING: &str = "([a-z.-]+)""#;

    let mut unknown = names_in_sources("values", calls);
    unknown.extend(names_in_sources("SETTING", constants));
    unknown.retain(|(_, name)| declared.get(name).is_none());
    assert!(unknown.is_empty(), "not declared: {unknown:#?}");
}

#[test]
fn typed_keys_are_declared_by_their_service() {
    let declared = all_settings();
    let is_declared = |path: &str, name: &str| {
        let mut in_tables = declared
            .iter()
            .filter_map(|setting| setting.name.split_once('.'));
        // The folder of a service begins with its name. The keys of `app` can be in any table.
        let is_own = |table: &str| path.contains(&format!("/{table}")) || path.contains("/app/");
        in_tables.any(|(table, key)| key == name && is_own(table))
    };

    let definitions = r#": TypedKey<.+> =\s*Key::[a-z]+\(\s*"([^"]+)""#;
    let mut unknown = names_in_sources("TypedKey", definitions);
    unknown.retain(|(path, name)| !is_declared(path, name));
    assert!(unknown.is_empty(), "not declared: {unknown:#?}");
}
