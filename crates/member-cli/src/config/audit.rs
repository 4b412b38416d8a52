//! The flags of the audit log.

use catena_server::AuditConfig;

use super::values::FlagValues;

const MAX_BYTES: &str = "audit-log-max-bytes";
const ROUTINE: &str = "audit-log-routine";
pub(super) const PREFIXES: &str = "audit-log-routine-prefixes";

/// Converts the flags. The error is a message for the user.
pub(super) fn settings(values: &FlagValues) -> Result<Option<AuditConfig>, String> {
    let dir = catena_text::trim(values.text("audit-log-dir"));
    if dir.is_empty() {
        let mut others = [MAX_BYTES, ROUTINE, PREFIXES].into_iter();
        return match others.find(|flag| values.is_set(flag)) {
            Some(flag) => Err(format!(
                "--{flag} needs --audit-log-dir, which turns the audit log on"
            )),
            None => Ok(None),
        };
    }

    let mut config = AuditConfig::new(dir);
    config.bytes_max = values.uint(MAX_BYTES);
    config.records_routine = values.bool(ROUTINE);

    let prefixes = catena_text::list(values.text(PREFIXES));
    config.routine_prefixes = prefixes.map(str::to_owned).collect();
    if config.bytes_max < AuditConfig::BYTES_MIN {
        return Err(format!("--{MAX_BYTES} must be at least 1MiB"));
    }
    if config.records_routine && !config.routine_prefixes.is_empty() {
        return Err(format!(
            "--{PREFIXES} has no effect with --{ROUTINE}: remove one of them"
        ));
    }
    Ok(Some(config))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse;

    fn read(flags: &str) -> Result<Option<AuditConfig>, String> {
        let arguments = Vec::from_iter(flags.split_whitespace().map(str::to_owned));
        settings(&parse::command_line(&arguments).unwrap().values)
    }

    #[test]
    fn audit_flags_work_or_are_refused() {
        assert!(read("").unwrap().is_none());
        let flags = "--audit-log-dir a --audit-log-max-bytes 2MiB \
                     --audit-log-routine-prefixes x,y --audit-log-routine-prefixes z";
        let config = read(flags).unwrap().unwrap();
        assert_eq!(config.bytes_max, 2 << 20);
        assert_eq!(config.routine_prefixes, ["x", "y", "z"]);
        for (flags, cause) in [
            ("--audit-log-routine", "needs --audit-log-dir"),
            ("--audit-log-dir a --audit-log-max-bytes 100", "at least"),
        ] {
            assert!(read(flags).unwrap_err().contains(cause), "{flags}");
        }
    }
}
