//! [`FileEvents`]: changes of files, from inotify.
//!
//! For a single file, its directory is watched, because editors and deployment tools do not write to a
//! file but replace it, or the symbolic link to its directory.

use std::{io, path::Path, time::Duration};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::{net::unix::pipe, time::sleep};

/// Pause after an event, because writing a file causes several events.
const SETTLE_TIME: Duration = Duration::from_millis(30);

/// Size of the buffer for events. Their content is ignored.
const EVENTS_BYTES: usize = 4096;

/// An inotify descriptor. It is not a pipe, but supports the same non-blocking reads.
pub(super) struct FileEvents(pipe::Receiver);

impl FileEvents {
    /// `None` if the user's limit of inotify instances is reached.
    pub(super) fn start() -> Option<Self> {
        let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok()?;
        pipe::Receiver::from_owned_fd_unchecked(events)
            .ok()
            .map(Self)
    }

    pub(super) fn watch(&self, path: &Path) -> io::Result<()> {
        add_watch(&self.0, path)
    }

    /// Waits until a watched path may have changed.
    pub(super) async fn changed(&self) -> io::Result<()> {
        self.0.readable().await?;
        sleep(SETTLE_TIME).await;
        drain(&self.0)
    }
}

fn add_watch(events: &pipe::Receiver, path: &Path) -> io::Result<()> {
    let directory = match path.is_dir() {
        true => path,
        false => parent(path),
    };

    let flags = WatchFlags::CREATE
        | WatchFlags::CLOSE_WRITE
        | WatchFlags::MOVED_TO
        | WatchFlags::MOVED_FROM
        | WatchFlags::DELETE
        | WatchFlags::DELETE_SELF
        | WatchFlags::MOVE_SELF
        | WatchFlags::ONLYDIR;

    // Replacing a symbolic link in the path, as in `current/conf`, is an event of the link's
    // directory. If this directory cannot be watched, all other changes are still noticed.
    for link in directory.ancestors().filter(|path| path.is_symlink()) {
        let _watched = inotify::add_watch(events, parent(link), flags);
    }

    // After the links, so that a link that is replaced in the meantime causes an event.
    inotify::add_watch(events, directory, flags)?;

    // If the file is itself a link, the file behind it can change in another directory.
    if path.is_file()
        && let Ok(target) = path.read_link()
    {
        let _watched = add_watch(events, &parent(path).join(target));
    }
    Ok(())
}

/// The directory that contains a file.
fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        Some(_) | None => Path::new("."),
    }
}

/// Discards all pending events.
fn drain(events: &pipe::Receiver) -> io::Result<()> {
    let mut buffer = [0; EVENTS_BYTES];
    loop {
        match events.try_read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
