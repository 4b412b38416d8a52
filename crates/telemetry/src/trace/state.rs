//! The header `tracestate` of W3C Trace Context: a list of `key=value`, the newest first.

use std::sync::Arc;

use super::SpanContext;

/// The limits of the standard.
const MEMBERS_MAX: usize = 32;
const PART_BYTES_MAX: usize = 256;

/// A longer list loses whole members: first the long ones, and then the last ones.
const BYTES_MAX: usize = 512;
const LONG_MEMBER_BYTES: usize = 128;

impl SpanContext {
    /// Sets the state from the values of all headers `tracestate`. An invalid list is discarded.
    #[must_use]
    pub fn with_state<'a>(self, headers: impl Iterator<Item = &'a [u8]>) -> Self {
        let state = parse(headers);
        Self { state, ..self }
    }
}

fn parse<'a>(headers: impl Iterator<Item = &'a [u8]>) -> Option<Arc<str>> {
    let mut members: Vec<&str> = Vec::new();
    let given = headers.flat_map(|header| header.split(|byte| *byte == b','));
    let given = given.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty());
    for (index, member) in given.enumerate() {
        let member = str::from_utf8(member).ok()?;
        let (key, value) = member.split_once('=')?;
        if index == MEMBERS_MAX || !is_valid(key, value) {
            return None;
        }
        if !members
            .iter()
            .any(|it| it.starts_with(&member[..=key.len()]))
        {
            members.push(member);
        }
    }

    while members.iter().map(|it| it.len() + 1).sum::<usize>() > BYTES_MAX + 1 {
        let long = members.iter().rposition(|it| it.len() > LONG_MEMBER_BYTES);
        members.remove(long.unwrap_or(members.len() - 1));
    }
    (!members.is_empty()).then(|| members.join(",").into())
}

fn is_valid(key: &str, value: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    key.starts_with(is_plain)
        && key.len() <= PART_BYTES_MAX
        && key.chars().all(|c| is_plain(c) || "_-*/@".contains(c))
        && (1..=PART_BYTES_MAX).contains(&value.len())
        && value.chars().all(|c| matches!(c, ' '..='~') && c != '=')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_list_is_passed_on_in_whole_members() {
        let list = |count, value: &str| {
            Vec::from_iter((10..10 + count).map(|key| format!("k{key}={value}"))).join(",")
        };
        let (long, medium) = ("x".repeat(250), "x".repeat(60));
        for (given, expected) in [
            ("a=1 ,\t, b@c= 2,a=3".to_owned(), "a=1,b@c= 2".to_owned()),
            (
                format!("a={long},b={long},c=3,d=4"),
                format!("a={long},c=3,d=4"),
            ),
            (list(10, &medium), list(7, &medium)),
            (list(32, "1"), list(32, "1")),
            (list(33, "1"), String::new()),
        ] {
            let state = parse([given.as_bytes()].into_iter());
            assert_eq!(state.as_deref().unwrap_or_default(), expected);
        }

        for invalid in ["a=1,B=2", "a=1,b", "a=", "a=b=c", "@a=1", "a=é", ""] {
            assert_eq!(parse([invalid.as_bytes()].into_iter()), None, "{invalid}");
        }
    }
}
