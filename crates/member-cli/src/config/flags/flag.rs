//! [`Flag`]: one row of the table.

use crate::config::syntax::ValueKind;

/// A flag of etcd.
#[derive(Debug)]
pub struct Flag {
    /// The name, without dashes in front.
    pub name: &'static str,
    /// The syntax of the value.
    pub kind: ValueKind,
    /// The value if the flag is not set.
    pub default: &'static str,
    pub(crate) support: Support,
    /// Description in the help text; empty for old names.
    pub about: &'static str,
}

impl Flag {
    /// Whether the help text lists the flag.
    pub fn is_current(&self) -> bool {
        !self.about.is_empty()
    }
}

/// How Catena handles a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    /// Works as in etcd.
    Full,
    /// Has no effect. It is accepted with a warning that contains this reason.
    NoEffect(&'static str),
    /// Not supported. The member does not start unless the flag has its default value; the text is
    /// the reason.
    Unsupported(&'static str),
    /// An old name of this flag.
    Renamed(&'static str),
    /// A boolean flag that was replaced by this feature gate.
    FeatureGate(&'static str),
    /// Has no meaning any more; ignored with a warning.
    Removed,
}

/// Flags under one heading, in the order of etcd's help.
#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) title: &'static str,
    pub(crate) flags: &'static [Flag],
}

pub(super) const fn flag(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    support: Support,
    about: &'static str,
) -> Flag {
    Flag {
        name,
        kind,
        default,
        support,
        about,
    }
}

pub(super) const NO_DISCOVERY: Support =
    Support::Unsupported("there is no discovery service; use --initial-cluster or --discovery-srv");
