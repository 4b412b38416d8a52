//! Snapshot files and data directories, offline: `catena restore`, and the commands of `etcdutl`
//! when the program is started under that name.

mod command;
mod data_dir;
mod hashkv;
mod output;
mod restore;
mod status;

pub(crate) use command::{etcdutl, main};
pub(crate) use restore::RestoreOptions;
