//! Replaces `watcher.rs` on systems without inotify.

use std::path::{Path, PathBuf};

use super::signals::Channels;

#[derive(Debug)]
pub(super) enum Watcher {}

impl Watcher {
    pub(super) fn start(_directory: &Path, _wal: PathBuf, _channels: Channels) -> Option<Self> {
        None
    }

    pub(super) fn watch(&self, _channel: usize) -> bool {
        match *self {}
    }
}
