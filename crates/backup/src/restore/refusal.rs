//! [`Refusal`]: why the settings of a machine do not fit a backup.

use std::path::PathBuf;

use catena_text::printable;

use crate::databases::Place;

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("the backup has none of the SQLite files of these services")]
    NothingToRestore,

    #[error(
        "{first} and {second} are separate databases in the backup, but the settings name {path} \
         for both: give {flag} a file of its own"
    )]
    SharedFile {
        first: String,
        second: String,
        path: PathBuf,
        flag: String,
    },

    #[error("cannot check that shard {shard} in {flag} fits the backup: {cause}")]
    UnreachableShard {
        shard: usize,
        flag: String,
        cause: anyhow::Error,
    },

    #[error(
        "bucket {bucket} of {owner} would be in two shards, because it has moved since the backup: \
         restore the shards that the backup lacks to the same time, and name empty databases for \
         those that were added later"
    )]
    DuplicatedBucket { bucket: u32, owner: String },

    #[error(
        "the backup has bucket {bucket} of {owner} in a shard that the settings lack: list an \
         SQLite file for each shard in the backup"
    )]
    LostBucket { bucket: u32, owner: String },

    #[error(
        "the store has refused the database of {service} in {flag}: name the one that the service \
         has used, or a new one"
    )]
    RefusedByStore { service: String, flag: String },

    #[error(
        "the database of {service} belongs to the namespace {other}: restore and run with \
         --namespace {other}",
        other = printable(namespace)
    )]
    OtherNamespace { service: String, namespace: String },

    #[error(
        "the database of {service} in {flag} is another shard: list each shard once, in the \
         original order"
    )]
    OtherShard { service: String, flag: String },

    #[error(
        "{service} would not start: at the time of the backup its data was {}, and {flag} names \
         another database. Set it to {remedy}. To leave that data behind instead, restore without \
         this service, start it, and run the command in its error",
        expected.in_words()
    )]
    OtherDatabase {
        service: String,
        flag: String,
        expected: Place,
        remedy: &'static str,
    },
}
