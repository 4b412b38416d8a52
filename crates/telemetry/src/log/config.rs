//! Settings of the log.

use std::{io, path::PathBuf, str::FromStr};

use tracing::Level;
use tracing_subscriber::util::TryInitError;

/// Settings of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// Lowest level to write.
    pub level: Level,
    /// Format of a line.
    pub format: Format,
    /// Outputs; every line is written to all of them.
    pub outputs: Vec<Output>,
}

impl Default for LogConfig {
    /// etcd's defaults: JSON lines of level info and above, written to stderr.
    fn default() -> Self {
        Self {
            level: Level::INFO,
            format: Format::Json,
            outputs: vec![Output::Stderr],
        }
    }
}

/// Format of a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// A JSON object.
    #[default]
    Json,
    /// Columns separated by tabs.
    Console,
}

/// An output of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// Drops all lines.
    Discard,
    /// Appends to a file, which is created if it does not exist.
    File(PathBuf),
}

impl FromStr for Output {
    type Err = std::convert::Infallible;

    /// Parses an element of `--log-outputs`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(match text {
            "default" | "stderr" => Self::Stderr,
            "stdout" => Self::Stdout,
            "/dev/null" => Self::Discard,
            path => Self::File(file_url_path(path).unwrap_or(path).into()),
        })
    }
}

/// The path in `file:///PATH` or `file://localhost/PATH`.
fn file_url_path(text: &str) -> Option<&str> {
    let rest = text.strip_prefix("file://")?;
    Some(rest.strip_prefix("localhost").unwrap_or(rest)).filter(|path| path.starts_with('/'))
}

/// Why logging cannot start.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A log file cannot be opened.
    #[error("cannot open log file {0}: {1}")]
    File(PathBuf, io::Error),
    /// The process already has a tracing subscriber.
    #[error("logging is already set up")]
    AlreadySet(#[from] TryInitError),
}
