//! [`LoadShedder`]: decides which requests are refused.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use catena_client::cadence;
use parking_lot::Mutex;

use super::{cpu::CpuMeter, window::Window};

/// The usage at which the CPU counts as overloaded, in thousandths.
const CPU_MAX: u32 = 800;

/// Interval between two measurements of the CPU.
const CPU_INTERVAL: Duration = Duration::from_millis(500);

/// The weight of the previous measurements in the moving average. It is high, so that short peaks
/// have no effect.
const CPU_DECAY: f64 = 0.95;

/// How long the number of requests in progress stays limited after a refusal, even if the refusals
/// have already reduced the CPU usage.
const COOL_OFF: Duration = Duration::from_secs(1);

/// Refuses requests while the CPU is overloaded.
pub(crate) struct LoadShedder {
    is_on: AtomicBool,
    /// The usage in thousandths.
    cpu: AtomicU32,
    start: Instant,
    load: Mutex<Load>,
}

/// The requests in progress, and those that were completed.
struct Load {
    window: Window,
    /// All requests in progress.
    in_flight: u64,
    /// The critical ones among them.
    critical_in_flight: u64,
    /// When a request was refused because of the CPU, since the start.
    last_refusal: Option<Duration>,
}

/// A request in progress.
pub(crate) struct InFlight {
    shedder: Arc<LoadShedder>,
    since: Instant,
    is_critical: bool,
}

impl LoadShedder {
    /// Creates a load shedder that is turned off.
    pub(crate) fn new() -> Self {
        Self {
            is_on: AtomicBool::new(false),
            cpu: AtomicU32::new(0),
            start: Instant::now(),
            load: Mutex::new(Load::new()),
        }
    }

    /// Turns load shedding on or off.
    pub(crate) fn set(&self, is_on: bool) {
        self.is_on.store(is_on, Relaxed);
    }

    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Measures the CPU. Never returns.
    pub(crate) async fn follow_cpu(self: Arc<Self>) {
        let mut meter = CpuMeter::new();
        let mut average = 0.0;
        loop {
            cadence::pause(CPU_INTERVAL).await;
            if !self.is_on() {
                average = 0.0;
            } else if let Some(usage) = meter.usage() {
                average = CPU_DECAY * average + (1.0 - CPU_DECAY) * usage;
            }
            self.cpu.store((average * 1000.0) as u32, Relaxed);
        }
    }

    /// Whether a request may run.
    pub(crate) fn admits(&self, is_critical: bool) -> bool {
        if !self.is_on() {
            return true;
        }
        let cpu = self.cpu.load(Relaxed);
        let now = self.start.elapsed();
        self.load.lock().admits(now, cpu, is_critical)
    }

    /// Counts a request as in progress, if load shedding is on.
    pub(crate) fn begin(self: &Arc<Self>, is_critical: bool) -> Option<InFlight> {
        if !self.is_on() {
            return None;
        }
        self.load.lock().begin(is_critical);
        Some(InFlight {
            shedder: self.clone(),
            since: Instant::now(),
            is_critical,
        })
    }
}

impl InFlight {
    /// Records the duration of a request that was answered. Dropping a request records nothing.
    pub(crate) fn complete(self) {
        let shedder = &self.shedder;
        let (now, took) = (shedder.start.elapsed(), self.since.elapsed());
        shedder.load.lock().window.record(now, took);
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.shedder.load.lock().end(self.is_critical);
    }
}

impl Load {
    fn new() -> Self {
        Self {
            window: Window::new(),
            in_flight: 0,
            critical_in_flight: 0,
            last_refusal: None,
        }
    }

    fn begin(&mut self, is_critical: bool) {
        self.in_flight += 1;
        self.critical_in_flight += u64::from(is_critical);
    }

    fn end(&mut self, is_critical: bool) {
        self.in_flight -= 1;
        self.critical_in_flight -= u64::from(is_critical);
    }

    /// Critical requests are refused only if the number of critical requests alone is too high.
    fn admits(&mut self, now: Duration, cpu: u32, is_critical: bool) -> bool {
        let is_overloaded = cpu >= CPU_MAX;
        let is_cooling_off = self
            .last_refusal
            .is_some_and(|last| now.saturating_sub(last) < COOL_OFF);
        if !is_overloaded && !is_cooling_off {
            return true;
        }

        let in_flight = match is_critical {
            true => self.critical_in_flight,
            false => self.in_flight,
        };
        let max = self.window.in_flight_max(now).unwrap_or(u64::MAX);
        // After a time with few requests, `max` can be 0.
        let is_admitted = in_flight <= 1 || in_flight <= max;
        if !is_admitted && is_overloaded {
            self.last_refusal = Some(now);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOT: u32 = 900;
    const COOL: u32 = 100;

    /// A gateway that has served 500 requests per second, each in 20 ms: ten at a time.
    fn load() -> Load {
        let mut load = Load::new();
        for n in 0..500 {
            let now = Duration::from_millis(2 * n);
            load.window.record(now, Duration::from_millis(20));
        }
        load
    }

    #[test]
    fn requests_are_refused_only_while_the_cpu_is_overloaded() {
        let mut load = load();
        let second = Duration::from_secs(1);
        (0..10).for_each(|_| load.begin(false));
        assert!(load.admits(second, HOT, false));
        load.begin(false);
        assert!(load.admits(second, COOL, false));
        assert!(!load.admits(second, HOT, false));
        // The limit stays in effect for a moment.
        let soon = second + Duration::from_millis(999);
        assert!(!load.admits(soon, COOL, false));
        assert!(load.admits(second * 2, COOL, false));
        load.end(false);
        assert!(load.admits(second * 2, HOT, false));
    }

    #[test]
    fn critical_requests_are_refused_last() {
        let mut load = load();
        let now = Duration::from_secs(1);
        (0..100).for_each(|_| load.begin(false));
        assert!(!load.admits(now, HOT, false));
        assert!(load.admits(now, HOT, true));
        (0..11).for_each(|_| load.begin(true));
        assert!(!load.admits(now, HOT, true));
    }

    #[test]
    fn the_first_requests_are_admitted() {
        let mut load = Load::new();
        (0..100).for_each(|_| load.begin(false));
        assert!(load.admits(Duration::ZERO, HOT, false));
    }

    #[tokio::test]
    async fn nothing_is_counted_while_load_shedding_is_off() {
        let shedder = Arc::new(LoadShedder::new());
        assert!(shedder.begin(false).is_none());
        shedder.set(true);
        let in_flight = shedder.begin(true).unwrap();
        shedder.set(false);
        in_flight.complete();
        assert_eq!(shedder.load.lock().in_flight, 0);
    }
}
