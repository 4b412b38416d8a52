//! Counts events over all seeds of a test. A fault that never happened was not tested, so it fails
//! the run.

use std::{cell::RefCell, collections::BTreeMap, fmt};

/// An event that is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    // Processes.
    Kill,
    PowerCut,
    ReorderedPowerCut,
    PowerCutOfAll,
    Pause,
    StoppedByDisk,
    // Disks.
    UnsyncedLost,
    TornWrite,
    SectorsReordered,
    NamesLost,
    SyncFailed,
    DiskFull,
    SlowSync,
    DiskStalled,
    Rot,
    EngineRot,
    RolledBack,
    // Network.
    MessageCut,
    OneWayCut,
    Partition,
    LinkRejected,
    MessageLost,
    MessageResent,
    MessageDuplicated,
    MessageReordered,
    MessageHeld,
    StreamBroken,
    SnapshotDamaged,
    CallTimeout,
    CallUnreachable,
    // Reactions of the members.
    LeaderChange,
    SnapshotInstalled,
    LogPurged,
    LogRotated,
    MemberAdded,
    MemberPromoted,
    MemberRemoved,
    MemberReplaced,
    /// A damaged member has got a new id from the leader.
    MemberHealed,
    LeaderMoved,
    Defragmented,
    // What clients see.
    OutcomeUnknown,
    Refused,
    Compacted,
    LeaseExpired,
    WatchResumed,
    WatchCompacted,
    // Cluster sizes.
    OneMember,
    ThreeMembers,
    FiveMembers,
    // Access control.
    WritePermitted,
    WriteDenied,
    RevokedInFlight,
    TokenIssued,
    AuthDisabled,
    UsersRestarted,
    UsersInstalled,
}

/// The events of a cluster under all faults.
pub(crate) const FAULT_EVENTS: [Event; 50] = [
    Event::Kill,
    Event::PowerCut,
    Event::ReorderedPowerCut,
    Event::PowerCutOfAll,
    Event::Pause,
    Event::StoppedByDisk,
    Event::UnsyncedLost,
    Event::TornWrite,
    Event::SectorsReordered,
    Event::NamesLost,
    Event::SyncFailed,
    Event::DiskFull,
    Event::SlowSync,
    Event::DiskStalled,
    Event::Rot,
    Event::EngineRot,
    Event::RolledBack,
    Event::MessageCut,
    Event::OneWayCut,
    Event::Partition,
    Event::LinkRejected,
    Event::MessageLost,
    Event::MessageResent,
    Event::MessageDuplicated,
    Event::MessageReordered,
    Event::MessageHeld,
    Event::StreamBroken,
    Event::SnapshotDamaged,
    Event::CallTimeout,
    Event::CallUnreachable,
    Event::LeaderChange,
    Event::SnapshotInstalled,
    Event::LogPurged,
    Event::LogRotated,
    Event::MemberAdded,
    Event::MemberPromoted,
    Event::MemberRemoved,
    Event::MemberReplaced,
    Event::MemberHealed,
    Event::LeaderMoved,
    Event::Defragmented,
    Event::OutcomeUnknown,
    Event::Refused,
    Event::Compacted,
    Event::LeaseExpired,
    Event::WatchResumed,
    Event::WatchCompacted,
    Event::OneMember,
    Event::ThreeMembers,
    Event::FiveMembers,
];

/// The events of a cluster with users.
pub(crate) const ACCESS_EVENTS: [Event; 7] = [
    Event::WritePermitted,
    Event::WriteDenied,
    Event::RevokedInFlight,
    Event::TokenIssued,
    Event::AuthDisabled,
    Event::UsersRestarted,
    Event::UsersInstalled,
];

/// How often each event happened, and in how many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage(BTreeMap<Event, Count>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    times: u64,
    runs: u64,
}

impl Coverage {
    /// Adds the counts of another run.
    pub(crate) fn add(&mut self, other: &Self) {
        for (event, count) in &other.0 {
            let sum = self.0.entry(*event).or_default();
            sum.times += count.times;
            sum.runs += count.runs;
        }
    }

    /// The expected events that never happened.
    pub(crate) fn missing(&self, expected: &[Event]) -> Vec<Event> {
        let missing = |event: &Event| !self.0.contains_key(event);
        expected.iter().copied().filter(missing).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| {:<18} | {:>9} | {:>5} |", "event", "times", "runs")?;
        writeln!(f, "|{:-<20}|{:-<10}:|{:-<6}:|", "", "", "")?;
        for (event, Count { times, runs }) in &self.0 {
            let event = format!("{event:?}");
            writeln!(f, "| {event:<18} | {times:>9} | {runs:>5} |")?;
        }
        Ok(())
    }
}

thread_local! {
    static CURRENT: RefCell<Coverage> = RefCell::default();
}

/// Counts an event of the current run.
pub(crate) fn count_event(event: Event) {
    CURRENT.with_borrow_mut(|coverage| {
        let count = coverage.0.entry(event).or_default();
        count.times += 1;
        count.runs = 1;
    });
}

/// Takes the events counted in this thread since the last call.
pub(super) fn take() -> Coverage {
    CURRENT.take()
}
