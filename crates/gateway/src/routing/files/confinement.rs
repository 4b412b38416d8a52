//! Keeps requests inside a folder, and away from its hidden files.
//!
//! Symbolic links are resolved for each request, so a deployment can switch `current` to a new release.
//! The folder must then still be within an allowed folder, and the file within the folder.

use std::{
    fs::File,
    io::{self, ErrorKind},
    path::{Component, Path, PathBuf, absolute},
};

use catena_middleware::admit::target::decode;
use rustix::fs::{Mode, OFlags};

/// Opening a named pipe must not wait for a writer.
const READ: OFlags = OFlags::RDONLY
    .union(OFlags::CLOEXEC)
    .union(OFlags::NONBLOCK)
    .union(OFlags::NOCTTY);

/// The file that the path of a URL names. `None` if it is hidden, or a segment is not a single name.
pub(in crate::routing) fn relative_path(path: &str) -> Option<PathBuf> {
    let names = path.split('/').filter(|segment| !segment.is_empty());
    let is_name = |name: &String| !name.contains(['/', '\0']) && !is_hidden(name.as_bytes());
    names
        .map(|segment| decode(segment).filter(is_name))
        .collect()
}

/// Whether a segment of a URL's path names a hidden file.
pub(super) fn has_hidden_name(path: &str) -> bool {
    decode(path).is_none_or(|path| path.split('/').any(|name| is_hidden(name.as_bytes())))
}

fn is_hidden(name: &[u8]) -> bool {
    name.starts_with(b".") && name != b".well-known"
}

/// Whether a path is within a folder, and not hidden there. It compares only the names.
fn is_within(path: &Path, folder: &Path) -> bool {
    let is_visible = |part: Component<'_>| {
        let name = part.as_os_str().as_encoded_bytes();
        // In the volumes of Kubernetes, each file is a link into a folder such as `..2026_01_02`.
        matches!(part, Component::Normal(_)) && (!is_hidden(name) || name.starts_with(b".."))
    };
    path.strip_prefix(folder)
        .is_ok_and(|rest| rest.components().all(is_visible))
}

/// Whether the folder of a route is written as a path within one of the allowed folders.
pub(in crate::routing) fn is_allowed(folder: &Path, allowed: &[PathBuf]) -> bool {
    allowed.iter().any(|root| {
        let both_absolute = || absolute(folder).ok().zip(absolute(root).ok());
        is_within(folder, root)
            || both_absolute().is_some_and(|(folder, root)| is_within(&folder, &root))
    })
}

/// Opens a result of [`relative_path`] in a folder that [`is_allowed`].
pub(super) fn open(allowed: &[PathBuf], folder: &Path, relative: &Path) -> io::Result<File> {
    match open_without_links(&folder.join(relative)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            open_with_links(allowed, folder, relative)
        }
        result => result,
    }
}

fn open_with_links(allowed: &[PathBuf], folder: &Path, relative: &Path) -> io::Result<File> {
    let folder = folder.canonicalize()?;
    let file = folder.join(relative).canonicalize()?;
    let mut roots = allowed.iter().filter_map(|root| root.canonicalize().ok());
    if !is_within(&file, &folder) || !roots.any(|root| is_within(&folder, &root)) {
        let cause = "a symbolic link leads out of the folder, or to a hidden file";
        return Err(io::Error::new(ErrorKind::NotFound, cause));
    }
    // A link that has appeared since the check is not followed.
    match open_without_links(&file) {
        Err(error) if error.kind() == ErrorKind::Unsupported => {
            Ok(rustix::fs::open(&file, READ | OFlags::NOFOLLOW, Mode::empty())?.into())
        }
        result => result,
    }
}

#[cfg(target_os = "linux")]
fn open_without_links(path: &Path) -> io::Result<File> {
    use rustix::{
        fs::{CWD, ResolveFlags, openat2},
        io::Errno,
    };

    match openat2(CWD, path, READ, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
        // The call needs Linux 5.6, and old container runtimes forbid it.
        Err(Errno::NOSYS | Errno::PERM) => Err(ErrorKind::Unsupported.into()),
        result => Ok(result?.into()),
    }
}

#[cfg(not(target_os = "linux"))]
fn open_without_links(_path: &Path) -> io::Result<File> {
    Err(ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn only_visible_files_within_the_folder_are_opened() {
        let temporary = tempfile::tempdir().unwrap();
        let at = |path: &str| temporary.path().join(path);
        let files = "key www-old/a www/b www/.git/a www/v1/a www/v1/.env www/v1/.well-known/a www/v1/..data/a";
        for file in files.split(' ') {
            fs::create_dir_all(at(file).parent().unwrap()).unwrap();
            fs::write(at(file), file).unwrap();
        }

        for (link, target) in [
            ("www/current", "v1"),
            ("www/out", ".."),
            ("www/v1/same", "a"),
            ("www/v1/up", "../b"),
            ("www/v1/root", "../.."),
            ("www/v1/env", ".env"),
            ("www/v1/loop", "loop"),
            ("www/v1/volume", "..data/a"),
        ] {
            symlink(target, at(link)).unwrap();
        }

        let allowed = [at("www")];
        for opener in [open, open_with_links] {
            let opens = |folder: &str, path: &str| {
                let file = relative_path(path).filter(|_| is_allowed(&at(folder), &allowed));
                file.is_some_and(|file| opener(&allowed, &at(folder), &file).is_ok())
            };
            for folder in ["www/v1", "www/current"] {
                for path in ["/a", "//%61", "/same", "/.well-known/a", "/volume"] {
                    assert!(opens(folder, path), "{folder} {path}");
                }
                let refused =
                    "/.env /%2eenv /env /up /root/key /../b /root%2fkey /loop /..data/a /a%00";
                for path in refused.split(' ') {
                    assert!(!opens(folder, path), "{folder} {path}");
                }
            }

            for (folder, path) in [
                ("www/out", "/key"),
                ("www/..", "/key"),
                ("www-old", "/a"),
                ("www/.git", "/a"),
            ] {
                assert!(!opens(folder, path), "{folder} {path}");
            }
        }
    }
}
