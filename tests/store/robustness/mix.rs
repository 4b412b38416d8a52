//! Clusters with members of two releases.

/// Which of three members run the previous release, and which member leads when the faults begin.
#[derive(Clone, Copy)]
pub(crate) struct Mix {
    /// The number of members of the previous release. They have the lowest indexes.
    pub(crate) previous_members: usize,
    /// The index of the first leader.
    pub(crate) leader: usize,
}

impl Mix {
    /// Four consecutive seeds give each release the majority and the minority, with and without the leader.
    pub(crate) fn of_seed(seed: u64) -> Self {
        Self {
            previous_members: 1 + (seed / 2 % 2) as usize,
            leader: if seed.is_multiple_of(2) { 0 } else { 2 },
        }
    }

    /// The row of such runs in the table of results.
    pub(crate) fn name(self) -> &'static str {
        if self.leader < self.previous_members {
            "with two releases, led by the previous one"
        } else {
            "with two releases, led by this one"
        }
    }
}
