//! [`SettingsFile`]: a program's merged documents, in a file that follows their changes.

use std::{
    fs::Permissions,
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
        })
    }
}

async fn wait_until_usable(config: &Config, id: &str) -> Result<()> {
    let mut status = config.status();
    let mut logged = String::new();
    while let Some(problem) = config.problem() {
        if problem != logged {
            tracing::warn!(instance = id, problem, "the program waits for its settings");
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
                SettingsFormat::Yaml => serde_yaml_ng::to_string(&*tree)?,
            };
            replace(&self.path, &text)
                .with_context(|| format!("cannot write {}", self.path.display()))?;
            self.written = Some(tree);
        }
        self.reported.send_replace(status);
        Ok(())
    }
}

/// Replaces a file by renaming a new one, so that no reader sees a part.
fn replace(path: &Path, text: &str) -> Result<()> {
    let mut file = NamedTempFile::new_in(path.parent().context("it has no directory")?)?;
    file.write_all(text.as_bytes())?;
    file.persist(path)?;
    Ok(())
}
