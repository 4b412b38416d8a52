//! Copies a backup from another machine, or uploads it to the bucket.

use std::{fs, path::Path};

use anyhow::{Result, anyhow};

use crate::{
    archive,
    bucket::{Destination, Recipients},
    directory,
    records::{Instance, Reports},
    service::{Client, module::Saver},
};

/// Where a schedule uploads its backups.
pub(in crate::service) enum UploadTarget {
    /// There is no bucket.
    Off,
    /// There is a bucket, but neither a key nor the wish for plain text. The service starts anyway, because
    /// it must keep saving the backups on the machines.
    LacksKey,
    Bucket(Box<Destination>),
}

impl UploadTarget {
    pub(in crate::service) fn problem(&self) -> Option<String> {
        let text = "the bucket gets no backups, because they would not be encrypted: set \
                    --backup-encrypt-to to a public key of age, or to none to upload plain text, \
                    and restart the service";
        matches!(self, Self::LacksKey).then(|| text.to_owned())
    }
}

pub(super) enum CopyOutcome {
    Done,
    /// The disk is too full for an older backup, which is no failure.
    NoRoom,
}

/// Tries each machine that has the backup. Only the last backup may displace older ones.
pub(super) async fn copy(saver: &Saver, name: &str, reports: &Reports) -> Result<CopyOutcome> {
    let holders = Vec::from_iter(reports.holders(name));
    let bytes = holders.iter().map(|holder| holder.files[name]).max();
    let is_last = name == reports.last_file();

    let work = saver.directory.work_folder()?;
    match saver.directory.make_room(bytes.unwrap_or(0), is_last) {
        Ok(()) => {}
        Err(error) if is_last => return Err(error.context("cannot copy the last backup")),
        Err(_) => return Ok(CopyOutcome::NoRoom),
    }

    let path = work.path().join(name);
    let mut failure = anyhow!("no machine has {name}");
    for holder in holders {
        let Err(error) = copy_from(saver, holder, name, &path).await else {
            return Ok(CopyOutcome::Done);
        };
        failure = error.context(format!("cannot copy {name} from {}", holder.url));
        let _may_be_absent = fs::remove_file(&path);
    }
    Err(failure)
}

/// Downloads the backup to `path`, verifies it, and moves it into the directory.
async fn copy_from(saver: &Saver, holder: &Instance, name: &str, path: &Path) -> Result<()> {
    let bytes = holder.files[name];
    let client = Client::new(&saver.app, &holder.url).await?;
    client.download((name, bytes), path, drop).await?;

    archive::unpack(path, None).await?;
    directory::publish(path, &saver.directory.path.join(name))
}

/// Uploads the backup unless the bucket has it, and applies the bucket's retention. Returns the newest file there.
pub(super) async fn upload(
    saver: &Saver,
    destination: &Destination,
    name: &str,
    bytes: u64,
) -> Result<String> {
    let work = saver.directory.work_folder()?;
    let needs_encrypted_copy = matches!(destination.recipients, Recipients::Keys(_));
    if needs_encrypted_copy {
        saver.directory.make_room(bytes, false)?;
    }

    let path = saver.directory.path.join(name);
    destination
        .store(&saver.app, &path, name, work.path())
        .await?;
    destination.newest_file(&saver.app).await
}
