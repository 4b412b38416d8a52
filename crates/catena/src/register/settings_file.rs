//! [`SettingsFile`]: a program's merged documents, in a file that follows their changes.

use std::{
    fs::{File, Permissions},
    io::Write,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result};
use catena_app::{App, module::program::SettingsFormat};
use catena_config::{Config, Status, WatchedValue};
use catena_util::task::spawn;
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};
use tokio::{sync::watch, time::sleep};
use tokio_util::task::AbortOnDropHandle;

/// The pause after the file could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The file has unsealed secrets. So it is in a private directory, which is removed with this value.
pub(super) struct SettingsFile {
    pub(super) path: PathBuf,
    _following: AbortOnDropHandle<()>,
    pub(super) directory: TempDir,
    /// systemd deletes old files in `/tmp`, but not below a locked directory.
    _lock: File,
}

struct Writer {
    path: PathBuf,
    format: SettingsFormat,
    tree: WatchedValue<Value>,
    written: Option<Arc<Value>>,
    status: watch::Receiver<Status>,
    /// The status for `config listeners`. It says "applied" only once the file has the version.
    reported: watch::Sender<Status>,
}

impl SettingsFile {
    /// Returns when the file exists. It waits for usable documents without a time limit, because a program
    /// would take missing settings for its defaults.
    pub(super) async fn start(app: &App, id: &str, format: SettingsFormat) -> Result<Self> {
        let reported = watch::Sender::new(Status::default());
        let mut options = app.config_options(id);
        if let Some(store) = &mut options.store {
            store.reported_status = Some(reported.subscribe());
        }
        let config = Config::open(options).await?;
        app.close_on_stop(&config);
        let tree = config.watch("")?;
        config.confirm();
        wait_until_usable(&config, id).await?;

        let directory = tempfile::Builder::new()
            .prefix("catena-settings-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .context("cannot create a directory for the settings: set TMPDIR to a writable one")?;
        let lock = File::open(directory.path())?;
        // Some file systems cannot lock a directory.
        let _unprotected_otherwise = lock.try_lock_shared();
        let path = directory.path().join(match format {
            SettingsFormat::Json => "settings.json",
            SettingsFormat::Yaml => "settings.yaml",
        });

        let mut writer = Writer {
            path: path.clone(),
            format,
            tree,
            written: None,
            status: config.status(),
            reported,
        };
        writer.update()?;
        Ok(Self {
            path,
            _following: AbortOnDropHandle::new(spawn(writer.follow())),
            directory,
            _lock: lock,
        })
    }
}

async fn wait_until_usable(config: &Config, id: &str) -> Result<()> {
    let mut status = config.status();
    let mut logged = String::new();
    while let Some(problem) = config.problem() {
        if problem != logged {
            tracing::warn!(
                instance = id,
                problem,
                "the program waits for its settings; sealed values need --config-keys"
            );
            logged = problem;
        }
        status.changed().await?;
    }
    Ok(())
}

impl Writer {
    async fn follow(mut self) {
        loop {
            let is_open = tokio::select! {
                changed = self.tree.changed() => changed.is_ok(),
                changed = self.status.changed() => changed.is_ok(),
            };
            if !is_open {
                return;
            }

            while let Err(error) = self.update() {
                tracing::error!("{error:#}; the program keeps its earlier settings");
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn update(&mut self) -> Result<()> {
        // A status is published after its values, so the file has at least the versions of this one.
        let status = self.status.borrow_and_update().clone();
        let tree = self.tree.load();
        if self.written.as_ref() != Some(&tree) {
            let text = match self.format {
                SettingsFormat::Json => serde_json::to_string_pretty(&*tree)?,
                SettingsFormat::Yaml => yaml(&tree, 0),
            };
            replace(&self.path, &text)
                .with_context(|| format!("cannot write {}", self.path.display()))?;
            self.written = Some(tree);
        }
        self.reported.send_replace(status);
        Ok(())
    }
}

/// YAML that all readers agree on. Those of YAML 1.1 take a bare `NO` or `12:30` for no text, and `1e-6` for
/// no number, so each text has quotes, and no number has an exponent.
fn yaml(value: &Value, indent: usize) -> String {
    let mut text = String::new();
    let mut add = |head: &str, inner: &Value| {
        let is_block = inner.as_object().is_some_and(|map| !map.is_empty())
            || inner.as_array().is_some_and(|list| !list.is_empty());
        let separator = if is_block { '\n' } else { ' ' };
        text += &format!("{:indent$}{head}{separator}{}", "", yaml(inner, indent + 2));
    };

    match value {
        Value::Object(map) if !map.is_empty() => {
            for (key, inner) in map {
                add(&format!("{}:", Value::from(key.as_str())), inner);
            }
        }
        Value::Array(list) if !list.is_empty() => list.iter().for_each(|inner| add("-", inner)),
        Value::Number(number) if number.is_f64() => {
            let number = number.as_f64().unwrap_or_default();
            let fraction = if number.fract() == 0.0 { ".0" } else { "" };
            return format!("{number}{fraction}\n");
        }
        _ => return format!("{value}\n"),
    }
    text
}

/// Replaces a file by renaming a new one, so that no reader sees a part.
fn replace(path: &Path, text: &str) -> Result<()> {
    let mut file = NamedTempFile::new_in(path.parent().context("it has no directory")?)?;
    file.write_all(text.as_bytes())?;
    file.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_has_no_value_that_depends_on_the_reader() {
        let tree = json!({"a": [{"on": "NO"}, []], "b": {"rate": 1e-6, "whole": 2.0}, "c": "x\ny"});
        let text = yaml(&tree, 0);
        assert_eq!(
            text,
            "\"a\":\n  -\n    \"on\": \"NO\"\n  - []\n\"b\":\n  \"rate\": 0.000001\n  \"whole\": 2.0\n\"c\": \"x\\ny\"\n"
        );
        assert_eq!(serde_yaml_ng::from_str::<Value>(&text).unwrap(), tree);
    }
}
