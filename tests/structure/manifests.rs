//! Rules for the manifests.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use crate::root;

/// Crates that the tests and examples of every crate may use. One example has a store in the same
/// process.
const FOR_TESTS: [&str; 3] = ["framework", "server", "util"];

/// Further crates that only the tests of one crate may use.
const FOR_TESTS_OF: [(&str, &str); 2] = [("gateway", "services"), ("registry", "tls")];

/// Crates that may depend on every other crate.
const UNRESTRICTED: [&str; 6] = [
    "catena",
    "checker",
    "framework",
    "fuzz",
    "simulation",
    "benches",
];

/// Libraries that only some crates may use.
const RESTRICTED: &[(&str, &[&str])] = &[
    ("openraft", &["raft", "simulation"]),
    ("openraft-rt", &["raft", "simulation"]),
    ("openraft-rt-tokio", &["raft"]),
    ("openraft-rt-sim", &["raft", "simulation"]),
    ("rdkafka", &["queue"]),
    ("redb", &["store"]),
    ("redis", &["redis"]),
    ("rusqlite", &["data", "backup"]),
    ("sled", &["store"]),
    ("sqlx", &["data", "services", "catena", "benches"]),
    (
        "anyhow",
        &[
            "backup",
            "member-cli",
            "mesh-control",
            "ctl",
            "deploy",
            "regions",
            "renewal",
            "scaler",
            "services",
            "mesh",
            "catena",
            "data",
            "queue",
            "etcdctl",
            "checker",
            "framework",
            "benches",
        ],
    ),
    (
        "clap",
        &[
            "catena",
            "etcdctl",
            "member-cli",
            "ctl",
            "deploy",
            "backup",
            "app",
            "terminal",
            "benches",
        ],
    ),
];

/// A dependency in a manifest.
struct Dependency {
    section: String,
    name: String,
    /// The text after the name.
    specification: String,
}

/// Returns the dependencies of a manifest, in which each must have its own line.
fn dependencies(manifest: &str) -> Vec<Dependency> {
    let mut section = String::new();
    let mut found = Vec::new();
    for line in manifest.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']').to_owned();
            assert!(
                !section.contains("dependencies."),
                "[{section}] must be one line of [dependencies]"
            );
        } else if section.ends_with("dependencies") && !line.is_empty() && !line.starts_with('#') {
            let end = line.find(['.', ' ', '=']).unwrap_or(line.len());
            found.push(Dependency {
                section: section.clone(),
                name: line[..end].to_owned(),
                specification: line[end..].to_owned(),
            });
        }
    }
    found
}

/// Returns the manifests by folder name.
pub(crate) fn manifests() -> BTreeMap<String, String> {
    let mut folders: Vec<_> = fs::read_dir(root().join("crates"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_dir())
        .collect();

    let others = [
        "tests/store/checker",
        "tests/framework",
        "tests/store/fuzz",
        "tests/store/simulation",
        "benches",
    ];
    folders.extend(others.map(|folder| root().join(folder)));

    let read = |folder: &Path| {
        let name = folder.file_name().unwrap().to_string_lossy().into_owned();
        (name, fs::read_to_string(folder.join("Cargo.toml")).unwrap())
    };
    folders.iter().map(|folder| read(folder)).collect()
}

/// Reads a crate and its allowed dependencies from a row of the map in crates/README.md.
fn allowed_dependencies(row: &str) -> Option<(&str, BTreeSet<&str>)> {
    let ["", _product, name, _content, allowed, ""] = Vec::from_iter(row.split('|'))[..] else {
        return None;
    };
    Some((
        name.trim().trim_matches('`'),
        allowed.split_whitespace().collect(),
    ))
}

#[test]
fn crates_have_only_the_allowed_dependencies() {
    let page = fs::read_to_string(root().join("crates/README.md")).unwrap();
    let allowed: BTreeMap<_, _> = page.lines().filter_map(allowed_dependencies).collect();
    for (name, manifest) in manifests() {
        if UNRESTRICTED.contains(&name.as_str()) {
            continue;
        }
        let Some(allowed) = allowed.get(name.as_str()) else {
            panic!("crates/{name} is not in the map of crates/README.md");
        };

        for dependency in dependencies(&manifest) {
            if let Some(to) = dependency.name.strip_prefix("catena-") {
                let is_for_tests = dependency.section == "dev-dependencies"
                    && (FOR_TESTS.contains(&to) || FOR_TESTS_OF.contains(&(&name, to)));
                assert!(
                    is_for_tests || allowed.contains(to),
                    "{name} may not depend on {to}"
                );
            }
        }
    }
}

/// Returns the crates of a product in the map. Only the first row of a product has its name.
fn crates_of(product: &str) -> BTreeSet<String> {
    let page = fs::read_to_string(root().join("crates/README.md")).unwrap();
    let first = format!("| **{product}** |");
    let crates: BTreeSet<String> = page
        .lines()
        .skip_while(|row| !row.starts_with(&first))
        .take_while(|row| row.starts_with(&first) || row.starts_with("| |"))
        .filter_map(allowed_dependencies)
        .map(|(name, _)| name.to_owned())
        .collect();
    assert!(!crates.is_empty(), "the map has no product {product}");
    crates
}

/// Asserts that the crates of `product` depend only on each other and on shared crates.
fn assert_stands_alone(product: &str) {
    let manifests = manifests();
    let allowed = &crates_of(product) | &crates_of("Shared");
    // The shared crates are checked too, which covers all indirect dependencies.
    for name in &allowed {
        for dependency in dependencies(&manifests[name]) {
            if dependency.name.starts_with("catena")
                && !dependency.section.ends_with("dev-dependencies")
            {
                let to = dependency.name.trim_start_matches("catena-");
                assert!(
                    allowed.contains(to),
                    "{name} depends on {to}, which is neither shared nor a part of {product}"
                );
            }
        }
    }
}

#[test]
fn store_does_not_depend_on_the_service_framework() {
    assert_stands_alone("Store");
}

#[test]
fn service_framework_does_not_depend_on_the_store() {
    assert_stands_alone("Service framework");
}

#[test]
fn packages_are_named_after_their_folder() {
    for (name, manifest) in manifests() {
        let package = match name.as_str() {
            "catena" => "catena".to_owned(),
            name => format!("catena-{name}"),
        };
        assert!(
            manifest.contains(&format!("name = \"{package}\"\n")),
            "the package in {name} is not named {package}"
        );
    }
}

/// Crates that define features, and dependencies with features of their own. These features are
/// parts of the program that a first build does not need and the tests enable, the fuzzers, and
/// features that programs of users must not get.
const WITH_FEATURES: &[(&str, &str)] = &[
    ("acme", "[features]"),
    ("acme", "instant-acme"),
    ("gateway", "[features]"),
    ("app", "[features]"),
    ("app", "catena-data"),
    ("app", "catena-queue"),
    ("queue", "[features]"),
    ("queue", "futures-executor"),
    ("queue", "percent-encoding"),
    ("queue", "rdkafka"),
    ("services", "catena-app"),
    ("app", "tokio"),
    ("batched-io", "tokio"),
    ("raft", "tokio"),
    ("benches", "catena"),
    ("benches", "sqlx"),
    ("catena", "sqlx"),
    ("services", "sqlx"),
    ("catena", "[features]"),
    ("catena", "log"),
    ("catena", "tracing"),
    ("store-cli", "log"),
    ("store-cli", "tracing"),
    ("backup", "[features]"),
    ("backup", "age"),
    ("backup", "catena-app"),
    ("backup", "quick-xml"),
    ("backup", "reqsign-aws-v4"),
    ("backup", "reqsign-core"),
    ("console", "catena-app"),
    ("mesh-control", "[features]"),
    ("mesh-control", "envoy-types"),
    ("regions", "[features]"),
    ("regions", "hickory-proto"),
    ("tls", "[features]"),
    ("tls", "rcgen"),
    ("catena", "catena-tls"),
    ("member-cli", "catena-tls"),
    ("mesh-control", "catena-tls"),
    ("deploy", "catena-tls"),
    ("catena", "tokio"),
    ("exporter", "tokio"),
    ("nacos", "tokio"),
    ("transcode", "tokio"),
    ("upstream", "tokio"),
    ("data", "[features]"),
    ("gateway", "tokio"),
    ("http-client", "tokio"),
    ("json-gateway", "tokio"),
    ("middleware", "tokio"),
    ("collector", "catena-app"),
    ("redis", "[features]"),
    ("redis", "redis"),
    ("redis", "tokio"),
    ("registry", "tokio"),
    ("server", "tokio"),
    ("services", "[features]"),
    ("fuzz", "[features]"),
    ("fuzz", "libfuzzer-sys"),
];

/// Otherwise a feature that one crate enables would change the build of others, compared to the
/// tested build.
#[test]
fn versions_and_features_are_only_in_the_workspace_manifest() {
    for (name, manifest) in manifests() {
        for dependency in dependencies(&manifest) {
            if WITH_FEATURES.contains(&(&name, &dependency.name)) {
                continue;
            }
            assert_eq!(
                dependency.specification, ".workspace = true",
                "{name}, [{}]: {} must be inherited from the workspace without changes",
                dependency.section, dependency.name
            );
        }

        assert!(
            !manifest.contains("[features]") || WITH_FEATURES.contains(&(&name, "[features]")),
            "{name} defines features"
        );
    }
}

#[test]
fn every_crate_uses_the_lints_of_the_workspace() {
    for (name, manifest) in manifests() {
        assert!(manifest.contains("[lints]\nworkspace = true"), "{name}");
    }
}

#[test]
fn restricted_libraries_are_used_only_by_their_crates() {
    for (name, manifest) in manifests() {
        for dependency in dependencies(&manifest) {
            if let Some((library, may)) = RESTRICTED
                .iter()
                .find(|(library, _)| *library == dependency.name)
            {
                assert!(
                    may.contains(&name.as_str()),
                    "{name} may not depend on {library}"
                );
            }
        }
    }
}

/// New releases of these libraries are incompatible, or unmaintained.
#[test]
fn unstable_libraries_have_exact_versions() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    for dependency in dependencies(&manifest) {
        let pinned = dependency.name.starts_with("openraft") || dependency.name == "bincode";
        assert!(
            !pinned || dependency.specification.contains("\"="),
            "{} has no exact version",
            dependency.name
        );
    }
}

#[test]
fn the_lock_file_exists() {
    assert!(root().join("Cargo.lock").is_file());
}

#[test]
fn dependencies_are_parsed() {
    let read: Vec<(String, String)> =
        dependencies("[package]\nname = \"x\"\n[dependencies]\na.workspace = true\n# no\nb = \"1\"\n\n[lints]\nworkspace = true\n")
            .into_iter()
            .map(|dependency| (dependency.name, dependency.specification))
            .collect();
    let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
    assert_eq!(
        read,
        [pair("a", ".workspace = true"), pair("b", " = \"1\"")]
    );
}
