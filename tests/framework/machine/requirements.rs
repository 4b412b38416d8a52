//! Checks whether faults can be injected on this machine.

use std::path::Path;

use crate::programs::MissingProgram;

/// Programs that faults need, with their packages in Debian.
const PROGRAMS: [(&str, &str); 10] = [
    ("mkfs.xfs", "xfsprogs"),
    ("xfs_io", "xfsprogs"),
    ("iptables", "iptables"),
    ("faketime", "faketime"),
    ("strace", "strace"),
    ("ip", "iproute2"),
    ("tc", "iproute2"),
    ("mount", "mount"),
    ("nsenter", "util-linux"),
    ("fallocate", "util-linux"),
];
/// Directories of system programs, which may not be in the caller's `PATH`.
const FOLDERS: [&str; 4] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// Returns what is missing to inject faults: root privileges, or a program.
pub fn missing() -> Option<MissingProgram> {
    if !rustix::process::geteuid().is_root() {
        return Some(MissingProgram::new(
            "mounts and network namespaces",
            "requires root",
        ));
    }
    let there = |name: &str| FOLDERS.iter().any(|dir| Path::new(dir).join(name).exists());
    let (name, package) = PROGRAMS.iter().find(|(name, _)| !there(name))?;
    Some(MissingProgram::new(
        name,
        format!("requires apt-get install {package}"),
    ))
}
