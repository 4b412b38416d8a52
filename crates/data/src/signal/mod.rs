//! Wakes the tasks that wait for a commit.
//!
//! Within a process, a signal is a channel. With SQLite on Linux, it also reaches other processes: it
//! opens and closes a file in the directory `DATABASE-signals`, which inotify reports to the processes
//! that wait for it. Otherwise, other processes notice a commit by polling.
//!
//! A process can die between its commit and its signal, and other programs send none. So inotify also
//! reports writes to the WAL, and all listeners wake a second later.

mod signals;
#[cfg_attr(not(target_os = "linux"), path = "no_watcher.rs")]
mod watcher;

pub use signals::Listener;
pub(crate) use signals::Signals;
