//! The cases of the plan, for a service whose shards are named `1`, `2` and so on.

use std::path::Path;

use anyhow::anyhow;
use catena_data::{Bucket, Coverage};

use super::{
    plan::{Backup, Finding, Plan},
    refusal::Refusal,
};
use crate::{
    archive::{Entry, Manifest},
    contents::Contents,
    databases::{Configured, Databases},
};

/// A list of buckets that repeats a pattern: `o` has all buckets, and `o-` every second one.
fn buckets(pattern: &str) -> String {
    pattern.repeat(Bucket::COUNT / pattern.len())
}

fn shard(pattern: &str) -> Finding {
    changed(|contents| contents.buckets = Some(buckets(pattern)))
}

/// The database that the backup's store remembers, after a change.
fn changed(change: impl FnOnce(&mut Contents)) -> Finding {
    let mut contents = Contents {
        token: Some("token".to_owned()),
        buckets: Some(buckets("o")),
        ..Contents::default()
    };
    change(&mut contents);
    Finding::Present(contents)
}

/// `saved` has the pattern of each shard in the backup. `shards` has a path or a URL for each shard
/// in the settings.
fn plan(
    restores_store: bool,
    saved: &[&str],
    shards: Vec<(&str, Finding)>,
) -> Result<Plan, Refusal> {
    let file = |shard: usize| Entry {
        name: shard.to_string(),
        bytes: 0,
        sha256: String::new(),
    };
    let manifest = Manifest {
        files: (1..=saved.len()).map(file).collect(),
        ..Manifest::default()
    };
    let mut databases = Databases::default();
    databases.identities = [("order".to_owned(), "token-boot-1".to_owned())].into();
    let backup = Backup {
        manifest: &manifest,
        dir: Path::new(""),
        databases,
        namespace: "default",
        restores_store,
    };

    let mut configured = Vec::new();
    let mut findings = Vec::new();
    for (shard, (url, finding)) in (1..).zip(shards) {
        configured.push(Configured {
            owner: "order".to_owned(),
            shard,
            name: shard.to_string(),
            flag: "--flag".to_owned(),
            url: url.to_owned(),
            path: (!url.contains(':')).then(|| url.into()),
        });
        findings.push(finding);
    }

    let lists = Vec::from_iter(saved.iter().copied().map(buckets));
    let mut plan = Plan::new(&backup, &configured)?;
    plan.add_service(&backup, &configured, findings, &Coverage::of(&lists))?;
    Ok(plan)
}

#[test]
fn files_are_replaced_removed_or_kept() {
    let halves = || vec![("a", shard("o-")), ("b", shard("-o"))];
    let with_later_shard = vec![("a", shard("o")), ("b", shard("-o"))];
    let refused = vec![("a", changed(|contents| contents.was_refused = true))];

    for (saved, shards, restored, removed, warning) in [
        (&["o-", "-o"][..], halves(), 2, 0, ""),
        (&["o"], refused, 1, 0, ""),
        (&["o"], with_later_shard, 1, 1, "b begins empty"),
        (&["o-"], halves(), 1, 0, "b was not restored"),
        (&["o-"], vec![("a", shard("o-"))], 1, 0, "512 buckets"),
        (&["o"], vec![("mysql:", shard("o"))], 0, 0, "no SQLite file"),
    ] {
        let plan = plan(true, saved, shards).unwrap();
        let warnings = plan.warnings.concat();

        assert_eq!(plan.restored.len(), restored, "{warning}");
        assert_eq!(plan.removed.len(), removed, "{warning}");
        assert_eq!(warnings.is_empty(), warning.is_empty(), "{warnings}");
        assert!(warnings.contains(warning), "{warnings}");
    }
}

#[test]
fn settings_with_which_a_service_would_not_start_are_refused() {
    let file = |change: fn(&mut Contents)| vec![("a", changed(change))];
    let refused = file(|contents| contents.was_refused = true);
    let foreign = file(|contents| contents.namespace = Some("test".to_owned()));
    let swapped = file(|contents| contents.is_other_shard = true);
    let one_file = vec![("a", shard("o-")), ("a", shard("-o"))];
    let with_server = |finding| vec![("a", shard("o")), ("mysql:", finding)];
    let down = Finding::Unreachable(anyhow!("down"));

    for (saved, shards, reason) in [
        (&["o-", "-o"][..], one_file, "a file of its own"),
        (&["o-", "-o"], vec![("a", shard("o-"))], "the settings lack"),
        (&["o"], with_server(shard("-o")), "in two shards"),
        (&["o"], with_server(down), "fits the backup: down"),
        (&["o"], vec![("store:", Finding::NotSql)], "to an SQLite"),
        (&["o"], foreign, "--namespace test"),
        (&["o"], swapped, "is another shard"),
        (&[], refused, "the store has refused"),
        (&[], vec![("a", Finding::Absent)], "does not contain"),
    ] {
        let refusal = plan(true, saved, shards).err().expect(reason);
        assert!(refusal.to_string().contains(reason), "{refusal}");
    }
}

#[test]
fn restore_without_the_store_needs_a_file_and_accepts_another_token() {
    let other = || {
        vec![(
            "a",
            changed(|contents| contents.token = Some("other".to_owned())),
        )]
    };

    assert!(plan(false, &["o"], other()).is_ok());
    assert!(matches!(
        plan(true, &["o"], other()),
        Err(Refusal::OtherDatabase { .. })
    ));
    assert!(matches!(
        plan(false, &[], other()),
        Err(Refusal::NothingToRestore)
    ));
}
