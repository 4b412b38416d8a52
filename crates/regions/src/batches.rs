//! [`Batches`]: divides the changes of a round into transactions.
//!
//! All changes go into one transaction if they fit. Otherwise they are halved until they do, each time
//! at the border that separates the least: see [`Place`]. So the documents of an apply arrive together,
//! with its deletions, even if their history needs further transactions.

use std::collections::VecDeque;

use anyhow::{Error, Result};
use catena_client::nesting::{self, OVERHEAD_BYTES, REQUEST_BYTES_MAX};
use tonic::Code;

use crate::replica::Change;

/// Room for the conditions of a transaction, and for the mirror's head.
const RESERVED_BYTES: usize = 64 * 1024;
const RESERVED_OPERATIONS: usize = 2;

/// The roots of the keys that make up the configuration in effect.
const CONFIGURATION_ROOTS: [&[u8]; 4] = [
    b"/config/",
    b"/config-meta/",
    b"/config-gray/",
    b"/config-schema/",
];

/// The batches that remain to be written.
pub(crate) struct Batches(pub(crate) VecDeque<Vec<Change>>);

/// Where a change stands among the others.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Place<'a> {
    /// The revision of a deletion is not known, so all such keys of a namespace belong together.
    Configuration {
        namespace: &'a [u8],
        /// The application and the name.
        document: Vec<&'a [u8]>,
    },
    /// Other keys belong together if the source has written them at one revision.
    Other { revision: Option<i64> },
}

/// What lies on the two sides of a border, best border first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Border {
    Unrelated,
    Documents,
    KeysWrittenTogether,
}

impl Batches {
    /// Divides changes for a store that has `root` before each key.
    pub(crate) fn new(mut changes: Vec<Change>, root: &str) -> Self {
        changes.sort_by(|a, b| place(a).cmp(&place(b)));

        let mut batches = VecDeque::new();
        let mut undivided = vec![changes];
        while let Some(mut batch) = undivided.pop() {
            if batch.len() > 1 && !fits(&batch, root) {
                undivided.push(batch.split_off(best_border(&batch)));
                undivided.push(batch);
            } else if !batch.is_empty() {
                batches.push_back(batch);
            }
        }
        Self(batches)
    }

    /// Handles the failure of a batch. If the store has refused it, its halves are written next; of a
    /// single key, this returns why it is left out.
    pub(crate) fn split(&mut self, mut batch: Vec<Change>, error: Error) -> Result<Option<String>> {
        if !is_refusal(&error) {
            return Err(error);
        }
        if let [(key, _)] = &batch[..] {
            let key = key.escape_ascii().to_string();
            return Ok(Some(format!("the key {key:.200} is not mirrored: {error}")));
        }

        self.0.push_front(batch.split_off(best_border(&batch)));
        self.0.push_front(batch);
        Ok(None)
    }
}

/// Whether a store with default limits accepts a batch.
fn fits(batch: &[Change], root: &str) -> bool {
    let size = |(key, entry): &Change| {
        let value = entry.as_ref().map_or(0, |entry| entry.value.len());
        root.len() + key.len() + value + OVERHEAD_BYTES
    };
    let bytes: usize = batch.iter().map(size).sum();
    batch.len() + RESERVED_OPERATIONS <= nesting::capacity(RESERVED_OPERATIONS)
        && bytes + RESERVED_BYTES <= REQUEST_BYTES_MAX
}

/// The index at which a batch is halved.
fn best_border(batch: &[Change]) -> usize {
    let middle = batch.len() / 2;
    let cost = |&at: &usize| (border(&batch[at - 1], &batch[at]), at.abs_diff(middle));
    (1..batch.len()).min_by_key(cost).unwrap_or(middle)
}

fn border(before: &Change, after: &Change) -> Border {
    match (place(before), place(after)) {
        (before, after) if before == after => Border::KeysWrittenTogether,
        (
            Place::Configuration { namespace, .. },
            Place::Configuration {
                namespace: next, ..
            },
        ) if namespace == next => Border::Documents,
        _ => Border::Unrelated,
    }
}

fn place((key, entry): &Change) -> Place<'_> {
    if !CONFIGURATION_ROOTS.iter().any(|root| key.starts_with(root)) {
        let revision = entry.as_ref().map(|entry| entry.revision);
        return Place::Other { revision };
    }

    // The key is /ROOT/v1/NAMESPACE/APPLICATION/DOCUMENT, perhaps with further segments.
    let mut segments = key.split(|byte| *byte == b'/').skip(3);
    Place::Configuration {
        namespace: segments.next().unwrap_or_default(),
        document: segments.take(2).collect(),
    }
}

/// Whether a store refuses a request because of its keys or its size, so that other requests can succeed.
pub(crate) fn is_refusal(error: &Error) -> bool {
    let error = error.downcast_ref::<catena_client::Error>();
    error.is_some_and(|error| match error.code() {
        Code::InvalidArgument | Code::PermissionDenied => true,
        Code::ResourceExhausted => error.to_string().contains("larger than max"),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::Entry;

    /// The keys of documents that one apply has written, with contents of this size.
    fn apply(documents: usize, bytes: usize) -> Vec<Change> {
        let mut changes = Vec::new();
        for number in 0..documents {
            for (root, suffix, bytes) in [
                ("config", "", bytes),
                ("config-meta", "", 0),
                ("config-history", "/1", bytes),
            ] {
                let key = format!("/{root}/v1/default/shop/{number}{suffix}");
                let value = vec![0; bytes].into();
                changes.push((key.into(), Some(Entry { value, revision: 7 })));
            }
        }
        changes
    }

    fn count(batch: &[Change], root: &str) -> usize {
        let keys = batch.iter().map(|(key, _)| key);
        keys.filter(|key| key.starts_with(root.as_bytes())).count()
    }

    /// C4.
    #[test]
    fn apply_and_its_deletions_are_one_batch_without_the_history() {
        let mut changes = apply(1000, 700);
        changes.push(("/config/v1/default/gateway/limits.yaml".into(), None));

        let Batches(batches) = Batches::new(changes, "/regions/v1/default/mirror/");
        let counts = batches.iter().map(|batch| {
            ["/config/", "/config-meta/", "/config-history/"].map(|root| count(batch, root))
        });
        assert_eq!(Vec::from_iter(counts), [[1001, 1000, 0], [0, 0, 1000]]);
    }

    #[test]
    fn keys_of_a_document_stay_together_if_a_namespace_is_too_large() {
        let Batches(batches) = Batches::new(apply(70, 100_000), "");
        for batch in &batches {
            assert!(fits(batch, ""));
            assert_eq!(count(batch, "/config/"), count(batch, "/config-meta/"));
        }
        assert_eq!(batches.iter().map(Vec::len).sum::<usize>(), 210);
    }
}
