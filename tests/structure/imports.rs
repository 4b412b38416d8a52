//! Imports between the top-level modules of a crate run one way.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources::production;

/// The crates that follow the rule.
const CRATES: &[&str] = &["auth", "console", "deploy", "gateway"];

/// The top-level modules of a crate, each with the modules that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// The code of each file below `src/`, on one line.
type Files = BTreeMap<String, String>;

fn files_of(name: &str) -> Files {
    let folder = format!("crates/{name}/src/");
    let mut files = Files::new();

    for source in production(&folder) {
        let file = source.path.strip_prefix(&folder).unwrap();
        let code = source.lines.iter().map(|(_, line)| line.trim()).collect();
        files.insert(file.to_owned(), code);
    }
    files
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|word| !word.is_empty())
}

/// The first segments of the paths at the start of `code`: `a` and `d` for `{a::{b, c}, d}`.
fn first_segments(code: &str) -> Vec<&str> {
    let mut segments = Vec::from_iter(words(code).next());
    let mut depth = 0;

    for (index, character) in code.char_indices() {
        let rest = &code[index..];
        match character {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 1 && !rest.starts_with(",}") => segments.extend(words(rest).next()),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    segments
}

/// The module from which `lib` re-exports an item. The name of a module stands for itself.
fn module_of<'a>(name: &'a str, lib: &'a str) -> &'a str {
    let statements = lib.split(';').filter_map(|text| text.split_once("use "));
    for (_visibility, paths) in statements {
        let mut items = paths.split(',').filter_map(|path| words(path).last());
        if items.any(|item| item == name) {
            return words(paths).next().unwrap();
        }
    }
    name
}

fn imports(files: &Files) -> Imports {
    let mut imports = Imports::new();

    for (file, code) in files {
        let module = words(file).next().unwrap();
        let depth = file.trim_end_matches("/mod.rs").split('/').count();
        let code = code.replace(&"super::".repeat(depth), "crate::");

        let targets = imports.entry(module.to_owned()).or_default();
        for name in code.split("crate::").skip(1).flat_map(first_segments) {
            targets.insert(module_of(name, &files["lib.rs"]).to_owned());
        }
        targets.remove(module);
    }
    imports
}

/// Removes the modules that import nothing, or that nothing imports, until only cycles remain.
fn cycles(mut imports: Imports) -> Imports {
    loop {
        let before = imports.clone();
        imports.retain(|name, targets| {
            targets.retain(|target| before.contains_key(target));
            let is_imported = before.values().any(|others| others.contains(name));
            is_imported && !targets.is_empty()
        });

        if imports == before {
            return imports;
        }
    }
}

#[test]
fn modules_have_no_import_cycles() {
    for name in CRATES {
        let found = cycles(imports(&files_of(name)));
        assert!(found.is_empty(), "import cycles in {name}: {found:#?}");
    }
}

#[test]
fn every_form_of_a_path_can_close_a_cycle() {
    for (code, is_cycle) in [
        ("crate::a::run();", true),
        ("use super::super::a;", true),
        ("use crate::{c::{d, e}, Item,};", true),
        ("use crate::{c::{d, a},};a();", false),
        ("use super::a;", false),
        ("use crate::Own;", false),
    ] {
        let files = Files::from([
            ("lib.rs".into(), "pub use a::Item;pub use b::Own;".into()),
            ("a.rs".into(), "use crate::b;".into()),
            ("b/inner.rs".into(), code.into()),
        ]);
        assert_eq!(
            cycles(imports(&files)).contains_key("b"),
            is_cycle,
            "{code}"
        );
    }
}
