//! Snapshot files and data directories, offline: `catena restore`, and the commands of `etcdutl`
//! when the program is started under that name.

mod command;
mod data_dir;
mod filter;
mod hashkv;
mod input;
mod output;
mod recovery;
mod replaced;
mod restore;
mod status;

pub(crate) use command::Etcdutl;
pub(crate) use command::open_file;
pub use command::{etcdutl, main};
pub(crate) use data_dir::open_engine;
pub use data_dir::stored_engine;
pub use filter::Discard;
pub use recovery::{Recovery, keys, lock_member, verify};
pub use replaced::ReplacedData;
pub use restore::RestoreOptions;
