//! The written files.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use catena_renewal::{Renewals, is_renewal_of, now};

use super::fixtures::{BINARY, describe, message};
use crate::disk::{
    authority::read_certificate,
    checks::{access_rules_add_no_hole, holes_of_access_rules},
    directory::Directory,
    folders::{self, add_client},
    renewals::renew_all,
};

fn create(path: &Path, hosts: &str) -> anyhow::Result<Directory> {
    folders::create(path, BINARY, &describe(hosts, "")?, 30, |_| Ok(()))
}

/// The contents of all files below a folder.
fn files(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => found.extend(files(&path)),
            false => found.extend([(path.clone(), fs::read_to_string(path).unwrap())]),
        }
    }
    found
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn hosts_that_form_no_cluster_leave_no_files() {
    let dir = tempfile::tempdir().unwrap();
    for (hosts, cause) in [
        ("a,b,A.", "a is listed twice"),
        ("fd00::1,[fd00:0::1]", "fd00::1 is listed twice"),
        ("a,localhost", "cannot reach"),
    ] {
        let error = message(create(&dir.path().join("new"), hosts));
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn secrets_are_private_and_machines_get_none_of_the_administrator() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new");
    let directory = create(&path, "admin,10.0.0.2,fd00::3").unwrap();
    add_client(&directory, "shop", 1).unwrap();
    let all = files(&path);
    let secrets = all.iter().filter(|(_, text)| text.contains("PRIVATE KEY"));
    let modes = secrets.map(|(file, _)| (mode(file), mode(file.parent().unwrap())));
    assert_eq!(modes.collect::<Vec<_>>(), [(0o600, 0o700); 10]);
    for secret in ["admin/ca.key", "admin/client.key"] {
        let copies = all
            .values()
            .filter(|text| **text == all[&path.join(secret)]);
        assert_eq!(copies.count(), 1, "{secret}");
    }
}

#[test]
fn nothing_is_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new");
    let directory = create(&path, "a").unwrap();
    add_client(&directory, "shop", 1).unwrap();
    let before = files(dir.path());
    assert!(message(create(&path, "b")).contains("exists already"));
    assert!(message(add_client(&directory, "shop", 1)).contains("exists already"));
    for name in ["root", crate::MEMBER_NAME, "../x", ""] {
        assert!(message(add_client(&directory, name, 1)).contains("name"));
    }
    assert_eq!(files(dir.path()), before);
}

#[test]
fn renewal_replaces_only_the_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new");
    let directory = create(&path, "a,fd00::2").unwrap();
    add_client(&directory, "shop", 1).unwrap();

    let key = path.join("admin/ca.key");
    let from_windows = fs::read_to_string(&key).unwrap().replace('\n', "\r\n");
    fs::write(&key, format!("\u{feff}{from_windows}")).unwrap();

    let before = files(&path);
    drop(directory);
    let mut renewed = renew_all(&Directory::open(&path, BINARY).unwrap(), 60).unwrap();
    renewed.sort();

    let mut changed = files(&path);
    changed.retain(|file, text| before[file] != *text);
    assert_eq!(changed.into_keys().collect::<Vec<_>>(), renewed);
    assert_eq!(renewed.len(), 4);
}

#[test]
fn renewal_with_an_unusable_key_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let [one, other] = ["one", "other"].map(|name| dir.path().join(name));
    create(&one, "a,b").unwrap();
    create(&other, "a").unwrap();
    fs::remove_file(one.join("machines/b/member.key")).unwrap();
    fs::copy(one.join("admin/ca.key"), other.join("admin/ca.key")).unwrap();
    let before = files(dir.path());
    for (path, cause) in [(one, "b/member.key"), (other, "not the authority")] {
        let error = message(renew_all(&Directory::open(&path, BINARY).unwrap(), 1));
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(files(dir.path()), before);
}

/// M9.
#[test]
fn only_other_machines_can_renew_a_certificate_and_for_thirty_years() {
    const DAY: i64 = 24 * 60 * 60;

    let dir = tempfile::tempdir().unwrap();
    let description = describe("a,b", "auto-renew = true").unwrap();
    let path = dir.path().join("new");
    let directory = folders::create(&path, BINARY, &description, 365, |_| Ok(())).unwrap();
    let machines = directory.machines().unwrap();
    let [own, mut other] =
        [0, 1].map(|index| Renewals::read(&machines[index].folder.join("renewals")).unwrap());

    let mut held = read_certificate(&machines[0]).unwrap();
    for time in (0..30 * 365).map(|day| now() + day * DAY) {
        assert!(own.due(time).all(|due| due.key_id != held.key_id));
        if let Some(due) = other.due(time).find(|due| is_renewal_of(due, &held, time)) {
            held = due.clone();
        }
        assert!(
            held.validity.start <= time - DAY
                && (181..=365).contains(&((held.validity.end - time) / DAY))
        );
    }

    let restored = other.clone();
    other.lock_out(held.key_id);
    other.merge(restored);
    assert_eq!(other.due(now()).count(), 0);
}

#[test]
fn new_hole_in_the_access_rules_is_refused_and_an_old_one_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let directory = create(&dir.path().join("new"), "a").unwrap();
    let plan = folders::plan(&directory, describe("a", "").unwrap(), None).unwrap();
    assert_eq!(holes_of_access_rules(&directory).unwrap(), [""; 0]);

    let file = directory.admin().join("auth.yaml");
    let rule = "  access: [{ path: /admin, scopes: [admin] }, { path: /**, public: true }]\n";
    fs::write(&file, fs::read_to_string(&file).unwrap() + rule).unwrap();
    let error = message(access_rules_add_no_hole(&directory, &plan));
    assert!(error.contains("write /admin/{*rest}"), "{error}");

    let machine = plan.machines()[0];
    fs::copy(&file, machine.path.join("auth.yaml")).unwrap();
    access_rules_add_no_hole(&directory, &plan).unwrap();
    assert_eq!(holes_of_access_rules(&directory).unwrap(), [error]);
}
