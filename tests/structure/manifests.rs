//! Rules for the manifests.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use crate::root;

/// The crates of the workspace that each crate may depend on.
const ALLOWED: &[(&str, &[&str])] = &[
    ("allocator", &[]),
    ("batched-io", &[]),
    ("api", &[]),
    ("runtime", &[]),
    ("wal", &["runtime"]),
    ("telemetry", &[]),
    ("redis", &[]),
    ("text", &[]),
    ("tls", &[]),
    ("json-gateway", &["api"]),
    ("store", &["api", "runtime"]),
    ("client", &["api", "tls"]),
    ("etcdctl", &["client", "api", "text"]),
    ("config", &["client", "runtime", "telemetry", "text"]),
    (
        "registry",
        &[
            "batched-io",
            "client",
            "config",
            "runtime",
            "api",
            "telemetry",
            "tls",
        ],
    ),
    ("middleware", &["batched-io", "telemetry", "api", "tls"]),
    ("auth", &["client", "config", "middleware", "redis", "text"]),
    (
        "data",
        &["client", "middleware", "redis", "telemetry", "framework"],
    ),
    ("exporter", &["client", "registry", "telemetry", "text"]),
    ("mesh", &["client", "config", "registry", "text", "tls"]),
    (
        "observe",
        &[
            "app",
            "api",
            "client",
            "config",
            "data",
            "exporter",
            "middleware",
            "registry",
            "telemetry",
            "text",
        ],
    ),
    (
        "control",
        &[
            "app",
            "api",
            "client",
            "config",
            "exporter",
            "mesh",
            "middleware",
            "observe",
            "registry",
            "telemetry",
            "text",
            "tls",
        ],
    ),
    (
        "console",
        &[
            "app",
            "control",
            "api",
            "auth",
            "client",
            "config",
            "data",
            "exporter",
            "middleware",
            "observe",
            "queue",
            "registry",
            "services",
            "telemetry",
            "text",
            "tls",
        ],
    ),
    (
        "queue",
        &["data", "client", "middleware", "telemetry", "framework"],
    ),
    ("raft", &["wal", "store", "api", "runtime", "tls"]),
    (
        "server",
        &[
            "raft",
            "json-gateway",
            "client",
            "store",
            "api",
            "telemetry",
            "runtime",
            "text",
            "tls",
        ],
    ),
    (
        "app",
        &[
            "auth",
            "data",
            "exporter",
            "mesh",
            "queue",
            "registry",
            "config",
            "middleware",
            "client",
            "api",
            "telemetry",
            "text",
            "server",
        ],
    ),
    (
        "services",
        &[
            "app",
            "client",
            "data",
            "queue",
            "middleware",
            "api",
            "telemetry",
            "text",
            "framework",
            "server",
        ],
    ),
    (
        "gateway",
        &[
            "app",
            "client",
            "redis",
            "registry",
            "config",
            "middleware",
            "api",
            "telemetry",
            "text",
        ],
    ),
];

/// Crate and dependency that only examples and tests of the crate may use. One example has a store
/// in the same process.
const ONLY_IN_EXAMPLES: [(&str, &str); 5] = [
    ("app", "server"),
    ("data", "framework"),
    ("queue", "framework"),
    ("services", "framework"),
    ("services", "server"),
];

/// Crates that may depend on every other crate.
const UNRESTRICTED: [&str; 7] = [
    "catena",
    "tests",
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
    ("sled", &["store"]),
    ("sqlx", &["data", "services", "tests", "benches"]),
    (
        "anyhow",
        &[
            "control",
            "mesh",
            "catena",
            "data",
            "queue",
            "etcdctl",
            "tests",
            "checker",
            "framework",
            "benches",
        ],
    ),
    ("clap", &["catena", "etcdctl", "app", "benches"]),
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
fn manifests() -> BTreeMap<String, String> {
    let mut folders: Vec<_> = fs::read_dir(root().join("crates"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    let others = [
        "tests",
        "tests/checker",
        "tests/framework",
        "tests/fuzz",
        "tests/simulation",
        "benches",
    ];
    folders.extend(others.map(|folder| root().join(folder)));
    let read = |folder: &Path| {
        let name = folder.file_name().unwrap().to_string_lossy().into_owned();
        (name, fs::read_to_string(folder.join("Cargo.toml")).unwrap())
    };
    folders.iter().map(|folder| read(folder)).collect()
}

#[test]
fn crates_have_only_the_allowed_dependencies() {
    let allowed: BTreeMap<&str, BTreeSet<&str>> = ALLOWED
        .iter()
        .map(|(name, to)| (*name, to.iter().copied().collect()))
        .collect();
    for (name, manifest) in manifests() {
        if UNRESTRICTED.contains(&name.as_str()) {
            continue;
        }
        let Some(allowed) = allowed.get(name.as_str()) else {
            panic!(
                "crates/{name} is not in the table of allowed dependencies: add it there and to ARCHITECTURE.md"
            );
        };
        for dependency in dependencies(&manifest) {
            if let Some(to) = dependency.name.strip_prefix("catena-") {
                assert!(allowed.contains(to), "{name} may not depend on {to}");
                let is_example = dependency.section == "dev-dependencies";
                assert!(
                    is_example || !ONLY_IN_EXAMPLES.contains(&(&name, to)),
                    "only examples and tests of {name} may use {to}"
                );
            }
        }
    }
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
    ("app", "[features]"),
    ("app", "catena-data"),
    ("app", "catena-queue"),
    ("queue", "[features]"),
    ("queue", "futures-executor"),
    ("queue", "percent-encoding"),
    ("queue", "rdkafka"),
    ("services", "catena-app"),
    ("tests", "catena-queue"),
    ("app", "tokio"),
    ("batched-io", "tokio"),
    ("benches", "catena"),
    ("catena", "[features]"),
    ("catena", "tracing"),
    ("console", "catena-app"),
    ("control", "[features]"),
    ("control", "envoy-types"),
    ("control", "hickory-proto"),
    ("data", "[features]"),
    ("gateway", "tokio"),
    ("json-gateway", "tokio"),
    ("middleware", "tokio"),
    ("observe", "catena-app"),
    ("redis", "[features]"),
    ("redis", "redis"),
    ("redis", "tokio"),
    ("registry", "tokio"),
    ("server", "tokio"),
    ("services", "[features]"),
    ("tests", "catena-control"),
    ("tests", "catena-redis"),
    ("tests", "catena-services"),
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
