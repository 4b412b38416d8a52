//! Resident memory of a process, from Linux's /proc.

use std::fs;

use anyhow::{Context, Result};

/// Current resident memory.
pub(crate) fn resident_kib(pid: u32) -> Result<u64> {
    field(pid, "VmRSS:")
}

/// Peak resident memory since the process started or since [`reset_peak`].
pub(crate) fn peak_kib(pid: u32) -> Result<u64> {
    field(pid, "VmHWM:")
}

/// Resets the peak. Where that is not permitted, the peak since the start of the process counts,
/// which only makes the check stricter.
pub(crate) fn reset_peak(pid: u32) {
    let _not_allowed = fs::write(format!("/proc/{pid}/clear_refs"), "5");
}

fn field(pid: u32, name: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next());
    Ok(number.with_context(|| name.to_owned())?.parse()?)
}
