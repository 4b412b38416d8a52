//! [`Age`]: how old the last backup is, whatever the wall clocks say.

use std::time::Duration;

use catena_util::millis;

/// The time of a decision.
#[derive(Clone, Copy)]
pub(super) struct Now {
    /// Milliseconds since 1970.
    pub(super) wall_ms: i64,
    /// The monotonic time since the start of the instance.
    pub(super) uptime: Duration,
}

/// Measures the age of a backup on the monotonic clock.
///
/// A backup that has appeared since the last call cannot be older than that call. So only the first call
/// believes the wall clocks, and a wrong one causes at most one extra backup for each start.
#[derive(Default)]
pub(super) struct Age {
    name: String,
    /// The uptime at which that backup was saved; negative if that was before the start.
    saved_ms: i64,
    measured_ms: Option<i64>,
}

impl Age {
    /// `dated_ms` is the time of the backup, on the clock of the machine that has saved it.
    pub(super) fn measure(&mut self, name: &str, dated_ms: i64, now: Now) -> Duration {
        let uptime_ms = millis(now.uptime);
        if self.measured_ms.is_none() || self.name != name {
            let by_wall_ms = now.wall_ms.saturating_sub(dated_ms).saturating_abs();
            let limit_ms = self
                .measured_ms
                .map_or(i64::MAX, |last_ms| uptime_ms - last_ms);
            self.saved_ms = uptime_ms - by_wall_ms.min(limit_ms);
            name.clone_into(&mut self.name);
        }

        self.measured_ms = Some(uptime_ms);
        Duration::from_millis(uptime_ms.abs_diff(self.saved_ms))
    }
}
