//! Values that another document replaces.
//!
//! Documents are merged key by key, but a list replaces the list of a weaker document. So a second
//! document with `gateway.routes` would remove all routes of the first one.

use std::collections::BTreeSet;

use catena_config::center::review::{DraftDocument, Effect, Override};

/// Refuses to drop an entry that is in effect, or to add one that would have no effect. An application
/// may replace the entries of `_shared`, unless its table `is_critical`.
pub(super) fn refusal(effect: &Effect, is_critical: bool) -> Option<(String, String)> {
    let application = |document: &str| document.split('/').next().map(str::to_owned);
    let is_loss = |it: &&Override| {
        it.drops_entry() && (is_critical || application(&it.weaker) == application(&it.stronger))
    };

    let before = BTreeSet::from_iter(&effect.overrides_before);
    let mut losses = effect.overrides.iter().filter(is_loss);
    let Override {
        path,
        weaker,
        stronger,
        ..
    } = losses.find(|it| !before.contains(it))?;

    let message = format!(
        "{stronger} would replace the entries of {weaker}: keep them all in one document, \
         or remove them from {weaker} first"
    );
    Some((path.clone(), message))
}

/// The values that this document loses, and the entries that it takes from others.
pub(super) fn warnings(document: &DraftDocument<'_>, effect: &Effect) -> BTreeSet<String> {
    let own = document.name.in_namespace();
    let is_own = |it: &&Override| *it.weaker == own || (*it.stronger == own && it.drops_entry());
    let describe = |it: &Override| {
        let (path, weaker, stronger) = (&it.path, &it.weaker, &it.stronger);
        format!("{path} of {weaker} has no effect, because {stronger} replaces it")
    };
    effect
        .overrides
        .iter()
        .filter(is_own)
        .map(describe)
        .collect()
}
