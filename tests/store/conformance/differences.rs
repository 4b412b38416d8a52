//! The intended differences between Catena and etcd.
//!
//! Cases look up a difference by name with [`Session::differs`](crate::session::Session::differs),
//! which panics if the name is not in the table.

/// A difference.
pub(crate) struct Difference {
    /// The name that cases use.
    pub(crate) name: &'static str,
    /// The behaviour of etcd and of Catena, and the reason.
    pub(crate) reason: &'static str,
}

/// All differences.
pub(crate) const TABLE: &[Difference] = &[
    Difference {
        name: "watch-after-lost-right",
        reason: "in etcd, a watch keeps receiving events after its user has lost the right to read them, or after authentication was enabled; Catena cancels the watch",
    },
    Difference {
        name: "signed-token-after-new-password",
        reason: "in etcd, a JWT of an administrator can manage the cluster until it expires, even after the password was changed; Catena refuses it",
    },
    Difference {
        name: "refused-observer",
        reason: "in etcd, Observe ends without a message if the caller may not read the election; Catena returns the reason",
    },
    Difference {
        name: "lost-candidate",
        reason: "in etcd, Campaign succeeds even if the lease of the candidate has expired while it was waiting, so there can be two leaders; Catena returns \"election: not leader\"",
    },
    Difference {
        name: "lease-of-keys-only",
        reason: "etcd 3.7.1 leaves out the lease if a range asks for keys only; Catena returns it, as etcd does up to 3.6, because programs tell a held lock by it",
    },
    Difference {
        name: "foreign-origin",
        reason: "etcd executes JSON requests of all web pages, whatever --cors says, so any page can write; Catena answers with status 403 unless --cors is given and allows the page",
    },
    Difference {
        name: "invalid-json-in-stream",
        reason: "etcd ignores an invalid JSON message of a stream, and all later ones; Catena ends the stream with InvalidArgument, so that the client learns of its mistake",
    },
];
