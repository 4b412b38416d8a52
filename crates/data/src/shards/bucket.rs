//! [`Bucket`]: the unit in which rows are assigned to shards.

use crate::murmur2;

/// One of 1,024 groups of users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bucket(u32);

impl Bucket {
    /// The number of buckets.
    pub const COUNT: usize = 1024;

    /// The bucket with this number, if it is below [`COUNT`](Self::COUNT).
    pub fn new(number: u32) -> Option<Self> {
        (number < Self::COUNT as u32).then_some(Self(number))
    }

    /// The bucket of a user.
    pub fn of_user(user: &str) -> Self {
        Self(murmur2(user.as_bytes()) % Self::COUNT as u32)
    }

    /// The bucket in an id of [`Ids`](crate::Ids).
    pub fn of_id(id: i64) -> Self {
        Self(id.rem_euclid(Self::COUNT as i64) as u32)
    }

    /// The number, for the column `bucket`.
    pub fn number(self) -> u32 {
        self.0
    }

    pub(super) fn index(self) -> usize {
        self.0 as usize
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT as u32).map(Self)
    }
}
