//! The wall clock.

use std::time::{Duration, SystemTime};

/// This machine's time. It is zero if the clock is set before 1970.
pub fn since_1970() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// This machine's time in milliseconds since 1970.
pub fn now_ms() -> i64 {
    millis(since_1970())
}

/// A duration in milliseconds. The result is limited, so that it can be added to a time.
pub fn millis(duration: Duration) -> i64 {
    duration.as_millis().min(1 << 60) as i64
}
