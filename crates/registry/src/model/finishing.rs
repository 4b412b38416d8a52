//! [`Finishing`]: what a stopping instance still has open.

use std::fmt;

use super::Instance;

const STREAMS_LABEL: &str = "catena-open-streams";
const CONNECTIONS_LABEL: &str = "catena-open-connections";

/// What an instance has open while it finishes its work. It takes no new calls, and a new instance may
/// take its id.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finishing {
    /// Responses that have not ended.
    Streams(usize),
    /// Connections of gRPC, each with at least one stream. Only their ends can count the streams.
    Connections(usize),
}

impl Finishing {
    /// The labels in which an instance reports this.
    pub const LABELS: [&str; 2] = [STREAMS_LABEL, CONNECTIONS_LABEL];

    /// `None` if the instance is not finishing.
    pub fn of(instance: &Instance) -> Option<Self> {
        let number = |label| instance.metadata.get(label)?.parse().ok();
        let streams = number(STREAMS_LABEL).map(Self::Streams);
        streams.or_else(|| number(CONNECTIONS_LABEL).map(Self::Connections))
    }

    pub(crate) fn write_to(self, instance: &mut Instance) {
        let (label, number) = match self {
            Self::Streams(number) => (STREAMS_LABEL, number),
            Self::Connections(number) => (CONNECTIONS_LABEL, number),
        };
        instance
            .metadata
            .insert(label.to_owned(), number.to_string());
    }
}

/// `finishing 3 streams`.
impl fmt::Display for Finishing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Streams(1) => write!(f, "finishing 1 stream"),
            Self::Streams(number) => write!(f, "finishing {number} streams"),
            Self::Connections(1) => write!(f, "finishing 1 connection"),
            Self::Connections(number) => write!(f, "finishing {number} connections"),
        }
    }
}
