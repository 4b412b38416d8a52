//! Notices that members from before a restore are running beside this restored member.
//!
//! A person has asked for the restore, so the member never gives up its data for theirs. But they may
//! be a majority of their own cluster, and serve clients too. Only a person can end that.

use std::time::Duration;

use parking_lot::Mutex;

/// A shorter conflict is normal: a minority that has missed the restore stops by itself.
const GRACE: Duration = Duration::from_secs(5);

/// A conflict is over when no such member has been in contact for this long.
const SILENCE: Duration = Duration::from_secs(10);

const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct OldMembers(Mutex<Option<Conflict>>);

#[derive(Clone, Copy)]
struct Conflict {
    first_contact: Duration,
    last_contact: Duration,
    next_log: Duration,
}

impl OldMembers {
    pub(super) fn note_contact(&self, peer: u64, now: Duration) {
        let mut conflict = self.0.lock();
        conflict.take_if(|conflict| now >= conflict.last_contact + SILENCE);
        let conflict = conflict.get_or_insert(Conflict {
            first_contact: now,
            last_contact: now,
            next_log: now + GRACE,
        });
        conflict.last_contact = now;

        if now >= conflict.next_log {
            conflict.next_log = now + LOG_INTERVAL;
            tracing::error!(
                peer = format_args!("{peer:x}"),
                next = "to keep the restored data, stop the other members, and restore or rebuild \
                        them; to keep their data, stop this member, and rebuild it",
                "this member was restored, but members with other data are running, and may be \
                 serving clients"
            );
        }
    }

    pub(crate) fn are_running(&self, now: Duration) -> bool {
        self.0.lock().is_some_and(|conflict| {
            let has_lasted = conflict.last_contact >= conflict.first_contact + GRACE;
            has_lasted && now < conflict.last_contact + SILENCE
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_conflict_is_reported() {
        let members = OldMembers::default();
        for (second, is_reported) in [(0, false), (4, false), (30, false), (35, true), (44, true)] {
            let now = Duration::from_secs(second);
            members.note_contact(2, now);
            assert_eq!(members.are_running(now), is_reported, "{second}");
        }
        assert!(!members.are_running(Duration::from_secs(54)));
    }
}
