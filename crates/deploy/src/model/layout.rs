//! The names of files and folders. The documentation of the crate shows the whole directory.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::host::Host;

/// The contents of files, by their names.
pub(crate) type Files = BTreeMap<String, String>;

pub(crate) const DESCRIPTION_FILE: &str = "cluster.toml";

pub(crate) const ADMIN: &str = "admin";
pub(crate) const MACHINES: &str = "machines";
pub(crate) const CLIENTS: &str = "clients";
pub(crate) const PROGRAMS: &str = "programs";

/// The folder with further files that each machine gets, such as a public certificate.
pub(crate) const FILES: &str = "files";

/// The file with the certificate of the CA.
pub const CA: &str = "ca.pem";

/// The file with the environment variables of the administrator or of a program.
pub(crate) const ENV_FILE: &str = "env";

/// The private key for the backups in the bucket.
pub(crate) const BACKUP_KEY: &str = "backup.key";

/// The future certificates and the lock-outs. The file in `admin` is complete; a machine's file
/// lacks the machine's own certificates.
pub(crate) const RENEWALS_FILE: &str = "renewals";

pub(crate) const SETTINGS_FILE: &str = "catena.toml";

/// The file with the key that signs tokens.
pub(crate) const AUTH_FILE: &str = "auth.yaml";

pub(crate) const MEMBER_UNIT: &str = "catena-member";
pub(crate) const UNIT_FILE: &str = "catena-member.service";

/// Where the unit of a machine expects its folder.
pub const INSTALLED_AT: &str = "/etc/catena-member";

/// Where the unit keeps all data.
pub const STATE_DIR: &str = "/var/lib/catena-member";

pub(crate) fn machine_folder(root: &Path, host: &Host) -> PathBuf {
    root.join(MACHINES).join(host.member_name())
}
