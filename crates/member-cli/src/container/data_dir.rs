//! Finds the data directory of a member in a container.
//!
//! Images of etcd differ in where they keep their data, and an empty directory is a valid new store. So a
//! member that finds none in its own place first looks at the usual places in its volumes.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail};

use super::volumes::{Purpose, Volumes};

/// Where stores are within a volume, if their folder has no member's name.
const USUAL_PLACES: [&str; 4] = ["", "data", "etcd", "etcd/data"];

/// A member without `--data-dir`.
pub(super) struct Member<'a> {
    pub(super) name: &'a str,
    pub(super) default_dir: PathBuf,
    /// Other members of its cluster can have their folders in the same volume.
    pub(super) is_alone: bool,
}

/// The directory with the member's store, or the place for a new one.
pub(super) fn choose(member: &Member<'_>, volumes: &Volumes) -> Result<PathBuf> {
    if has_store(&member.default_dir) {
        return Ok(member.default_dir.clone());
    }

    let own_folder = format!("{}.etcd", member.name);
    let mut own = BTreeSet::new();
    let mut all = BTreeSet::new();
    for volume in volumes.with_purpose(Purpose::Data) {
        own.extend(stores_at(&volume.path, &[&own_folder]));
        own.extend(stores_at(&volume.path, &USUAL_PLACES));
        all.extend(stores_within(&volume.path));
    }
    if let Some(store) = only(own, "stores")? {
        return Ok(store);
    }
    if let Some(store) = all.first().filter(|_| member.is_alone) {
        bail!(
            "there is a store in {}: set --data-dir to that folder, or to a new one for an empty store",
            store.display()
        );
    }

    if volumes.keeps(&member.default_dir) {
        return Ok(member.default_dir.clone());
    }
    let mounted = volumes
        .with_purpose(Purpose::Data)
        .filter(|volume| !volume.is_anonymous);
    let volume = only(
        mounted.map(|volume| volume.path.clone()).collect(),
        "volumes",
    )?;
    if let Some(volume) = volume {
        return Ok(volume.join(own_folder));
    }

    refuse_to_hide(
        &member.default_dir,
        stores_in_unknown_volumes(volumes).collect(),
    )?;
    Ok(member.default_dir.clone())
}

/// Fails if a new store in the given directory would hide an existing one. A folder beside a store in
/// the same volume is fine.
pub(super) fn check(data_dir: &Path, volumes: &Volumes) -> Result<()> {
    if has_store(data_dir) {
        return Ok(());
    }

    let mut hidden = stores_within(data_dir);
    hidden.extend(
        data_dir
            .ancestors()
            .filter(|dir| has_store(dir))
            .map(Path::to_owned),
    );
    if !volumes.keeps(data_dir) {
        let others = volumes
            .with_purpose(Purpose::Data)
            .filter(|volume| !data_dir.starts_with(&volume.path));
        hidden.extend(others.flat_map(|volume| stores_within(&volume.path)));
        hidden.extend(stores_in_unknown_volumes(volumes));
    }
    refuse_to_hide(data_dir, hidden)
}

/// In these volumes, an unreadable folder does not count as a store.
fn stores_in_unknown_volumes(volumes: &Volumes) -> impl Iterator<Item = PathBuf> {
    volumes
        .with_purpose(Purpose::Unknown)
        .flat_map(|volume| stores_within(&volume.path))
        .filter(|store| store.join("member/wal").is_dir())
}

fn refuse_to_hide(data_dir: &Path, hidden: BTreeSet<PathBuf>) -> Result<()> {
    match hidden.first() {
        Some(store) => bail!(
            "{} has no store, but {} has one: set --data-dir to that folder, or move it away to begin with an empty store",
            data_dir.display(),
            store.display()
        ),
        None => Ok(()),
    }
}

fn only(mut paths: BTreeSet<PathBuf>, what: &str) -> Result<Option<PathBuf>> {
    if paths.len() > 1 {
        bail!("there are several {what}, {paths:?}: set --data-dir");
    }
    Ok(paths.pop_first())
}

/// Also true for a store of etcd, which the member then refuses with the way to migrate.
fn has_store(dir: &Path) -> bool {
    match fs::read_dir(dir.join("member")) {
        Ok(mut entries) => entries.next().is_some(),
        // The folder of another user may have one. The start then names the `chown` command.
        Err(error) => {
            error.kind() == std::io::ErrorKind::PermissionDenied
                && dir.is_dir()
                && !dir.ends_with("lost+found")
        }
    }
}

fn stores_at(volume: &Path, places: &[&str]) -> BTreeSet<PathBuf> {
    let dirs = places
        .iter()
        .map(|place| volume.join(place).components().collect::<PathBuf>());
    dirs.filter(|dir| has_store(dir)).collect()
}

/// The stores at the usual places and in all direct subfolders, except the hidden work folders of a restore.
fn stores_within(dir: &Path) -> BTreeSet<PathBuf> {
    let mut stores = stores_at(dir, &USUAL_PLACES);
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if !entry.file_name().to_string_lossy().starts_with('.') && has_store(&entry.path()) {
            stores.insert(entry.path());
        }
    }
    stores
}

#[cfg(test)]
mod tests {
    use super::{super::volumes::Volume, *};

    /// Tries each image with each volume, and with a store at each place in it.
    #[test]
    fn new_data_is_in_the_volume_and_hides_no_store() {
        for default_dir in ["data/a.etcd", "bitnami/etcd/data"] {
            for mount in [
                "data",
                "etcd",
                "bitnami",
                "bitnami/etcd",
                "bitnami/etcd/data",
            ] {
                for place in ["", "data", "etcd/data", "a.etcd", "renamed.etcd", "store"] {
                    try_layout(default_dir, mount, place);
                }
            }
        }
    }

    #[test]
    fn store_in_an_unusual_volume_is_reported() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("disk1");
        let store = path.join("a.etcd");
        let volumes = Volumes(vec![Volume {
            path,
            is_anonymous: false,
            is_in_memory: false,
            purpose: Purpose::Unknown,
        }]);
        let member = Member {
            name: "a",
            default_dir: root.path().join("data/a.etcd"),
            is_alone: true,
        };
        assert_eq!(choose(&member, &volumes).unwrap(), member.default_dir);

        fs::create_dir_all(store.join("member/wal")).unwrap();
        let error = choose(&member, &volumes).unwrap_err();
        assert!(
            error.to_string().contains("disk1/a.etcd has one"),
            "{error}"
        );
        assert!(check(&member.default_dir, &volumes).is_err());
        assert!(check(&store, &volumes).is_ok());
    }

    fn try_layout(default_dir: &str, mount: &str, place: &str) {
        let root = tempfile::tempdir().unwrap();
        let volume = |name, is_anonymous| Volume {
            path: root.path().join(name),
            is_anonymous,
            is_in_memory: false,
            purpose: Purpose::Data,
        };
        let volumes = Volumes(vec![volume("data", true), volume(mount, false)]);
        let member = Member {
            name: "a",
            default_dir: root.path().join(default_dir),
            is_alone: true,
        };

        let mount = root.path().join(mount);
        assert!(choose(&member, &volumes).unwrap().starts_with(&mount));

        let store = mount.join(place);
        fs::create_dir_all(member.default_dir.join("member")).unwrap();
        fs::create_dir_all(store.join("member/wal")).unwrap();
        match choose(&member, &volumes) {
            Ok(chosen) => assert_eq!(chosen, store),
            Err(error) => assert!(["renamed.etcd", "store"].contains(&place), "{error}"),
        }

        for given in [
            store.clone(),
            mount,
            store.join("new"),
            root.path().join("elsewhere"),
        ] {
            assert_eq!(check(&given, &volumes).is_ok(), given == store, "{given:?}");
        }
    }
}
