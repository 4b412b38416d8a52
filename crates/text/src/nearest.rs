//! [`nearest`] and [`suggestion`]: find the name that was meant.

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

/// The known name that is probably meant, for a message such as "did you mean …?".
///
/// This is stricter than [`nearest`], because a wrong suggestion is worse than none. Shared words
/// do not make two names similar, so `gateway-port` is no misspelling of `gateway-acme`. If two
/// names fit equally well, the result is `None`.
pub fn suggestion<T: AsRef<str>>(name: &str, known: impl IntoIterator<Item = T>) -> Option<T> {
    let rated = known
        .into_iter()
        .filter_map(|known| Some((slips(name, known.as_ref())?, known)));
    let mut rated = Vec::from_iter(rated);
    rated.sort_by_key(|(slips, _)| *slips);

    let mut rated = rated.into_iter();
    let (fewest, best) = rated.next()?;
    let is_tie = rated.any(|(slips, other)| slips == fewest && other.as_ref() != best.as_ref());
    (!is_tie).then_some(best)
}

/// The number of wrong characters in `typed`, if it is a misspelling or an abbreviation of `known`.
fn slips(typed: &str, known: &str) -> Option<usize> {
    let words = |name: &str| Vec::from_iter(name.split(['-', '_', '.']).map(str::to_lowercase));
    let mut typed = words(typed);
    let mut known = words(known);
    while !typed.is_empty() && typed.last() == known.last() {
        typed.pop();
        known.pop();
    }
    let shared = typed.iter().zip(&known).take_while(|(a, b)| a == b).count();
    let has_all_words = typed.len() == known.len();
    let typed = typed[shared..].concat();
    let known = known[shared..].concat();

    let distance = strsim::osa_distance(&typed, &known);
    let length = typed.len().max(known.len());
    // In a short word, another first letter makes another word: `set` and `get`.
    let is_other_word =
        length <= 4 && typed.len() == known.len() && typed.chars().next() != known.chars().next();
    let is_opposite = ["in", "un", "no"]
        .iter()
        .any(|not| known == format!("{not}{typed}") || typed == format!("{not}{known}"));
    let is_typo = distance <= (length / 4).clamp(1, 2)
        && distance < length.max(1)
        && !is_other_word
        && !is_opposite;
    let is_abbreviation = has_all_words && typed.len() >= 3 && known.starts_with(&typed);
    (is_typo || is_abbreviation).then_some(distance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggestion_is_right_or_absent() {
        let known = "gateway-acme user-age-min language port-offset get preserve-host m1 m2";
        for (typed, meant) in [
            ("gatway-acme", Some("gateway-acme")),
            ("langauge", Some("language")),
            ("lang", Some("language")),
            ("preserveHost", Some("preserve-host")),
            ("PRESERVE_HOST", Some("preserve-host")),
            ("gateway-port", None),
            ("user-age-max", None),
            ("port", None),
            ("set", None),
            ("m3", None),
            ("", None),
        ] {
            assert_eq!(suggestion(typed, known.split(' ')), meant, "{typed}");
        }
    }
}
