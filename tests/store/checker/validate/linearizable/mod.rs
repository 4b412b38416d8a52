//! Checks a history by searching for a linearization: an order of the operations that explains
//! every response and respects real time.
//!
//! There are three kinds of searches, all by [Wing and Gong's algorithm](search): each
//! [key](single_key) by itself, as a register without revisions; [all keys](all_keys) together,
//! with the revision as part of the state; and each [lease](lease) by itself. The
//! [witnesses](effects) decide which operations with an unknown outcome took effect, and the latest
//! time at which they did.
//!
//! Serializable reads and reads of old revisions are not part of the search, since they may show
//! older states.

mod all_keys;
mod effects;
mod lease;
mod search;
mod single_key;

use std::marker::PhantomData;

use super::{
    Guarantee, Verdict, Violation,
    revision_log::{Problems, RevisionLog},
    watch_log,
};
use crate::history::History;
use search::SearchResult;

/// Checks a history by a search for a legal order of its operations. The documentation of this module explains it.
pub fn linearizable(history: &History) -> Verdict {
    let mut verdict = Verdict {
        defects: history.defects(),
        ..Verdict::default()
    };
    if verdict.defects.is_empty() {
        search_all(history, &mut verdict);
    }
    verdict.finish(history)
}

/// Runs all searches on a valid history.
fn search_all(history: &History, verdict: &mut Verdict) {
    let watches = watch_log::watch_logs(history);
    // `by_revision` reports the problems of the log.
    let log = RevisionLog::new(&watches, &mut Problems::default());
    let effects = effects::effects(history, &log);
    let keys = effects::keys(history, &log);
    verdict.ops = effects.len();
    verdict.revisions = log.entries(0, log.last()).count();

    let model = all_keys::Store(PhantomData);
    let all = search::search(
        &model,
        all_keys::StoreState::empty(),
        &all_keys::calls(&effects),
    );
    record_result(verdict, Guarantee::K2, "all keys", &all);

    for ((key, _), calls) in keys.iter().zip(single_key::calls(&effects, &keys)) {
        let found = match search::search(&single_key::Key, None, &calls) {
            // Without revisions a search can take too long. But a legal order of all operations is
            // also one for this key.
            SearchResult::Undecided if all == SearchResult::Legal => SearchResult::Legal,
            found => found,
        };
        record_result(verdict, Guarantee::K2, &format!("key {key:?}"), &found);
    }

    for (id, (lease, calls)) in lease::calls(history) {
        let found = search::search(&lease, lease::State::NotGranted, &calls);
        record_result(verdict, Guarantee::L3, &format!("lease {id:x}"), &found);
    }
}

fn record_result(verdict: &mut Verdict, guarantee: Guarantee, what: &str, found: &SearchResult) {
    match found {
        SearchResult::Legal => {}
        SearchResult::Undecided => verdict
            .undecided
            .push(format!("{what}: the search is too long")),
        SearchResult::Illegal(operation, ns) => {
            let words = format!("{what}: no order of the operations explains the responses");
            let violation = Violation::new(guarantee, *ns, words);
            verdict.violations.push(violation.op(*operation));
        }
    }
}
