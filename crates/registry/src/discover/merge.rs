//! Merges the entries of all layouts into one list of instances.
//!
//! - Entries with the same address are the same instance. The entry whose layout carries the most
//!   information is used.
//! - Two entries of the same layout with the same address stay two instances, because the programs
//!   that use this layout also see two instances.
//! - An entry that exists in the store takes precedence over an entry that the store has lost and
//!   that is only retained.
//! - Ids are unique in the result. If two instances at different addresses have the same id, the
//!   one whose layout carries less information gets the name of its layout as a prefix
//!   (`article/1`, where `article` is the name of the plain layout).

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
};

use crate::{Endpoint, Instance, Layout, layout::Entry};

/// An entry, and whether it is only retained: the store no longer has it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) entry: &'a Entry,
    pub(super) retained: bool,
}

/// Merges entries into instances, sorted by id. Unchanged instances are borrowed, so a change of
/// one instance among thousands does not copy the others.
pub(super) fn merge(mut candidates: Vec<Candidate<'_>>) -> Vec<Cow<'_, Instance>> {
    let rank = |candidate: &Candidate<'_>| (candidate.retained, candidate.entry.layout);
    candidates.sort_by(|a, b| {
        let ids = (&a.entry.instance.id, &b.entry.instance.id);
        rank(a).cmp(&rank(b)).then(ids.0.cmp(ids.1))
    });

    // If all entries have the same rank, none takes precedence and addresses need not be compared.
    let ranks = (candidates.first().map(rank), candidates.last().map(rank));
    let has_several_ranks = ranks.0 != ranks.1;

    let ordinary_weight = average_weight(&candidates);
    let mut address_owners: HashMap<String, (bool, Layout)> = HashMap::new();
    let mut ids: HashSet<Cow<'_, str>> = HashSet::with_capacity(candidates.len());
    let mut instances = Vec::with_capacity(candidates.len());
    for candidate in candidates {
        let instance = &candidate.entry.instance;
        let rank = rank(&candidate);
        let mut addresses = Vec::new();
        if has_several_ranks {
            addresses.extend(instance.endpoints.iter().map(Endpoint::address));
        }

        let is_duplicate = addresses.iter().any(|address| {
            address_owners
                .get(address)
                .is_some_and(|owner| *owner != rank)
        });
        if is_duplicate {
            continue;
        }

        let mut merged = Cow::Borrowed(instance);
        if !ids.insert(Cow::Borrowed(&instance.id)) {
            let id = format!("{}/{}", candidate.entry.layout.as_str(), instance.id);
            if !ids.insert(Cow::Owned(id.clone())) {
                continue;
            }
            merged.to_mut().id = id;
        }
        if let Some(weight) = ordinary_weight.filter(|_| candidate.entry.has_unset_weight) {
            merged.to_mut().weight = weight;
        }
        address_owners.extend(addresses.into_iter().map(|address| (address, rank)));
        instances.push(merged);
    }

    instances.sort_by(|a, b| a.id.cmp(&b.id));
    instances
}

/// The average of the weights that are set, if any is.
fn average_weight(candidates: &[Candidate<'_>]) -> Option<u32> {
    let weights = candidates
        .iter()
        .filter(|candidate| !candidate.entry.has_unset_weight)
        .map(|candidate| candidate.entry.instance.weight as usize)
        .filter(|weight| *weight > 0);
    let average = weights
        .clone()
        .sum::<usize>()
        .checked_div(weights.count())?;
    average.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServiceName;

    fn entry(layout: Layout, id: &str, endpoints: &[&str]) -> Entry {
        let endpoints = endpoints.iter().map(|text| text.parse().unwrap()).collect();
        let service = ServiceName::new("user").unwrap();
        Entry::new(layout, Instance::new(service, id, endpoints))
    }

    fn ids(entries: &[(Entry, bool)]) -> Vec<String> {
        let candidates = entries.iter().map(|(entry, retained)| Candidate {
            entry,
            retained: *retained,
        });
        let merged = merge(candidates.collect());
        merged.iter().map(|instance| instance.id.clone()).collect()
    }

    #[test]
    fn entries_of_all_layouts_become_one_instance() {
        let entries = [
            (
                entry(Layout::Plain, "1", &["http://h:1", "grpc://h:1"]),
                false,
            ),
            (entry(Layout::GoZero, "77", &["grpc://h:2"]), false),
            (entry(Layout::GrpcNaming, "h:2", &["grpc://h:2"]), false),
            (
                entry(Layout::Kratos, "k", &["http://h:1", "grpc://h:2"]),
                false,
            ),
            (
                entry(Layout::Native, "n", &["http://h:1", "grpc://h:2"]),
                false,
            ),
        ];

        assert_eq!(ids(&entries), ["n"]);
        assert_eq!(ids(&entries[..4]), ["k"]);
        assert_eq!(ids(&entries[..3]), ["1", "h:2"]);
        assert_eq!(ids(&entries[..2]), ["1", "77"]);
    }

    #[test]
    fn two_entries_of_one_layout_stay_two_instances() {
        let entries = [
            (entry(Layout::Native, "a", &["grpc://h:1"]), false),
            (entry(Layout::Native, "b", &["grpc://h:1"]), false),
        ];
        assert_eq!(ids(&entries), ["a", "b"]);
    }

    #[test]
    fn same_id_at_another_address_is_another_instance() {
        let entries = [
            (entry(Layout::Native, "1", &["grpc://h:1"]), false),
            (
                entry(Layout::Plain, "1", &["http://h:9", "grpc://h:9"]),
                false,
            ),
        ];
        assert_eq!(ids(&entries), ["1", "article/1"]);
    }

    #[test]
    fn stored_entry_takes_precedence_over_a_retained_one() {
        let retained = (entry(Layout::Native, "old", &["grpc://h:1"]), true);
        assert_eq!(ids(std::slice::from_ref(&retained)), ["old"]);
        let entries = [
            retained,
            (entry(Layout::GoZero, "8", &["grpc://h:1"]), false),
        ];
        assert_eq!(ids(&entries), ["8"]);
    }
}
