//! Defers a request that only carries a new commit index, so that the next entries carry it
//! instead.
//!
//! Whenever an entry is committed, openraft tells each member in a separate request without
//! entries. If entries follow at once, as with a client that writes one value after the other, they
//! carry the same commit index, and the extra request is wasted. So it waits for up to 1 ms.
//! [`BatchDelay`] makes such waits rare if entries seldom follow. The caller ends the wait early if
//! the member needs the commit index; see [`CommitNotify`](super::CommitNotify).

use std::time::Duration;

use bytes::Bytes;

use crate::batch_delay::BatchDelay;

/// Holds at most one request without entries.
#[derive(Default)]
pub(super) struct DeferredCommit {
    request: Option<Bytes>,
    batch_delay: BatchDelay,
}

impl DeferredCommit {
    /// Takes the next request; returns it if it must be sent now. A newer request replaces the
    /// deferred one, since its commit index covers the older.
    pub(super) fn push(
        &mut self,
        request: Bytes,
        has_entries: bool,
        now: Duration,
    ) -> Option<Bytes> {
        if has_entries {
            if self.request.take().is_some() {
                // Records that the delay saved a request.
                self.batch_delay.poll_delay(1, now);
            }
            return Some(request);
        }

        if self.request.is_none() {
            self.batch_delay.batch_done(1, 0, now);
        }
        if self.batch_delay.poll_delay(0, now) {
            self.request = Some(request);
            return None;
        }

        self.request = None;
        Some(request)
    }

    /// When the deferred request must be sent.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.request.as_ref().and(self.batch_delay.deadline())
    }

    /// Ends the delay and returns the deferred request.
    pub(super) fn flush(&mut self, now: Duration) -> Option<Bytes> {
        // Records whether the delay was useless.
        self.batch_delay.poll_delay(0, now);
        self.request.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch_delay::DELAY_MAX;

    const COMMIT: Bytes = Bytes::from_static(b"commit");
    const ENTRIES: Bytes = Bytes::from_static(b"entries");

    #[test]
    fn entries_replace_a_deferred_commit() {
        let mut deferred = DeferredCommit::default();
        for second in 0..99 {
            let now = Duration::from_secs(second);
            assert_eq!(deferred.push(COMMIT, false, now), None);
            assert_eq!(
                deferred.push(COMMIT, false, now),
                None,
                "replaces the first"
            );
            assert_eq!(deferred.deadline(), Some(now + DELAY_MAX));
            assert_eq!(deferred.push(ENTRIES, true, now), Some(ENTRIES));
            assert_eq!((deferred.deadline(), deferred.flush(now)), (None, None));
            assert_eq!(deferred.push(ENTRIES, true, now), Some(ENTRIES));
        }
    }

    #[test]
    fn useless_delays_become_rare() {
        let mut deferred = DeferredCommit::default();
        let mut delays = 0;
        for second in 0..1000 {
            let now = Duration::from_secs(second);
            if deferred.push(COMMIT, false, now).is_none() {
                delays += 1;
                assert_eq!(deferred.flush(now + DELAY_MAX), Some(COMMIT));
            }
        }
        assert!((1..10).contains(&delays), "{delays}");
    }

    #[test]
    fn entries_after_the_deadline_do_not_count_as_success() {
        let mut deferred = DeferredCommit::default();
        let mut delays = 0;
        for second in 0..1000 {
            let now = Duration::from_secs(second);
            if deferred.push(COMMIT, false, now).is_none() {
                delays += 1;
                // Every second time the member asks for the commit index before the deadline.
                let end = if delays % 2 == 0 {
                    now
                } else {
                    now + DELAY_MAX
                };
                assert_eq!(deferred.flush(end), Some(COMMIT));
            }

            assert_eq!(
                deferred.push(ENTRIES, true, now + 2 * DELAY_MAX),
                Some(ENTRIES)
            );
        }
        assert!((1..20).contains(&delays), "{delays}");
    }
}
