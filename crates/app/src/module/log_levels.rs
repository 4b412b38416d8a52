//! The log level of the process.

use std::collections::BTreeMap;

use catena_telemetry::log::LevelControl;
use parking_lot::Mutex;
use tracing::Level;

/// Sets the log level of the process. All services of a process share it, so the most verbose of
/// the requested levels applies.
pub(super) struct LogLevels {
    control: LevelControl,
    requested: Mutex<BTreeMap<&'static str, Level>>,
}

impl LogLevels {
    pub(super) fn new(control: LevelControl) -> Self {
        Self {
            control,
            requested: Mutex::default(),
        }
    }

    pub(super) fn request(&self, service: &'static str, level: Level) {
        let mut requested = self.requested.lock();
        requested.insert(service, level);
        if let Some(level) = requested.values().max() {
            self.control.set(*level);
        }
    }
}
