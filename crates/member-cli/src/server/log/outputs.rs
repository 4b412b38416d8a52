//! Starts the log of a member.

use std::path::Path;

use anyhow::{Context, Result};
use catena_telemetry::log::{self, LevelControl, LineWriter};

use super::{
    journal::{self, Journal},
    rotation::{RotatedFile, Rotation},
};
use crate::config::ServerSettings;

/// The outputs beside those of a [`log::LogConfig`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberOutputs {
    pub(crate) journal: bool,
    pub(crate) rotation: Option<Rotation>,
}

/// Opens all outputs, and installs the log for the whole process.
pub fn init_log(settings: &ServerSettings) -> Result<LevelControl> {
    let mut writers: Vec<Box<dyn LineWriter>> = Vec::new();
    if settings.log_outputs.journal {
        let socket = journal::SOCKET;
        let journal = Journal::connect(Path::new(socket)).with_context(|| {
            format!("cannot reach systemd's journal at {socket}, so use --log-outputs=stderr")
        })?;
        writers.push(Box::new(journal));
    }
    if let Some(rotation) = &settings.log_outputs.rotation {
        let file = RotatedFile::open(rotation.clone())
            .with_context(|| format!("cannot open log file {}", rotation.path.display()))?;
        writers.push(Box::new(file));
    }
    Ok(log::init_with_writers(&settings.log, writers)?)
}
