//! [`Weakness`]: a way in which a topic in Kafka can lose messages.

/// A way in which a topic in Kafka can lose messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weakness {
    /// One copy, or two on three or more brokers.
    FewCopies,
    /// Three or more copies, and `min.insync.replicas` is 1.
    ConfirmedByOneCopy,
    /// `unclean.leader.election.enable`.
    UncleanElection,
    /// Compaction, or a short retention.
    DeletesMessages,
}

impl Weakness {
    /// What is wrong with the topics.
    pub fn problem(self) -> &'static str {
        match self {
            Self::FewCopies => "too few copies (replicas) to rely on when a broker is lost",
            Self::ConfirmedByOneCopy => "a message can count as published with only one copy",
            Self::UncleanElection => "a replica that lacks messages can become the leader",
            Self::DeletesMessages => "Kafka can delete messages before they are consumed",
        }
    }

    /// What to do.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::FewCopies => {
                "run three brokers, and raise the replication factor to 3 with kafka-reassign-partitions.sh"
            }
            Self::ConfirmedByOneCopy => "set min.insync.replicas=2 with kafka-configs.sh",
            Self::UncleanElection => {
                "set unclean.leader.election.enable=false with kafka-configs.sh"
            }
            Self::DeletesMessages => {
                "set cleanup.policy=delete, retention.bytes=-1 and retention.ms=-1 with kafka-configs.sh"
            }
        }
    }
}
