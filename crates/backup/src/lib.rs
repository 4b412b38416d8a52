//! Internal: backups of the store and of the SQLite databases, and their restore.
//!
//! A backup is one `.tar.gz` file with a manifest, a snapshot of the store, and a copy of each SQLite
//! database. The machine that has the databases saves it, and the other machines copy it.
//! `service/schedule/plan.rs` decides when that happens, and `retention.rs` when a backup is deleted.
//!
//! | module | contents |
//! |---|---|
//! | `archive` | the format of the file |
//! | `databases` | which SQLite files exist, and which of them this machine has |
//! | `contents` | the identity and the buckets in a database |
//! | `sqlite` | copies several databases as they are at one moment |
//! | `save` | creates a backup |
//! | `names`, `directory` | the backups of a machine, and its free space |
//! | `retention` | when a backup is deleted |
//! | `service` | the built-in service: its schedule, its routes and their client, and the watch for deleted keys |
//! | `records`, `health` | the keys of the service in the store, and the checks that follow from them |
//! | `bucket` | encrypted copies in a bucket with the API of S3 |
//! | `source` | reads a backup from a file or from the bucket |
//! | `command`, `restore`, `recover` | `catena backup` |

mod archive;
pub mod bucket;
mod command;
mod contents;
mod databases;
mod directory;
mod health;
mod names;
mod records;
mod recover;
mod restore;
mod retention;
mod save;
mod service;
mod source;
mod sqlite;

use catena_util::task::spawn_blocking;

pub use command::{Connection, UploadOptions, fetch, list, save_to, upload, verify};
pub use records::Records;
pub use recover::{RecoverOptions, recover};
pub use restore::{Machine, RestoreOptions, restore, restore_pod};
pub use save::Snapshots;
pub use service::BackupModule;
pub use source::{BUCKET_VARIABLE, BucketOption, IDENTITY_VARIABLE, Source};

/// Runs work that blocks on another thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    spawn_blocking(work).await?
}
