//! `--log-outputs` and the flags of log rotation.

use std::path::PathBuf;

use catena_telemetry::log::Output;
use serde_json::{Map, Value};

use super::{notice::Notice, validate, values::FlagValues};
use crate::server::{MemberOutputs, Rotation};

/// The size of a rotated file, if `maxsize` is 0 or absent.
const MEGABYTES_DEFAULT: u64 = 100;

/// The outputs that every program has, and those that only a member has.
pub(super) fn outputs(
    values: &FlagValues,
    notices: &mut Vec<Notice>,
) -> Result<(Vec<Output>, MemberOutputs), String> {
    let rotates = values.bool("enable-log-rotation");
    let (mut outputs, mut member) = (Vec::new(), MemberOutputs::default());
    for text in validate::log_outputs(values) {
        let Ok(output) = text.parse::<Output>();
        match output {
            _ if text == "systemd/journal" => member.journal = true,
            Output::File(path) if rotates => {
                let json = values.text("log-rotation-config-json");
                member.rotation = Some(rotation(path, json, notices)?);
            }
            _ if outputs.contains(&output) => {}
            _ => outputs.push(output),
        }
    }

    if member.rotation.is_none() && (rotates || values.is_set("log-rotation-config-json")) {
        notices.push(Notice::NoEffect {
            flag: "--log-rotation-config-json".to_owned(),
            why: "rotation needs --enable-log-rotation and a file in --log-outputs",
        });
    }
    Ok((outputs, member))
}

/// As in etcd, the keys can have any letter case.
fn rotation(path: PathBuf, json: &str, notices: &mut Vec<Notice>) -> Result<Rotation, String> {
    let options: Map<String, Value> = serde_json::from_str(json)
        .map_err(|error| format!("improperly formatted log rotation config: {error}"))?;
    let mut rotation = Rotation {
        path,
        bytes_max: MEGABYTES_DEFAULT << 20,
        ..Rotation::default()
    };

    for (key, value) in options.iter().filter(|(_, value)| !value.is_null()) {
        let invalid =
            |what| format!("invalid log rotation config: {key} is {value}, but must be {what}");
        let number = || {
            value
                .as_u64()
                .ok_or_else(|| invalid("a whole number, at least 0"))
        };

        let boolean = || value.as_bool().ok_or_else(|| invalid("true or false"));
        match key.to_ascii_lowercase().as_str() {
            "maxsize" if number()? == 0 => {}
            "maxsize" => rotation.bytes_max = number()?.saturating_mul(1 << 20),
            "maxage" => rotation.days_max = number()?,
            "maxbackups" => rotation.backups_max = number()?,
            "localtime" => rotation.uses_local_time = boolean()?,
            "compress" => rotation.compresses = boolean()?,
            _ => notices.push(Notice::NoEffect {
                flag: format!("{key} in --log-rotation-config-json"),
                why: "the keys are maxsize, maxage, maxbackups, localtime and compress",
            }),
        }
    }
    Ok(rotation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ServerSettings, parse, settings::settings};

    fn read(flags: &str) -> Result<ServerSettings, String> {
        let arguments: Vec<String> = flags.split(' ').map(str::to_owned).collect();
        settings(parse::command_line(&arguments).unwrap().values)
    }

    fn rotated(json: &str) -> Result<ServerSettings, String> {
        let flags = "--enable-log-rotation --log-outputs=stderr,a.log --log-rotation-config-json";
        read(&format!("{flags}={json}"))
    }

    #[test]
    fn rotation_takes_the_file_and_the_options() {
        let json = r#"{"MaxSize":2,"maxage":3,"maxbackups":4,"localtime":true,"compress":true}"#;
        let settings = rotated(json).unwrap();
        assert_eq!(settings.log.outputs, [Output::Stderr]);
        let expected = Rotation {
            path: "a.log".into(),
            bytes_max: 2 << 20,
            days_max: 3,
            backups_max: 4,
            uses_local_time: true,
            compresses: true,
        };
        assert_eq!(settings.log_outputs.rotation, Some(expected));
        let default = rotated(r#"{"maxsize":0}"#).unwrap().log_outputs.rotation;
        assert_eq!(default.unwrap().bytes_max, 100 << 20);
    }

    #[test]
    fn invalid_options_are_refused_and_unknown_ones_reported() {
        for json in [
            r#"{"maxsize":-1}"#,
            r#"{"maxage":"1"}"#,
            r#"{"compress":1}"#,
        ] {
            let error = rotated(json).unwrap_err();
            assert!(error.starts_with("invalid log rotation config"), "{error}");
        }
        let notices = rotated(r#"{"size":1}"#).unwrap().notices;
        assert!(format!("{notices:?}").contains("size in --log-rotation-config-json"));
    }

    #[test]
    fn file_url_is_a_path() {
        let settings = read("--log-outputs=file:///a,file://localhost/b").unwrap();
        let expected = ["/a", "/b"].map(|path| Output::File(path.into()));
        assert_eq!(settings.log.outputs, expected);
    }

    #[test]
    fn journal_is_not_a_file() {
        let settings = read("--log-outputs=systemd/journal").unwrap();
        assert!(settings.log_outputs.journal && settings.log.outputs.is_empty());
        let both = read("--log-outputs=systemd/journal,a.log --enable-log-rotation").unwrap();
        assert!(both.log_outputs.journal && both.log_outputs.rotation.is_some());
    }
}
