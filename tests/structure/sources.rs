//! Rules for the sources that are not covered by lints.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use crate::root;

/// A source file without tests and comments.
pub(crate) struct Source {
    /// Relative to the root of the workspace.
    pub(crate) path: String,
    /// The remaining lines with their numbers.
    pub(crate) lines: Vec<(usize, String)>,
}

/// Returns all Rust files below `folder`, including tests.
pub(crate) fn files(folder: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root().join(folder)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Whether the file contains only tests: it is named `tests.rs`, or is in a folder `tests`.
fn is_test(path: &Path) -> bool {
    path.ends_with("tests.rs") || path.components().any(|part| part.as_os_str() == "tests")
}

/// Returns the production code below `folder`. Inline test modules must be at the end of a file.
pub(crate) fn production(folder: &str) -> Vec<Source> {
    let root = root();
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).unwrap();
        let code = text
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default();
        let lines = code
            .lines()
            .enumerate()
            .filter(|(_, line)| !line.trim_start().starts_with("//"))
            .map(|(number, line)| (number + 1, line.to_owned()));

        Source {
            path: path.strip_prefix(&root).unwrap().display().to_string(),
            lines: lines.collect(),
        }
    };

    let is_generated = |path: &Path| {
        path.parent()
            .is_some_and(|parent| parent.ends_with("generated"))
    };
    let below = files(folder).into_iter();
    below
        .filter(|path| !is_test(path.strip_prefix(&root).unwrap()) && !is_generated(path))
        .map(read)
        .collect()
}

/// Returns all occurrences of `words` in the production code below `folder`.
fn occurrences(folder: &str, words: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for source in production(folder) {
        for (number, line) in &source.lines {
            for word in words.iter().filter(|word| line.contains(**word)) {
                found.push(format!("{}:{number}: {word}", source.path));
            }
        }
    }
    found
}

/// Interfaces of the operating system. They must be accessed through `runtime`, which the
/// simulation replaces.
const SYSTEM_INTERFACES: &[&str] = &[
    "Instant::now",
    "SystemTime::now",
    "std::fs",
    "fs::File::",
    "fs::read",
    "fs::write",
    "fs::remove",
    "fs::rename",
    "fs::create",
    "OpenOptions",
    "tokio::fs",
    "tokio::time",
    "tokio::spawn",
    "task::spawn",
    "thread::spawn",
    "thread::scope",
    "thread::Builder",
    "thread::sleep",
    "rand::",
    "TcpStream",
    "TcpListener",
];

/// Files that may use them directly, with the reason.
const EXCEPTIONS: &[(&str, &str)] = &[
    (
        "crates/store/src/backend/",
        "engines open and sync their own files on a real disk",
    ),
    (
        "crates/store/src/state_machine/restore_index.rs",
        "scoped threads read a large store; the index does not depend on their timing",
    ),
    (
        "crates/raft/src/transport/",
        "sockets of the real network; the simulation has its own `Network`",
    ),
];

#[test]
fn replicated_crates_use_the_system_only_through_runtime() {
    let mut found: Vec<String> = ["crates/wal/src", "crates/store/src", "crates/raft/src"]
        .iter()
        .flat_map(|folder| occurrences(folder, SYSTEM_INTERFACES))
        .collect();
    found.retain(|place| !EXCEPTIONS.iter().any(|(path, _)| place.starts_with(path)));
    assert!(
        found.is_empty(),
        "use runtime instead:\n{}",
        found.join("\n")
    );
}

#[test]
fn exceptions_are_necessary() {
    for (path, reason) in EXCEPTIONS {
        let (folder, _file) = path.rsplit_once('/').unwrap();
        let found = occurrences(folder, SYSTEM_INTERFACES);
        let needed = found.iter().any(|place| place.starts_with(path));
        assert!(
            needed,
            "{path} does not need an exception any more ({reason})"
        );
    }
}

#[test]
fn bincode_is_used_in_one_module() {
    let mut found = occurrences("crates", &["bincode::"]);
    found.retain(|place| !place.starts_with("crates/store/src/codec.rs:"));
    assert!(
        found.is_empty(),
        "use store::codec instead:\n{}",
        found.join("\n")
    );
}

#[test]
fn openraft_is_used_in_one_crate() {
    let mut found = occurrences("crates", &["openraft"]);
    found.retain(|place| !place.starts_with("crates/raft/"));
    assert!(found.is_empty(), "use raft instead:\n{}", found.join("\n"));
}

/// The release profile unwinds, so that a request whose handler panics still gets a response. Any
/// other panic must end the process, which the hook ensures.
#[test]
fn programs_install_the_panic_hook_first() {
    for (path, signature) in [
        ("catena/src/lib.rs", "dyn Module]) -> ExitCode {"),
        ("member-cli/src/store_program.rs", "main() -> ExitCode {"),
    ] {
        let source = fs::read_to_string(root().join("crates").join(path)).unwrap();
        let (_, main) = source.split_once(signature).unwrap();
        let mut statements = main.lines().map(str::trim);
        let first = statements.find(|line| !line.is_empty() && !line.starts_with("//"));
        assert_eq!(first, Some("catena_telemetry::panic::install_hook();"));
    }
}

/// `catena_util::task` gives the reason. The exceptions do not depend on that crate, or have futures
/// that are not `Send`.
#[test]
fn tasks_are_spawned_and_joined_with_shared_code() {
    let generic = ["tokio::spawn(", "future::join_all", "future::try_join_all"];
    let exempt = [
        "batched-io",
        "etcdctl/src/check",
        "raft",
        "redis",
        "runtime",
        "util",
    ];

    let mut found = occurrences("crates", &generic);
    found.retain(|place| {
        let is_in = |name| place.starts_with(&format!("crates/{name}/"));
        place.contains("/src/") && !exempt.into_iter().any(is_in)
    });
    assert!(found.is_empty(), "use catena_util::task: {found:#?}");
}

/// The files below `crates/` that discard the handle of a task, by the event that ends the task.
const DETACHED_TASKS: &[&str] = &[
    // Its connection, stream or channel closes.
    "app/src/audit.rs",
    "app/src/authentication.rs",
    "batched-io/src/socket.rs",
    "client/src/remote/watch.rs",
    "gateway/src/routing/forward/websocket.rs",
    "http-client/src/http1/pool.rs",
    "http-client/src/http2/connection.rs",
    "raft/src/transport/grpc_session.rs",
    "raft/src/transport/link/callee.rs",
    "raft/src/transport/link/caller.rs",
    "raft/src/transport/server.rs",
    // One operation, which must outlive its caller, completes or times out.
    "auth/src/shared_tokens.rs",
    "client/src/queue.rs",
    "client/src/remote/mod.rs",
    "http-client/src/resolver.rs",
    "data/src/cache.rs",
    "data/src/sql/transaction.rs",
    "gateway/src/routing/forward/mirror.rs",
    "http-client/src/http1/connection.rs",
    "http-client/src/http2/pool.rs",
    "middleware/src/serve/linger.rs",
    "redis/src/client.rs",
    // The process shuts down.
    "app/src/gate.rs",
    "middleware/src/serve/threads.rs",
    "nacos/src/server.rs",
];

/// Whether `lines` begin with a statement that spawns a task and discards its handle. A handle that
/// is bound to a variable and dropped later is not detected.
fn detaches_task(lines: &[(usize, String)]) -> bool {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let first = lines[0].1.as_str();
    let call = first.trim_start().trim_start_matches("drop(");
    let Some((function, _)) = call.split_once('(') else {
        return false;
    };

    let spawns = [
        "spawn",
        "tokio::spawn",
        "runtime.spawn",
        "catena_util::task::spawn",
    ];
    if !spawns.contains(&function) {
        return false;
    }

    let mut lines = lines.iter().map(|(_, line)| line.as_str());
    let last = lines.find(|&line| indent(line) == indent(first) && !line.ends_with(['(', '{']));
    last.is_some_and(|line| line.ends_with(';'))
}

#[test]
fn detached_tasks_are_listed() {
    let mut found = Vec::new();
    for Source { path, lines } in production("crates") {
        let is_listed = DETACHED_TASKS.iter().any(|file| path.ends_with(*file));
        if is_listed || !path.contains("/src/") {
            continue;
        }
        for (index, (number, _)) in lines.iter().enumerate() {
            if detaches_task(&lines[index..]) {
                found.push(format!("{path}:{number}"));
            }
        }
    }

    assert!(
        found.is_empty(),
        "keep the handle, or extend DETACHED_TASKS: {found:#?}"
    );
}

#[test]
fn only_listed_modules_know_that_a_store_is_embedded() {
    let exempt = [
        // They configure or start the member.
        "crates/catena/",
        "crates/deploy/",
        "crates/server/",
        // `Kv` has no snapshots, status or endpoints.
        "crates/backup/src/save.rs",
        "crates/console/src/sources/store.rs",
        "crates/scaler/src/module.rs",
        // The claim of a database names the member in its process.
        "crates/app/src/messaging/open.rs",
        "crates/app/src/settings/settings.rs",
        "crates/data/src/identity/",
        "crates/data/src/shards/",
    ];

    let mut found = occurrences("crates", &["_embedded", "::Embedded", "\"embedded\""]);
    found.retain(|place| !exempt.iter().any(|path| place.starts_with(*path)));
    assert!(found.is_empty(), "use the trait Kv: {found:#?}");
}

/// The panic hook aborts the process before a plain `catch_unwind` returns.
#[test]
fn panics_are_caught_in_one_module() {
    let mut found = occurrences("crates", &["catch_unwind"]);
    found.retain(|place| !place.starts_with("crates/telemetry/src/panic.rs:"));
    assert!(
        found.is_empty(),
        "use catena_telemetry::panic::catch: {found:#?}"
    );
}

/// Clippy refuses tokio's unbounded channel. These are the channels of std and futures.
#[test]
fn channels_are_bounded() {
    let found = occurrences("crates", &["mpsc::channel()", "mpsc::unbounded"]);
    assert!(found.is_empty(), "use a bounded channel: {found:#?}");
}

#[test]
fn source_paths_in_the_architecture_exist() {
    let page = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let crates = root().join("crates");
    let missing: Vec<&str> = page
        .split('`')
        .filter(|text| text.contains("/src/") && !text.contains("NAME"))
        .filter(|path| !crates.join(path).exists())
        .collect();
    assert!(missing.is_empty(), "update ARCHITECTURE.md: {missing:#?}");
}

#[test]
fn no_test_is_ignored() {
    // In two parts, so that this file does not contain the attribute.
    let mark = ["#[", "ignore"].concat();
    for path in ["crates", "tests", "benches"].into_iter().flat_map(files) {
        let text = fs::read_to_string(&path).unwrap();
        assert!(!text.contains(&mark), "{} ignores a test", path.display());
    }
}

/// Maximum length of a file without its tests, comments and blank lines.
const LINES_MAX: usize = 600;

#[test]
fn files_are_not_too_long() {
    for source in production("crates")
        .into_iter()
        .chain(production("benches"))
    {
        let code = source.lines.iter().filter(|(_, line)| !line.is_empty());
        let length = code.count();
        assert!(length <= LINES_MAX, "{} has {length} lines", source.path);
    }
}

/// All Rust files of the workspace, relative to its root.
fn all_files() -> Vec<PathBuf> {
    let files = ["crates", "tests", "benches"].into_iter().flat_map(files);
    files
        .map(|path| path.strip_prefix(root()).unwrap().to_owned())
        .collect()
}

/// A module with submodules is `name/mod.rs`, not `name.rs` beside `name/`.
#[test]
fn no_file_has_the_name_of_a_module_folder() {
    let files = all_files();
    let folders: BTreeSet<_> = files.iter().filter_map(|path| path.parent()).collect();
    let found: Vec<_> = files
        .iter()
        .filter(|path| folders.contains(path.with_extension("").as_path()))
        .collect();
    assert!(found.is_empty(), "move these to name/mod.rs: {found:?}");
}

/// Tests are in an inline `mod tests`, in a file `tests.rs` or in a folder `tests/`.
#[test]
fn test_files_are_named_tests() {
    let is_other_name = |path: &PathBuf| {
        let name = path.file_stem().unwrap().to_string_lossy();
        name == "test" || name == "suite" || name.ends_with("_test") || name.ends_with("_tests")
    };
    let found: Vec<_> = all_files().into_iter().filter(is_other_name).collect();
    assert!(
        found.is_empty(),
        "move these to tests.rs or tests/: {found:?}"
    );
}
