//! [`Reservation`]: keeps a Catena member with the wrong data off the addresses of a move.
//!
//! Such a member shares neither a directory nor a user nor an environment with the command, and may
//! start after the command was killed. So the reservation is a file in fixed places, which every
//! member reads before it creates a directory or opens a port.

use std::{
    fs::{self, File, Permissions, TryLockError},
    io::{self, Read, Write},
    net::IpAddr,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use catena_raft::identity::Identity;
use catena_runtime::{Disk, SystemDisk};
use catena_server::InitialState;
use catena_terminal::PROGRAM;
use catena_text::{MemberUrl, Url};
use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::{directory::work_dir, plan::checksum};
use crate::config::ServerSettings;

/// The file is written to all of these that are writable. The first needs root, systemd's `PrivateTmp`
/// hides the second, and a reboot empties the third.
const PLACES: [&str; 3] = ["/var/lib/catena-moves", "/var/tmp", "/dev/shm"];

const FILE_PREFIX: &str = "catena-move-";

/// Enough for a path and hundreds of URLs.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The only data directory with which Catena may start on the addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Admit {
    Nothing,
    /// The copy. Those of earlier attempts have the same ids, but other incarnations.
    Incarnation(u64),
    /// The old member, on the way back to etcd.
    Member(u64),
}

/// The addresses of the member that moves.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Reservation {
    data_dir: PathBuf,
    urls: Vec<String>,
    admit: Admit,
    network: Option<Network>,
}

/// A network namespace. Its number means nothing after a reboot.
#[derive(Debug, Serialize, Deserialize)]
struct Network {
    boot_id: String,
    namespace: u64,
}

impl Network {
    fn current() -> Option<Self> {
        Some(Self {
            boot_id: fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?,
            namespace: fs::metadata("/proc/self/ns/net").ok()?.ino(),
        })
    }

    fn is_other(&self) -> bool {
        Self::current()
            .is_some_and(|own| own.boot_id == self.boot_id && own.namespace != self.namespace)
    }
}

impl Reservation {
    /// `None` if the file is no reservation. Any user can create files in some of the places.
    fn read(path: &Path) -> Option<(Self, File)> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
        let mut bytes = Vec::new();
        (&file).take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        Some((serde_json::from_slice(&bytes).ok()?, file))
    }

    /// Whether the command has ended, and the files of its move are deleted.
    fn is_abandoned(&self, file: &File) -> bool {
        let is_locked = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
        !is_locked && matches!(work_dir(&self.data_dir).try_exists(), Ok(false))
    }

    fn covers(&self, addresses: &[Url]) -> bool {
        let is_wanted = |own: MemberUrl| addresses.iter().any(|url| overlap(url, &own.socket));
        !self.network.as_ref().is_some_and(Network::is_other)
            && self.urls.iter().any(|url| url.parse().is_ok_and(is_wanted))
    }

    fn admits(&self, identity: Identity) -> bool {
        self.admit == Admit::Incarnation(identity.incarnation)
            || self.admit == Admit::Member(identity.member_id)
    }
}

/// Whether two URLs may name the same socket. A host name may stand for any address.
fn overlap(first: &Url, second: &Url) -> bool {
    let split = |url: &Url| match url {
        Url::Http { host, port } => {
            let ip = host.parse().ok().map(|ip: IpAddr| ip.to_canonical());
            Some((ip.filter(|ip| !ip.is_unspecified()), *port))
        }
        Url::Unix { .. } => None,
    };
    match (split(first), split(second)) {
        (Some((ip, port)), Some((other_ip, other_port))) => {
            port == other_port && (ip.is_none() || other_ip.is_none() || ip == other_ip)
        }
        _ => first == second,
    }
}

fn all() -> impl Iterator<Item = (PathBuf, Reservation, File)> {
    let entries = PLACES.into_iter().flat_map(fs::read_dir).flatten();
    entries.flatten().filter_map(|entry| {
        entry.file_name().to_str()?.strip_prefix(FILE_PREFIX)?;
        let (reservation, file) = Reservation::read(&entry.path())?;
        Some((entry.path(), reservation, file))
    })
}

/// The reservations of any of these addresses, with the paths of their files.
fn find(addresses: &[Url]) -> Vec<(PathBuf, Reservation)> {
    let found = all().filter(|(_, it, file)| it.covers(addresses) && !it.is_abandoned(file));
    found.map(|(path, it, _)| (path, it)).collect()
}

/// Creates or replaces the reservation of a move. Returns its files, which are locked.
pub(super) fn reserve(data_dir: &Path, urls: Vec<String>, admit: Admit) -> Result<Vec<File>> {
    let bytes = serde_json::to_vec(&Reservation {
        data_dir: data_dir.to_owned(),
        urls,
        admit,
        network: Network::current(),
    })?;

    let id = checksum(data_dir.as_os_str().as_encoded_bytes());
    let name = format!("{FILE_PREFIX}{id:08x}.json");
    let [first, others @ ..] = PLACES.map(|place| write(Path::new(place), &name, &bytes));
    let mut files: Vec<File> = others.into_iter().flatten().collect();
    if first.is_ok() || files.is_empty() {
        let failed = || format!("cannot reserve the addresses in {}", PLACES.join(" or "));
        files.push(first.with_context(failed)?);
    }
    Ok(files)
}

fn write(place: &Path, name: &str, bytes: &[u8]) -> io::Result<File> {
    if place == Path::new(PLACES[0]) && fs::create_dir(place).is_ok() {
        fs::set_permissions(place, Permissions::from_mode(0o755))?;
    }
    let temporary = NamedTempFile::new_in(place)?;
    let mut file = temporary.as_file();
    file.lock()?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    let file = temporary.persist(place.join(name))?;
    SystemDisk.sync_dir(place)?;
    Ok(file)
}

/// Deletes the reservation of a move, and those that are abandoned.
pub(super) fn release(data_dir: &Path) {
    for (path, reservation, file) in all() {
        if is_same_move(&reservation.data_dir, data_dir) || reservation.is_abandoned(&file) {
            // A member that is refused because of the file names it.
            let _left_behind = fs::remove_file(path);
        }
    }
}

fn is_same_move(first: &Path, second: &Path) -> bool {
    let resolved = |path| work_dir(path).canonicalize().ok();
    first == second || resolved(first).is_some_and(|path| Some(path) == resolved(second))
}

/// The `--data-dir` of another unfinished move of the member at this URL.
pub(super) fn other_move(url: &str, data_dir: &Path) -> Option<PathBuf> {
    let found = find(&[url.parse::<MemberUrl>().ok()?.socket]);
    let mut dirs = found.into_iter().map(|(_, it)| it.data_dir);
    dirs.find(|dir| !is_same_move(dir, data_dir))
}

/// Fails if a move forbids the start of this member. `identity` is that of its data directory.
pub(crate) fn check_start(
    ServerSettings { server, tls, .. }: &ServerSettings,
    identity: Option<Identity>,
) -> Result<(), String> {
    let addresses = [
        &server.listen_client[..],
        &server.listen_client_http,
        &server.listen_peer,
        &tls.urls.listen_client,
        &tls.urls.listen_client_http,
        &tls.urls.listen_peer,
    ];

    let found = find(&addresses.concat());
    let is_admitted = identity.is_some_and(|own| found.iter().any(|(_, it)| it.admits(own)));
    let own = server.data_dir.display();
    if let (false, Some((_, reservation))) = (is_admitted, found.first()) {
        let copy = reservation.data_dir.display();
        let remedy = match reservation.admit {
            Admit::Nothing => "start it only when that command asks for the switch".to_owned(),
            Admit::Incarnation(_) => format!("start it with --data-dir {copy}"),
            Admit::Member(_) => "start it with the --data-dir that it had before".to_owned(),
        };

        let files: Vec<_> = found.iter().map(|it| it.0.to_string_lossy()).collect();
        return Err(format!(
            "`{PROGRAM} migrate --data-dir {copy}` has reserved the addresses of this member, and {own} \
             does not have the data of that move: {remedy}, or end the move with `{PROGRAM} migrate \
             --cancel`; if that cluster is gone for good, delete {}",
            files.join(" ")
        ));
    }

    // A cancelled move has no reservation, but the unit of the new member still names the copy.
    let work = work_dir(&server.data_dir);
    if identity.is_none() && server.initial_state == InitialState::New && work.exists() {
        return Err(format!(
            "{own} is the --data-dir of a move, but has no data: run `{PROGRAM} migrate` again; to \
             start an empty cluster instead, delete {}",
            work.display()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_overlap_unless_they_certainly_differ() {
        for (first, second, expected) in [
            ("10.0.0.1:1", "10.0.0.1:1", true),
            ("10.0.0.1:1", "0.0.0.0:1", true),
            ("10.0.0.1:1", "[::]:1", true),
            ("10.0.0.1:1", "host:1", true),
            ("10.0.0.1:1", "10.0.0.2:1", false),
            ("host:1", "host:2", false),
            ("unix:///a", "unix:///a", true),
            ("unix:///a", "unix:///b", false),
        ] {
            let (first, second) = (first.parse().unwrap(), second.parse().unwrap());
            assert_eq!(overlap(&first, &second), expected, "{first} {second}");
            assert_eq!(overlap(&second, &first), expected, "{second} {first}");
        }
    }

    #[test]
    fn reservation_lasts_as_long_as_its_command_or_its_directory() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let url = format!("unix://{}/socket", dir.path().display());
        let is_reserved = || !find(&[url.parse().unwrap()]).is_empty();
        let files = reserve(&data, vec![url.clone()], Admit::Nothing).unwrap();
        assert!(is_reserved());
        fs::create_dir(work_dir(&data)).unwrap();
        files.iter().for_each(|file| file.unlock().unwrap());
        assert!(is_reserved());
        fs::remove_dir(work_dir(&data)).unwrap();
        assert!(!is_reserved());
        release(&data);
        assert!(all().all(|(_, it, _)| it.data_dir != data));
    }
}
