//! Backups in a bucket with the API of S3, encrypted with [age](https://age-encryption.org).
//!
//! An object is named `PREFIX/STORE/catena-TIME.tar.gz.age`. `STORE` follows from a secret in the store,
//! and so survives a restore. The retention of a store deletes only its own objects: an empty cluster
//! with the same settings cannot push out the backups that somebody is about to restore.

mod address;
mod backups;
#[cfg(feature = "s3")]
mod encryption;
#[cfg(not(feature = "s3"))]
mod no_s3;
#[cfg(feature = "s3")]
mod s3;

pub(crate) use address::Address;
pub(crate) use backups::{Bucket, Destination, LATEST};
#[cfg(not(feature = "s3"))]
use no_s3::{self as encryption, self as s3};

pub use self::encryption::generate_identity;
pub(crate) use self::encryption::{check_recipients, decrypt};

const NOT_BUILT: &str =
    "this program was built without buckets and encryption: install it with --features s3";
