//! `--state-dir`: one directory for all files that a process writes.

use std::path::Path;

use anyhow::{Result, ensure};
use catena_app::module::{Setting, Values};

use super::{
    SettingValues,
    flags::{SERVICES, STATE_DIR},
};

/// The data directory of an embedded member, within the directory.
const MEMBER_DATA: &str = "data";

/// Moves the relative paths of data into the directory, if it is set.
pub(super) fn apply(settings: &mut SettingValues) -> Result<()> {
    let Some(given) = settings.values.given(STATE_DIR.name).cloned() else {
        return Ok(());
    };
    ensure!(!given.text.is_empty(), given.invalid("it is empty"));

    // Without its last documents, a gateway that restarts during an outage would serve nothing.
    if let Some(file) = default_cache_file(&settings.values) {
        settings
            .values
            .set("cache-file", &file, given.source, &given.origin);
    }

    let dir = Path::new(&given.text);
    let all: Vec<Setting> = settings.values.iter().cloned().collect();
    for setting in all.iter().filter(|it| it.name != STATE_DIR.name) {
        if let Some(text) = moved(setting, dir) {
            (settings.values).set(&setting.name, &text, setting.source, &setting.origin);
        }
    }

    if settings.is_embedded() {
        for (flag, default) in [
            ("data-dir", Some(MEMBER_DATA)),
            ("wal-dir", None),
            ("audit-log-dir", None),
        ] {
            let own = settings.member_value(flag);
            let origin = own.map_or(&given.origin, |own| &own.origin).clone();
            let path = own.map(|own| catena_text::trim(&own.text));
            if let Some(path) = path.filter(|path| !path.is_empty()).or(default) {
                let path = dir.join(path);
                settings.set_member(flag, &path.to_string_lossy(), &origin)?;
            }
        }
    }
    Ok(())
}

/// The `--cache-file` of a gateway that has none. Gateways on several ports can share the directory, and
/// none of them reads the documents of another namespace.
fn default_cache_file(values: &Values) -> Option<String> {
    let runs_gateway = catena_text::list(values.text(SERVICES.name))
        .any(|name| name.eq_ignore_ascii_case("gateway"));
    let (_host, port) = values.text("gateway.listen").rsplit_once(':')?;
    let namespace = values.text("namespace");
    let is_needed = runs_gateway && values.given("cache-file").is_none();
    is_needed.then(|| format!("gateway-{namespace}-{port}.cache"))
}

/// The value with its paths in `dir`; `None` if the setting names no data.
fn moved(setting: &Setting, dir: &Path) -> Option<String> {
    let text = setting.text.as_str();
    match setting.key.value {
        _ if text.is_empty() => None,
        "URL" => Some(moved_url(text, dir)),
        "URLS" if text.contains("sqlite:") => {
            let urls: Vec<String> = text.split(',').map(|url| moved_url(url, dir)).collect();
            Some(urls.join(","))
        }
        "FILE" if ["stdout", "stderr", "-"].contains(&text) => None,
        kind if kind == "DIR" || ["cache-file", "gateway.access-log"].contains(&&*setting.name) => {
            Some(dir.join(text).to_string_lossy().into_owned())
        }
        _ => None,
    }
}

fn moved_url(url: &str, dir: &Path) -> String {
    let rest = url.trim().strip_prefix("sqlite:");
    match rest.map(|rest| rest.strip_prefix("//").unwrap_or(rest)) {
        Some(file) if !file.starts_with(['/', ':', '?']) && !file.is_empty() => {
            let dir = catena_util::sqlite_url(dir);
            format!("{}/{file}", dir.trim_end_matches('/'))
        }
        _ => url.to_owned(),
    }
}
