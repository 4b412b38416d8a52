//! [`nearest`]: finds the name that was meant.

/// The most similar of the known names, if `name` can be a misspelling of it. Letter case is ignored.
/// So is `prefix`, which would make all short names look similar.
pub fn nearest<T: AsRef<str>>(
    name: &str,
    prefix: &str,
    known: impl IntoIterator<Item = T>,
) -> Option<T> {
    let plain = |name: &str| name.trim_start_matches(prefix).to_ascii_lowercase();
    let name = plain(name);
    let distance = |known: &T| strsim::osa_distance(&name, &plain(known.as_ref()));
    let nearest = known.into_iter().min_by_key(distance)?;
    (distance(&nearest) <= name.len().max(3) / 3).then_some(nearest)
}
