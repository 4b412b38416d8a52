//! [`UserIds`]: where the id of a new user comes from.
//!
//! Other services keep orders and balances under a user's id, so a new user must not get the id of a lost
//! one. Any id that follows from stored data repeats when that data is restored. An id from the clock does
//! not, and needs no knowledge of restores.

use catena_app::module::SettingValue;
use catena_util::since_1970;

/// The source of new ids. Stored users keep their ids if it changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserIds {
    /// The microseconds since 1970.
    #[default]
    Clock,
    /// 1, 2, 3 and so on, from the database. These ids can repeat after a restore.
    Counted,
}

impl SettingValue for UserIds {
    fn from_text(text: &str) -> Option<Self> {
        match text {
            "clock" => Some(Self::Clock),
            "counted" => Some(Self::Counted),
            _ => None,
        }
    }
}

/// An id from the clock. If a user has it already, the caller takes another one.
///
/// It does not depend on the last id: after one jump of the clock into the future, "above the last id" would
/// be a counter again. JavaScript reads these ids exactly until the year 2255.
pub(super) fn from_clock() -> i64 {
    let microseconds = i64::try_from(since_1970().as_micros()).unwrap_or(i64::MAX);
    microseconds.max(1)
}
