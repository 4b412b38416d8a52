//! The tracing subscriber that writes log lines.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    sync::{Mutex, PoisonError},
};

use tracing::{
    Event, Level, Metadata, Subscriber, level_filters::LevelFilter, subscriber::Interest,
};
use tracing_subscriber::{
    Layer,
    layer::{Context, Filter, SubscriberExt},
    registry::Registry,
    reload,
    util::SubscriberInitExt,
};

use super::{
    config::{Format, LogConfig, LogError, Output},
    line::{self, Line},
    sampling::{LIBRARIES, MessageHash, PROGRAM},
};

/// Changes the log level of a running process.
#[derive(Clone, Debug)]
pub struct LevelControl {
    filter: reload::Handle<EventFilter, Registry>,
}

impl LevelControl {
    /// Writes events of this level and of more severe ones from now on.
    pub fn set(&self, level: Level) {
        // This fails only when the subscriber is gone, and nothing is written any more.
        let _gone = self.filter.reload(EventFilter { level });
    }
}

/// An output of the log that a program implements itself.
pub trait LineWriter: Send {
    /// Writes a line, which ends with a line break. Must not log, because the log is locked. Errors
    /// are dropped.
    fn write_line(&mut self, level: Level, line: &str) -> io::Result<()>;
}

/// Installs the subscriber for the whole process.
pub fn init(config: &LogConfig) -> Result<LevelControl, LogError> {
    init_with_writers(config, Vec::new())
}

/// Like [`init`], and also writes each line to `writers`.
pub fn init_with_writers(
    config: &LogConfig,
    writers: Vec<Box<dyn LineWriter>>,
) -> Result<LevelControl, LogError> {
    let filter = EventFilter {
        level: config.level,
    };
    let (filter, handle) = reload::Layer::new(filter);
    let mut layer = LineLayer::open(config)?;
    let sinks = layer
        .sinks
        .get_mut()
        .unwrap_or_else(PoisonError::into_inner);
    sinks.extend(writers.into_iter().map(Sink::Writer));
    let layer = layer.with_filter(filter);
    let subscriber = tracing_subscriber::registry().with(layer);
    subscriber.with(crate::trace::layer()).try_init()?;
    Ok(LevelControl { filter: handle })
}

/// Selects events by level. Events of libraries below level warn are never written.
#[derive(Clone, Copy, Debug)]
struct EventFilter {
    level: Level,
}

impl EventFilter {
    fn admits(self, metadata: &Metadata<'_>) -> bool {
        // openraft warns there when a request ends after its caller has stopped waiting.
        if metadata.target().ends_with("::oneshot_responder") {
            return false;
        }
        let lowest = match line::is_library(metadata) {
            true => self.level.min(Level::WARN),
            false => self.level,
        };
        *metadata.level() <= lowest
    }
}

impl<S> Filter<S> for EventFilter {
    fn enabled(&self, metadata: &Metadata<'_>, _context: &Context<'_, S>) -> bool {
        self.admits(metadata)
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        match self.admits(metadata) {
            true => Interest::always(),
            false => Interest::never(),
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::from_level(self.level))
    }
}

/// The subscriber's layer that writes the lines.
struct LineLayer {
    format: Format,
    sinks: Mutex<Vec<Sink>>,
}

enum Sink {
    Stderr,
    Stdout,
    File(File),
    Writer(Box<dyn LineWriter>),
}

impl LineLayer {
    fn open(config: &LogConfig) -> Result<Self, LogError> {
        let mut sinks = Vec::new();
        for output in &config.outputs {
            match output {
                Output::Stderr => sinks.push(Sink::Stderr),
                Output::Stdout => sinks.push(Sink::Stdout),
                Output::Discard => {}
                Output::File(path) => {
                    let file = OpenOptions::new().create(true).append(true).open(path);
                    sinks.push(Sink::File(
                        file.map_err(|error| LogError::File(path.clone(), error))?,
                    ));
                }
            }
        }

        Ok(Self {
            format: config.format,
            sinks: Mutex::new(sinks),
        })
    }
}

impl<S: Subscriber> Layer<S> for LineLayer {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let now = catena_util::since_1970();
        let metadata = event.metadata();
        let mut hash = MessageHash::default();
        let sampler = if line::is_library(metadata) {
            hash.add(&line::caller(metadata));
            &LIBRARIES
        } else {
            line::write_message(event, &mut hash);
            &PROGRAM
        };

        // Repeated events are dropped here, before their fields are formatted.
        if !sampler.admits(now.as_secs(), &hash) {
            return;
        }

        let mut message = String::new();
        line::write_message(event, &mut message);
        let line = Line::new(event, now, &message);
        line.record();

        let text = match self.format {
            Format::Json => line.to_json(),
            Format::Console => line.to_console(),
        };

        let mut sinks = self.sinks.lock().unwrap_or_else(PoisonError::into_inner);
        for sink in sinks.iter_mut() {
            let written = match sink {
                Sink::Stderr => io::stderr().write_all(text.as_bytes()),
                Sink::Stdout => io::stdout().write_all(text.as_bytes()),
                Sink::File(file) => file.write_all(text.as_bytes()),
                Sink::Writer(writer) => writer.write_line(line.level(), &text),
            };
            // There is nowhere to report a failed write of a log line.
            drop(written);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Runs `body` with a subscriber. No other test may do so at the same time: when a level changes,
    /// tracing sets the maximum level of the process, and can miss a subscriber that another thread
    /// has just added.
    fn with_subscriber(subscriber: impl Subscriber + Send + Sync + 'static, body: impl FnOnce()) {
        static ONLY: Mutex<()> = Mutex::new(());
        let _only = ONLY.lock().unwrap_or_else(PoisonError::into_inner);
        tracing::subscriber::with_default(subscriber, body);
    }

    /// The log file that the events of `body` produce.
    fn written(format: Format, body: impl FnOnce()) -> String {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let layer = LineLayer::open(&LogConfig {
            format,
            outputs: vec![Output::File(path.clone()), Output::Discard],
            ..LogConfig::default()
        });
        with_subscriber(tracing_subscriber::registry().with(layer.unwrap()), body);
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn the_level_changes_while_lines_are_written() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let layer = LineLayer::open(&LogConfig {
            outputs: vec![Output::File(path.clone())],
            ..LogConfig::default()
        });

        let (filter, handle) = reload::Layer::new(EventFilter { level: Level::WARN });
        let control = LevelControl { filter: handle };
        let subscriber = tracing_subscriber::registry().with(layer.unwrap().with_filter(filter));
        with_subscriber(subscriber, || {
            let both = |when: &str| {
                tracing::info!(target: "catena_server", "catena {when}");
                tracing::info!(target: "hyper", "library {when}");
            };
            both("before");
            control.set(Level::DEBUG);
            both("while");
            control.set(Level::ERROR);
            both("after");
        });

        let text = fs::read_to_string(path).unwrap();
        assert_eq!(text.lines().count(), 1, "{text}");
        assert!(text.contains("catena while"), "{text}");
    }

    #[test]
    fn json_lines_match_the_format_of_etcd() {
        let text = written(Format::Json, || {
            tracing::info!(
                target: "catena_server",
                local_member_id = "8e9e05c52164694d",
                took = ?std::time::Duration::from_millis(1500),
                client_urls = ?["http://a:1", "http://b:1"],
                count = 3,
                ok = true,
                urls = ?["http://a:1", "http://b:2"],
                address = %"[::1]:2379",
                "published \"local\" member"
            );
        });

        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert!(
            text.starts_with("{\"level\":\"info\",\"ts\":\"20"),
            "{text}"
        );
        assert!(text.ends_with("}\n"));

        assert_eq!(value["msg"], "published \"local\" member");
        assert_eq!(value["local-member-id"], "8e9e05c52164694d");
        assert_eq!(value["took"], "1.5s");
        assert_eq!(value["client-urls"][1], "http://b:1");
        assert_eq!(value["count"], 3);
        assert_eq!(value["ok"], true);
        assert_eq!(
            value["urls"],
            serde_json::json!(["http://a:1", "http://b:2"])
        );
        assert_eq!(value["address"], "[::1]:2379");

        let caller = value["caller"].as_str().unwrap();
        assert!(caller.starts_with("telemetry/subscriber.rs:"), "{caller}");
        assert_eq!(
            value["ts"].as_str().unwrap().len(),
            "2026-01-02T15:04:05.000000Z".len()
        );
    }

    #[test]
    fn console_lines_are_columns() {
        let text = written(Format::Console, || {
            tracing::warn!(target: "catena_server", reason = "x", "slow");
            tracing::warn!(target: "catena_server", "plain");
        });
        let lines: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split('\t').collect())
            .collect();
        assert_eq!(lines[0][1], "warn");
        assert_eq!(lines[0][3..], ["slow", "{\"reason\":\"x\"}"]);
        assert_eq!(lines[1][3..], ["plain"]);
    }

    #[test]
    fn errors_of_libraries_are_warnings() {
        let text = written(Format::Json, || {
            tracing::error!(target: "openraft::engine", "peer is away");
            tracing::error!(target: "catena_wal", "fsync failed");
        });
        let levels: Vec<_> = text.lines().map(|line| &line[..17]).collect();
        assert_eq!(levels, [r#"{"level":"warn",""#, r#"{"level":"error","#]);
    }

    #[test]
    fn repeated_library_events_are_written_once() {
        let text = written(Format::Json, || {
            for attempt in 0..50 {
                tracing::warn!(target: "openraft::engine", "peer is away, attempt {attempt}");
            }
        });
        // The time window can end during the test, so there may be two lines.
        assert!((1..=2).contains(&text.lines().count()), "{text}");
    }
}
