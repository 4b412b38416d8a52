//! What a member must know about the ids of users, to ask for a gap in them after a loss of data.

/// The start of the keys that say which database each service uses.
pub const DATABASES: &str = "/databases/v1/";

/// The last word in the value of a counter whose next id must follow a gap.
pub const GAP: &str = "gap";

/// The id of the lease that shows that a store has lost data at some time: "lostdata" in ASCII.
pub const DATA_LOSS_LEASE: i64 = 0x6c6f_7374_6461_7461;

/// The key with the last id that a user has got.
pub fn counter_key(namespace: &str) -> String {
    format!("/users/v1/{namespace}/last-id")
}

/// The key of the counter, if this key below [`DATABASES`] belongs to a user service.
pub fn counter_of_database(key: &[u8]) -> Option<String> {
    let key = str::from_utf8(key).ok()?;
    let (namespace, rest) = key.strip_prefix(DATABASES)?.split_once('/')?;
    rest.starts_with("user/").then(|| counter_key(namespace))
}

/// The value of a counter with the word [`GAP`] at its end. `None` if it has that word already.
pub fn ask_for_gap(value: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(value);
    let mut words = Vec::from_iter(text.split_whitespace());
    if words
        .last()
        .is_some_and(|word| word.eq_ignore_ascii_case(GAP))
    {
        return None;
    }
    words.push(GAP);
    Some(words.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_user_service_has_a_counter() {
        for (key, counter) in [
            ("shop/user/store/remembered", Some("/users/v1/shop/last-id")),
            ("shop/user/7f3a/remembered", Some("/users/v1/shop/last-id")),
            ("shop/user.queue/7f3a/remembered", None),
            ("shop/stock/store/remembered", None),
        ] {
            let found = counter_of_database(format!("{DATABASES}{key}").as_bytes());
            assert_eq!(found.as_deref(), counter, "{key}");
        }
    }

    #[test]
    fn gap_is_asked_for_once_and_keeps_the_offset() {
        for (value, asked) in [
            ("", Some("gap")),
            ("offset 7", Some("offset 7 gap")),
            ("offset 7 gap", None),
            ("Gap\r\n", None),
        ] {
            assert_eq!(ask_for_gap(value.as_bytes()).as_deref(), asked, "{value:?}");
        }
    }
}
