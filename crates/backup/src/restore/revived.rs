//! Names the access that a restore brings back, by comparing the backup with the old data.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use catena_app::auth::Revival;
use catena_key_roots::{Key, Kind};
use catena_member_cli::{
    server::shell_quoted,
    snapshot::{self, ReplacedData},
};
use catena_terminal::print_to_stderr;
use catena_text::printable;

const MESH: &str = "/mesh/v1/";
const PREFIXES: [&str; 2] = [Revival::PREFIX, MESH];

const UNKNOWN: &str = "access that was ended after this backup returns, such as deleted accounts, old \
    passwords and revoked tokens: end it again";

const FURTHER: &str = "The users and roles of the store are also those of the backup. If the machines \
    have kept their audit logs, `catena ctl audit --since TIME` lists all changes. The access tokens of \
    newer accounts work until they expire, or until `catena ctl auth revoke --subject NAME`";

/// `old` has the folders with the old data, and `revision` is that of the `snapshot`.
pub(super) fn warn(old: &[PathBuf], snapshot: &Path, revision: i64) {
    let summary = match find(old, snapshot, revision) {
        Ok(lines) if lines.is_empty() => {
            "the old data shows no account or token that returns with this backup.".to_owned()
        }
        Ok(lines) => format!(
            "this access had ended, and returns with the backup; end it again when the store runs:\n  {}",
            lines.join("\n  ")
        ),
        Err(error) => format!("{UNKNOWN}. It cannot be listed, because {error:#}."),
    };
    print_to_stderr(format_args!("warning: {summary}\n{FURTHER}"));
}

/// One line for each account or subject.
fn find(old: &[PathBuf], snapshot: &Path, revision: i64) -> Result<Vec<String>> {
    let old = ReplacedData::read(old, &PREFIXES)?;
    ensure!(
        old.revision >= revision,
        "the old data is older than the backup"
    );

    let mut saved = BTreeMap::new();
    for prefix in PREFIXES {
        let pairs = snapshot::keys(snapshot, prefix.as_bytes())?;
        saved.extend(pairs.into_iter().map(|(key, pair)| (key, pair.value())));
    }

    let mut lines = Vec::new();
    for (namespace, revival) in Revival::find(&old.values, &saved) {
        lines.push(describe(&namespace, &revival));
    }
    for key in saved.keys().filter(|key| !old.values.contains_key(*key)) {
        let Key {
            kind,
            namespace,
            name,
        } = Key::of(key);
        if key.starts_with(MESH.as_bytes()) && kind == Kind::Grant {
            let service = name.split('/').next().unwrap_or_default();
            lines.push(line(
                "revoked mesh tokens of",
                "mesh revoke",
                service,
                namespace,
            ));
        }
    }
    lines.dedup();
    Ok(lines)
}

fn describe(namespace: &str, revival: &Revival) -> String {
    let (what, subcommand, name) = match revival {
        Revival::DeletedAccount(name) => ("the deleted account", "auth rm", name),
        Revival::ChangedAccount(name) => {
            ("the old password, scopes and tokens of", "auth put", name)
        }
        Revival::Tokens(name) => ("revoked tokens of", "auth revoke --subject", name),
        Revival::Sessions(name) => ("ended sessions of", "auth revoke --subject", name),
        Revival::Unnamed(count) => {
            let namespace = printable(namespace);
            return format!("logouts and other revocations without a name in {namespace}: {count}");
        }
    };
    line(what, subcommand, name, namespace)
}

/// What returns, and the command of `catena ctl` that ends it.
fn line(what: &str, subcommand: &str, name: &str, namespace: &str) -> String {
    let name = shell_quoted(name);
    let namespace = shell_quoted(namespace);
    let text = format!("{what} {name}: catena ctl {subcommand} {name} --namespace {namespace}");
    printable(&text).into_owned()
}
