//! Backups in a bucket with the API of S3, encrypted with [age](https://age-encryption.org).
//!
//! An object is named `PREFIX/STORE/catena-TIME.tar.gz.age`. The retention of a store deletes only its own
//! objects. `STORE` follows from the cluster's id, which a restored copy does not share, and from a secret
//! in the store, which an empty cluster with the same settings does not share.

mod address;
mod backups;
#[cfg(feature = "s3")]
mod encryption;
#[cfg(not(feature = "s3"))]
mod no_s3;
mod recipients;
#[cfg(feature = "s3")]
mod s3;

pub(crate) use address::Address;
pub(crate) use backups::{Bucket, Destination, LATEST};
#[cfg(not(feature = "s3"))]
use no_s3::{self as encryption, self as s3};
pub(crate) use recipients::Recipients;

pub(crate) use self::encryption::decrypt;
pub use self::encryption::generate_identity;

const NOT_BUILT: &str =
    "this program was built without buckets and encryption: install it with --features s3";
