//! The settings of a systemd unit that make a file seem missing, forbidden or read-only.

use std::{
    env,
    fmt::Display,
    fs,
    io::{self, IsTerminal},
    path::Path,
};

use rustix::{
    fs::{Access, access},
    io::Errno,
};
use tracing::warn;

use crate::config::ServerSettings;

const READ_ONLY: &str = "(os error 30)";
const SQLITE_CANNOT_OPEN: &str = "unable to open database file";
const MISSING: &str = "(os error 2)";
const FORBIDDEN: &str = "(os error 13)";

/// The text of an error with its causes. Under systemd, it ends with the setting that may have caused it.
///
/// It reads the text, because file errors come from many crates, and `io::Error` has no path.
pub fn explain(error: impl Display) -> String {
    let message = format!("{error:#}");
    match hint(&message).filter(|_| is_unit()) {
        Some(hint) => format!("{message}; in the systemd unit, {hint} (`systemctl edit`)"),
        None => message,
    }
}

/// Warns of a path that the unit hides, empties or protects, because it may be used only much later.
pub fn warn_about_path(setting: &str, path: &Path, is_written: bool) {
    if !is_unit() || !path.is_absolute() {
        return;
    }

    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let real = crate::container::real_path(path);
    if mounts.contains("/systemd-private-")
        && (real.starts_with("/tmp") || real.starts_with("/var/tmp"))
    {
        return warn!(
            setting,
            path = %path.display(),
            next = "use another path, or set PrivateTmp=false (`systemctl edit`)",
            "with PrivateTmp= in the systemd unit, this path is empty at each start, and its files are deleted at each stop"
        );
    }

    // A missing folder is created in the closest one that exists.
    let mode = if is_written {
        Access::WRITE_OK
    } else {
        Access::READ_OK
    };
    let mut outcomes = path.ancestors().map(|path| access(path, mode));
    if let Some(Err(error)) = outcomes.find(|outcome| *outcome != Err(Errno::NOENT)) {
        let error = explain(format_args!(
            "{}: {}",
            path.display(),
            io::Error::from(error)
        ));
        warn!(setting, error, "cannot use the path in a setting");
    }
}

/// [`warn_about_path`] for the directories of a member.
pub(crate) fn warn_about_member(settings: &ServerSettings) {
    warn_about_path("data-dir", &settings.server.data_dir, true);
    if let Some(dir) = &settings.options.recovery.wal_dir {
        warn_about_path("wal-dir", dir, true);
    }
}

fn is_unit() -> bool {
    // The shells of a desktop inherit the variable.
    env::var_os("INVOCATION_ID").is_some() && !io::stderr().is_terminal()
}

/// Whether an error is one of permissions, and so none of the disk.
pub(crate) fn is_refusal(message: &str) -> bool {
    message.contains(FORBIDDEN) || message.contains(READ_ONLY)
}

fn hint(message: &str) -> Option<&'static str> {
    let has_error = |errors: &[&str]| errors.iter().any(|error| message.contains(error));
    let names = |folders: &[&str]| {
        let mut words = message.split([' ', '"', '\'', '`', '=', ':']);
        words.any(|word| folders.iter().any(|folder| word.starts_with(folder)))
    };

    if has_error(&[MISSING, FORBIDDEN, READ_ONLY, SQLITE_CANNOT_OPEN])
        && names(&["/home/", "/root/", "/run/user/"])
    {
        Some("ProtectHome= hides this path: use another, or set ProtectHome=false")
    } else if has_error(&[MISSING]) && names(&["/tmp/", "/var/tmp/"]) {
        Some("PrivateTmp= hides this path: use another, or set PrivateTmp=false")
    } else if has_error(&[READ_ONLY, SQLITE_CANNOT_OPEN]) {
        Some(
            "ProtectSystem= may make this path read-only: create its folder, and add that to ReadWritePaths=",
        )
    } else if has_error(&[FORBIDDEN]) {
        Some("User= names the user who needs this permission")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_and_the_error_select_the_setting() {
        for (path, code, expected) in [
            ("/home/ada/tls.key", 13, Some("ProtectHome")),
            ("sqlite:/root/users.db", 30, Some("ProtectHome")),
            ("\"/tmp/ca.pem\"", 2, Some("PrivateTmp")),
            ("/srv/home/backups", 30, Some("ProtectSystem")),
            ("/etc/tls.key", 13, Some("User")),
            ("/etc/tls.key", 2, None),
            ("/tmp/data", 28, None),
        ] {
            let message = format!("cannot open {path}: {}", io::Error::from_raw_os_error(code));
            assert_eq!(
                hint(&message).and_then(|hint| hint.split('=').next()),
                expected,
                "{message}"
            );
        }
    }
}
