//! Decides from the answers of the members which of them are corrupt.

use catena_store::Members;

use super::fingerprint::{Fingerprint, Fingerprints};

/// The result of a comparison.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// All answers are equal.
    Consistent,
    /// A majority of the voters agrees, and these members differ from it.
    Corrupt(Vec<u64>),
    /// The answers differ, and none has a majority.
    Undecided,
}

impl Verdict {
    /// The member that asked has no special weight, since a leader can be corrupt too.
    pub(super) fn of(answers: &Fingerprints, members: &Members) -> Self {
        if answers.values().min() == answers.values().max() {
            return Self::Consistent;
        }

        let voters = || members.present.values().filter(|member| !member.is_learner);
        let has_majority = |answer: &&Fingerprint| {
            let agreeing = voters().filter(|voter| answers.get(&voter.id) == Some(*answer));
            agreeing.count() > voters().count() / 2
        };
        match answers.values().find(has_majority) {
            Some(right) => {
                let wrong = answers.iter().filter(|(_, answer)| *answer != right);
                Self::Corrupt(wrong.map(|(id, _)| *id).collect())
            }
            None => Self::Undecided,
        }
    }
}

#[cfg(test)]
mod tests {
    use catena_store::Member;

    use super::{Fingerprint::*, *};

    #[test]
    fn majority_of_the_voters_decides() {
        let member = |id| Member {
            id,
            is_learner: id == 4,
            ..Member::default()
        };
        let members = Members {
            present: (1..=4).map(|id| (id, member(id))).collect(),
            ..Members::default()
        };

        let (a, b, c) = (Some(Hash(1)), Some(Hash(2)), Some(Hash(3)));
        let other = Some(OtherRevision);
        for (answers, verdict) in [
            ([a, a, a, a], Verdict::Consistent),
            ([a, None, None, None], Verdict::Consistent),
            ([None; 4], Verdict::Consistent),
            ([a, b, b, None], Verdict::Corrupt(vec![1])),
            ([a, other, other, other], Verdict::Corrupt(vec![1])),
            ([a, a, b, b], Verdict::Corrupt(vec![3, 4])),
            ([a, b, None, a], Verdict::Undecided),
            ([a, b, c, None], Verdict::Undecided),
        ] {
            let answered = (1..)
                .zip(answers)
                .filter_map(|(id, answer)| Some((id, answer?)));
            assert_eq!(
                Verdict::of(&answered.collect(), &members),
                verdict,
                "{answers:?}"
            );
        }
    }
}
