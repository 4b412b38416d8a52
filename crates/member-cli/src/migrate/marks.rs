//! [`Mark`]: the progress of one machine, stored in the cluster as an alarm CORRUPT.
//!
//! While any such alarm is active, etcd and Catena refuse all changes of keys and leases, but accept
//! changes of alarms. The member id of an alarm can be any number, so it encodes the mark:
//!
//! ```text
//! 0xca7e | kind: 8 bits | machine: 8 bits | checksum: 32 bits
//! ```

use catena_server::MIGRATION_TAG as TAG;

const FROZEN: u8 = 1;
const COPIED: u8 = 2;

/// The id of the alarm that stops a store with the wrong data. It is no mark, so no move clears it.
pub(super) const WRONG_STORE_ALARM: u64 = u64::from_be_bytes([TAG[0], TAG[1], 3, 0, 0, 0, 0, 0]);

/// A mark. A machine is the position of its member in [`Plan::members`](super::plan::Plan).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mark {
    /// The machine has a copy of the data with this checksum. These marks sort first, and are
    /// cleared first.
    Copied { machine: u8, checksum: u32 },
    /// The machine forbids writes.
    Frozen { machine: u8 },
}

impl Mark {
    /// The member id of the alarm.
    pub(super) fn id(self) -> u64 {
        let (kind, machine, checksum) = match self {
            Self::Frozen { machine } => (FROZEN, machine, 0),
            Self::Copied { machine, checksum } => (COPIED, machine, checksum),
        };
        let [a, b, c, d] = checksum.to_be_bytes();
        u64::from_be_bytes([TAG[0], TAG[1], kind, machine, a, b, c, d])
    }

    /// The mark in the member id of an alarm CORRUPT, if there is one.
    pub(super) fn from_id(id: u64) -> Option<Self> {
        let [first, second, kind, machine, checksum @ ..] = id.to_be_bytes();
        match ([first, second], kind, u32::from_be_bytes(checksum)) {
            (TAG, FROZEN, 0) => Some(Self::Frozen { machine }),
            (TAG, COPIED, checksum) => Some(Self::Copied { machine, checksum }),
            _ => None,
        }
    }

    /// Reads an alarm as a member's status shows it: `memberID:7 alarm:CORRUPT`.
    pub(super) fn from_text(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let id = words.next()?.strip_prefix("memberID:")?.parse().ok()?;
        Self::from_id(id).filter(|_| words.next() == Some("alarm:CORRUPT"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_read_from_the_status() {
        let (machine, checksum) = (2, u32::MAX);
        for mark in [Mark::Frozen { machine }, Mark::Copied { machine, checksum }] {
            let text = format!("memberID:{}  alarm:CORRUPT ", mark.id());
            assert_eq!(Mark::from_text(&text), Some(mark));
        }
    }

    #[test]
    fn other_alarms_are_not_marks() {
        let no_space = format!(
            "memberID:{} alarm:NOSPACE",
            Mark::Frozen { machine: 0 }.id()
        );
        let corrupt = "memberID:10276657743932975437 alarm:CORRUPT";
        for text in [no_space.as_str(), corrupt, "alarm:CORRUPT", ""] {
            assert_eq!(Mark::from_text(text), None, "{text}");
        }
    }
}
