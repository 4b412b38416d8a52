//! [`Source`]: reads a backup from a file or from a bucket, and decrypts it.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use catena_app::module::Module;
use catena_terminal::print_to_stderr;
use catena_text::trim;

use crate::{
    archive::{self, Manifest},
    blocking,
    bucket::{self, Bucket},
    contents,
};

/// The variable for `--bucket`. It is not that of the service, so that a trial in the administrator's
/// shell uploads nothing.
pub const BUCKET_VARIABLE: &str = "CATENA_CTL_BUCKET";

/// The variable for `--identity`.
pub const IDENTITY_VARIABLE: &str = "CATENA_CTL_IDENTITY";

/// The start of the name of a backup in the bucket.
pub(crate) const IN_BUCKET: &str = "bucket:";

const AGE_HEADER: &[u8; 19] = b"age-encryption.org/";

/// The bucket of a command.
#[derive(clap::Args, Clone, Debug)]
pub struct BucketOption {
    /// S3 bucket with backups: s3://KEY:SECRET@BUCKET/PREFIX?region=NAME&endpoint=URL
    #[arg(long = "bucket", id = "bucket", env = BUCKET_VARIABLE, hide_env_values = true, value_name = "URL")]
    pub(crate) url: Option<String>,
}

impl BucketOption {
    pub(crate) fn open(&self) -> Result<Option<Bucket>> {
        given(self.url.as_deref()).map(Bucket::open).transpose()
    }
}

/// What a command needs for a backup that is not a plain file.
#[derive(clap::Args, Clone, Debug)]
pub struct Source {
    #[command(flatten)]
    pub(crate) bucket: BucketOption,

    /// File with the age private key, for an encrypted backup
    #[arg(long, env = IDENTITY_VARIABLE, hide_env_values = true, value_name = "FILE")]
    identity: Option<String>,
}

/// Variables without a value count as not set.
fn given(text: Option<&str>) -> Option<&str> {
    text.map(trim).filter(|text| !text.is_empty())
}

impl Source {
    /// Creates the files of a backup in `work`, and checks them. Also returns the path of the plain archive.
    pub(crate) async fn unpack(
        &self,
        backup: &Path,
        work: &Path,
        modules: &[&'static dyn Module],
    ) -> Result<(Manifest, PathBuf)> {
        let mut path = backup.to_owned();
        let shown = backup.to_string_lossy();
        ensure!(
            !shown.contains("://"),
            "give the URL of a bucket in --bucket, and name the backup as {IN_BUCKET}NAME"
        );

        if let Some(name) = shown.strip_prefix(IN_BUCKET) {
            let bucket = self
                .bucket
                .open()?
                .with_context(|| format!("{shown} needs --bucket or {BUCKET_VARIABLE}"))?;
            print_to_stderr(format_args!("downloading from {}", bucket.address));
            path = work.join("downloaded");
            bucket.download(name, &path).await?;
        }

        if is_encrypted(&path) {
            let identity = given(self.identity.as_deref()).map(PathBuf::from);
            let identity = identity.with_context(|| {
                format!("{shown} is encrypted: name the file with its private key in --identity")
            })?;
            let plain = work.join("decrypted");
            let decrypted =
                blocking(move || bucket::decrypt(&identity, &path, &plain).map(|()| plain));
            path = decrypted
                .await
                .with_context(|| format!("cannot decrypt {shown}"))?;
        }

        let manifest = unpack_and_check(&path, work, modules)
            .await
            .with_context(|| format!("cannot verify {shown}"))?;
        Ok((manifest, path))
    }
}

fn is_encrypted(path: &Path) -> bool {
    let mut start = [0; AGE_HEADER.len()];
    path.is_file()
        && File::open(path)
            .and_then(|file| file.read_exact_at(&mut start, 0))
            .is_ok()
        && start == *AGE_HEADER
}

/// Creates the files of a backup in `work`, and checks them.
pub(crate) async fn unpack_and_check(
    file: &Path,
    work: &Path,
    modules: &[&'static dyn Module],
) -> Result<Manifest> {
    print_to_stderr("verifying the backup");
    let mut manifest = archive::unpack(file, Some(work)).await?;
    archive::check_contents(&manifest.files, work).await?;
    contents::check_buckets(&mut manifest, work, modules).await?;
    Ok(manifest)
}
