//! [`Volumes`]: the folders that are mounted in the container.

use std::{
    fs,
    path::{Path, PathBuf},
};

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

#[derive(Debug)]
pub(super) struct Volume {
    pub(super) path: PathBuf,
    /// Whether Docker has created it for the image's `VOLUME`, because the user has mounted nothing there.
    pub(super) is_anonymous: bool,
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

    /// Whether the path is in a volume that the user has mounted.
    pub(super) fn keeps(&self, path: &Path) -> bool {
        let around = self
            .0
            .iter()
            .filter(|volume| path.starts_with(&volume.path));
        let innermost = around.max_by_key(|volume| &volume.path);
        innermost.is_some_and(|volume| !volume.is_anonymous)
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

        Some(Self {
            path: path.replace("\\040", " ").into(),
            is_anonymous,
            purpose,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
