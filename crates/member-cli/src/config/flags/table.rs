//! All flags, and the search among them.

use std::sync::LazyLock;

use super::{
    clustering,
    flag::{Flag, Topic},
    member,
    old::OLD_FLAGS,
    operation, security,
};

/// The current flags.
pub(crate) static TOPICS: &[Topic] = &[
    member::MEMBER,
    clustering::CLUSTERING,
    security::SECURITY,
    operation::MONITORING,
    operation::AUDIT_LOG,
    operation::CHECKS,
    operation::UNSAFE,
    operation::OTHER,
];

/// etcd's warning about a flag that its next versions will remove.
pub(crate) fn deprecation(name: &str) -> Option<&'static str> {
    match name {
        "max-snapshots" => {
            Some("--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.")
        }
        "v2-deprecation" => Some(
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value \
             is enforced, ignoring user input.",
        ),
        _ => None,
    }
}

/// All flags, including the old names.
pub fn all() -> impl Iterator<Item = &'static Flag> {
    TOPICS.iter().flat_map(|topic| topic.flags).chain(OLD_FLAGS)
}

/// Finds a flag by its name.
pub fn find(name: &str) -> Option<&'static Flag> {
    static BY_NAME: LazyLock<std::collections::HashMap<&'static str, &'static Flag>> =
        LazyLock::new(|| all().map(|flag| (flag.name, flag)).collect());
    BY_NAME.get(name).copied()
}

/// The current flag with the most similar name, if it is similar enough to be a typo.
pub fn nearest(name: &str) -> Option<&'static str> {
    let names = TOPICS
        .iter()
        .flat_map(|topic| topic.flags)
        .map(|flag| flag.name);
    catena_text::suggestion(name, names)
}
