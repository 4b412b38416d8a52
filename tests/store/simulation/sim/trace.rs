//! The trace of a run has one line for each event, for comparing two runs of a seed and for
//! reading.
//!
//! Most runs have none, because formatting is slow. A failed seed is repeated for its last lines.
//! All lines are kept only when two runs are compared or the trace is printed.

use std::{
    cell::RefCell,
    collections::VecDeque,
    fmt::Write,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use openraft_rt_sim::SimInstant;

use super::seeds::count_step;

/// Number of events printed with a failure.
const LAST_EVENTS: usize = 200;

/// Number of lines printed before the first difference.
const CONTEXT_LINES: usize = 10;

/// Longer lines are truncated, and a digest of the rest is added.
const LINE_BYTES_MAX: usize = 600;

/// Which lines of a trace are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    /// No lines: events are not even formatted.
    Nothing,
    /// The last lines.
    Last,
    /// All lines.
    All,
    /// All lines, and they are printed immediately.
    Print,
}

/// The events of one run.
pub(crate) struct Trace {
    retention: Retention,
    hasher: DefaultHasher,
    lines: VecDeque<String>,
    count: u64,
}

impl Trace {
    fn new(retention: Retention) -> Self {
        Self {
            retention,
            // The hasher has fixed keys, so equal lines have the same hash in every process.
            hasher: DefaultHasher::new(),
            lines: VecDeque::new(),
            count: 0,
        }
    }

    fn add(&mut self, at: Duration, what: &str) {
        let mut line = match self.lines.len() >= LAST_EVENTS && self.retention == Retention::Last {
            true => self.lines.pop_front().unwrap_or_default(),
            false => String::new(),
        };
        line.clear();

        let (shown, rest) = what.split_at(what.floor_char_boundary(LINE_BYTES_MAX));
        let (secs, micros) = (at.as_secs(), at.subsec_micros());
        let nanos = at.subsec_nanos() % 1000;
        write!(line, "{secs:>3}.{micros:06}_{nanos:03} {shown}").expect("a string takes all");
        if !rest.is_empty() {
            let (bytes, digest) = (rest.len(), digest(rest.as_bytes()));
            write!(line, " … {bytes} bytes more, {digest:08x}").expect("a string takes all");
        }

        line.hash(&mut self.hasher);
        self.count += 1;
        if self.retention == Retention::Print {
            println!("{line}");
        }
        self.lines.push_back(line);
    }

    /// The hash of all lines.
    pub(crate) fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// The number of all lines.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// The last lines.
    pub(crate) fn last(&self) -> impl Iterator<Item = &str> {
        let skip = self.lines.len().saturating_sub(LAST_EVENTS);
        self.lines.iter().skip(skip).map(String::as_str)
    }

    /// Describes the first difference between two runs. `None` if they are equal.
    pub(crate) fn difference(&self, other: &Self) -> Option<String> {
        let pairs = self.lines.iter().zip(&other.lines);
        let same = pairs.take_while(|(one, two)| one == two).count();
        if same == self.lines.len() && same == other.lines.len() {
            return None;
        }
        let mut text = format!("two runs differ after {same} events:\n");
        for line in self.lines.range(same.saturating_sub(CONTEXT_LINES)..same) {
            let _written = writeln!(text, "  both:   {line}");
        }
        for (who, lines) in [("first", &self.lines), ("second", &other.lines)] {
            let line = lines.get(same).map_or("has ended", String::as_str);
            let _written = writeln!(text, "  {who}: {line}");
        }
        Some(text)
    }
}

thread_local! {
    static CURRENT: RefCell<Option<Trace>> = const { RefCell::new(None) };
}

/// Starts the trace of a run in this thread.
pub(super) fn begin(retention: Retention) {
    CURRENT.set(Some(Trace::new(retention)));
}

/// Ends the trace.
pub(super) fn end() -> Trace {
    CURRENT.take().expect("a trace was begun")
}

/// Adds an event to the trace. Its text must be the same in every run of a seed: no addresses, real
/// times or order of a hash map.
pub(crate) fn trace(what: impl FnOnce() -> String) {
    let Some(now) = SimInstant::try_now() else {
        // The run has ended and is being dropped.
        return;
    };
    count_step();
    CURRENT.with_borrow_mut(|trace| {
        if let Some(trace) = trace
            && trace.retention != Retention::Nothing
        {
            trace.add(now.elapsed_since_start(), &what());
        }
    });
}

/// A digest of bytes for the trace.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish() >> 32
}
