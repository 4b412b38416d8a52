//! Lets the periodic tasks of a process run together.
//!
//! Waking a thread costs more than most of these tasks, and calls that reach the store together share
//! one confirmation by its quorum. Each process counts from its own start, so processes do not act in step.

use std::{sync::OnceLock, time::Duration};

use tokio::time::{Instant, Sleep, sleep};

static ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Turns the alignment of [`pause`] on for this process.
pub fn align() {
    ORIGIN.get_or_init(Instant::now);
}

/// Sleeps until the next run of a periodic task, and at most for `period`.
pub fn pause(period: Duration) -> Sleep {
    sleep(
        ORIGIN
            .get()
            .map_or(period, |origin| until_next(origin.elapsed(), period)),
    )
}

/// A period of over a second is cut to whole seconds, so that tasks with different periods meet.
fn until_next(elapsed: Duration, period: Duration) -> Duration {
    let period = match period.as_secs() {
        0 => period,
        secs => Duration::from_secs(secs),
    };
    let passed = elapsed.as_nanos().checked_rem(period.as_nanos());
    period - Duration::from_nanos_u128(passed.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_at_a_multiple_of_its_period() {
        for (elapsed, period, pause) in [
            (7100, 3333, 1900),
            (6000, 3000, 3000),
            (1010, 250, 240),
            (5, 0, 0),
        ] {
            let [elapsed, period, pause] = [elapsed, period, pause].map(Duration::from_millis);
            assert_eq!(until_next(elapsed, period), pause);
        }
    }
}
