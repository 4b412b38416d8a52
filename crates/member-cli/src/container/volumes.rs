//! [`Volumes`]: the folders that are mounted in the container.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::real_path::real_path;

/// Volumes below these hold no data, whatever their names are.
const SYSTEM_FOLDERS: [&str; 8] = [
    "/dev",
    "/etc",
    "/proc",
    "/run",
    "/sys",
    "/usr/share",
    "/var/log",
    "/var/run",
];

/// Nor do volumes with one of these words in their path.
const OTHER_USES: [&str; 8] = [
    "backup", "cert", "conf", "pki", "secret", "snapshot", "ssl", "tls",
];

/// The paths at which people mount the data of etcd end like this.
const DATA_ENDINGS: [&str; 4] = ["data", "etcd", "bitnami", "catena"];

/// These file systems keep their files in memory only.
const IN_MEMORY: [&str; 3] = ["tmpfs", "ramfs", "devtmpfs"];

/// How `mountinfo` writes special characters. The backslash is last, so that it starts no further escape.
const ESCAPES: [(&str, &str); 4] = [
    ("\\040", " "),
    ("\\011", "\t"),
    ("\\012", "\n"),
    ("\\134", "\\"),
];

/// Where the files of a path are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    /// A named volume or a mounted folder, on a disk.
    Volume,
    /// The container's own file system, or an anonymous volume.
    Container,
    /// A tmpfs, which can also be a mounted folder of the host.
    Memory,
}

/// Whether files at this path outlast the container and a restart of its machine.
pub(crate) fn is_in_volume(path: &Path) -> bool {
    Volumes::read().storage_of(path) == Storage::Volume
}

/// Whether a volume is mounted exactly at this real path.
pub(crate) fn is_mount_point(path: &Path) -> bool {
    Volumes::read().0.iter().any(|volume| volume.path == path)
}

#[derive(Debug)]
pub(super) struct Volume {
    pub(super) path: PathBuf,
    /// Whether Docker has created it for the image's `VOLUME`, because the user has mounted nothing there.
    pub(super) is_anonymous: bool,
    pub(super) is_in_memory: bool,
    pub(super) purpose: Purpose,
}

/// What the path and the options of a volume say about its use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Data,
    /// It is read-only or has an unusual path. A store in it is reported, but never chosen.
    Unknown,
    Other,
}

#[derive(Debug)]
pub(super) struct Volumes(pub(super) Vec<Volume>);

impl Volumes {
    pub(super) fn read() -> Self {
        let table = fs::read("/proc/self/mountinfo").unwrap_or_default();
        let table = String::from_utf8_lossy(&table);
        let volumes = table.lines().filter_map(Volume::parse);
        Self(volumes.filter(|volume| volume.path.is_dir()).collect())
    }

    /// Whether the path, as it is written, is in a volume that the user has mounted. A tmpfs counts too: the
    /// default data directory depends on this answer, and must stay the same in all versions.
    pub(super) fn keeps(&self, path: &Path) -> bool {
        self.innermost(path)
            .is_some_and(|volume| !volume.is_anonymous)
    }

    /// Follows `..` and symbolic links. The path does not have to exist.
    pub(super) fn storage_of(&self, path: &Path) -> Storage {
        match self.innermost(&real_path(path)) {
            Some(volume) if volume.is_in_memory => Storage::Memory,
            Some(volume) if !volume.is_anonymous => Storage::Volume,
            _ => Storage::Container,
        }
    }

    /// Of several mounts at one path, the last hides the others.
    fn innermost(&self, path: &Path) -> Option<&Volume> {
        let around = self
            .0
            .iter()
            .filter(|volume| path.starts_with(&volume.path));
        around.max_by_key(|volume| &volume.path)
    }

    pub(super) fn with_purpose(&self, purpose: Purpose) -> impl Iterator<Item = &Volume> {
        self.0
            .iter()
            .filter(move |volume| volume.purpose == purpose)
    }
}

impl Volume {
    /// Reads a line of `mountinfo`, which proc(5) describes.
    fn parse(line: &str) -> Option<Self> {
        let [_, _, _, source, path, options, ..] = Vec::from_iter(line.split(' '))[..] else {
            return None;
        };
        if path == "/" {
            return None;
        }

        let is_id =
            |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let mut names = source.trim_end_matches("/_data").rsplit('/');
        let is_anonymous = names.next().is_some_and(is_id) && names.next() == Some("volumes");

        let has_other_use = OTHER_USES.iter().any(|word| path.contains(word))
            || SYSTEM_FOLDERS
                .iter()
                .any(|folder| Path::new(path).starts_with(folder));
        let has_data_path = DATA_ENDINGS.iter().any(|ending| path.ends_with(ending));
        let purpose = if has_other_use {
            Purpose::Other
        } else if has_data_path && options.starts_with("rw") {
            Purpose::Data
        } else {
            Purpose::Unknown
        };

        let (_, file_system) = line.split_once(" - ")?;
        let is_in_memory = IN_MEMORY.contains(&file_system.split(' ').next()?);

        let mut path = path.to_owned();
        for (escape, character) in ESCAPES {
            path = path.replace(escape, character);
        }

        Some(Self {
            path: path.into(),
            is_anonymous,
            is_in_memory,
            purpose,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::{env, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn storage_is_found_however_a_path_reaches_it() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("data/deep")).unwrap();
        for (link, target) in [
            ("inward", root.join("data/deep")),
            ("dangling", "data/new".into()),
            ("chain", "inward".into()),
            ("loop", "loop".into()),
            ("data/outward", "../plain".into()),
            ("data/fast", "../memory".into()),
        ] {
            symlink(target, root.join(link)).unwrap();
        }

        let anonymous = format!("/var/lib/docker/volumes/{}/_data", "0f".repeat(32));
        let mounts = [
            ("/srv/etcd", "data", "ext4"),
            ("/", "data/cache", "tmpfs"),
            ("/", "memory", "tmpfs"),
            ("/srv/log", "memory/disk", "xfs"),
            ("/srv/hidden", "covered", "ext4"),
            ("/", "covered", "tmpfs"),
            ("/srv/a\\040b", "my\\040disk", "ext4"),
            ("/srv/c", "a\\011b\\134040", "ext4"),
            (anonymous.as_str(), "anonymous", "ext4"),
        ];
        let volumes = mounts.map(|(source, path, kind)| {
            let root = root.to_str().unwrap().replace(' ', "\\040");
            let line = format!("7 6 254:0 {source} {root}/{path} rw shared:1 - {kind} none rw");
            Volume::parse(&line).unwrap()
        });
        let volumes = Volumes(volumes.into());

        let depth = env::current_dir().unwrap().components().count();
        let relative_root = Path::new(&"../".repeat(depth)).join(root.strip_prefix("/").unwrap());
        for (path, expected) in [
            ("data", Storage::Volume),
            ("data/", Storage::Volume),
            ("./data//not/yet", Storage::Volume),
            ("plain/../data", Storage::Volume),
            ("inward/new", Storage::Volume),
            ("inward/..", Storage::Volume),
            ("dangling", Storage::Volume),
            ("chain", Storage::Volume),
            ("my disk/etcd", Storage::Volume),
            ("a\tb\\040", Storage::Volume),
            ("memory/disk/wal", Storage::Volume),
            ("data2", Storage::Container),
            ("data/../plain", Storage::Container),
            ("data/outward/new", Storage::Container),
            ("anonymous/etcd", Storage::Container),
            ("loop", Storage::Container),
            ("memory", Storage::Memory),
            ("data/cache/wal", Storage::Memory),
            ("data/fast", Storage::Memory),
            ("covered", Storage::Memory),
        ] {
            for path in [root.join(path), relative_root.join(path)] {
                assert_eq!(volumes.storage_of(&path), expected, "{path:?}");
            }
        }

        // The choice of the default data directory still accepts a tmpfs.
        assert!(volumes.keeps(&root.join("memory")));
    }

    #[test]
    fn volumes_are_told_apart() {
        let anonymous = format!("/var/lib/docker/volumes/{}/_data", "0f".repeat(32));
        for (source, mount, expected) in [
            (anonymous.as_str(), "/data rw", Some((true, Purpose::Data))),
            (
                "/var/lib/docker/volumes/shop/_data",
                "/etcd-data rw,relatime",
                Some((false, Purpose::Data)),
            ),
            ("/srv", "/etc/etcd rw", Some((false, Purpose::Other))),
            ("/srv", "/backups/etcd rw", Some((false, Purpose::Other))),
            ("/srv", "/etcd ro", Some((false, Purpose::Unknown))),
            ("/srv", "/mnt/disk1 rw", Some((false, Purpose::Unknown))),
            ("/", "/ rw", None),
        ] {
            let volume = Volume::parse(&format!("7 6 254:0 {source} {mount} - ext4 /dev/vda rw"));
            let found = volume.map(|volume| (volume.is_anonymous, volume.purpose));
            assert_eq!(found, expected, "{mount}");
        }
    }
}
