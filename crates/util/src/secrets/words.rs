//! The words that name secrets.

/// In lower case, and without punctuation.
#[rustfmt::skip]
const WORDS: [&str; 21] = [
    "accesskey", "accountkey", "apikey", "authorization", "catenatracekey", "credential", "jsessionid", "masterauth", "passphrase",
    "passw", "passwd", "password", "passwordhash", "privatekey", "pwd", "requirepass", "secret", "secretkey", "signingkey",
    "subscriptionkey", "token",
];

/// These are secrets in a request. In a document they are settings, as in `hash-key: {cookie: id}`.
const REQUEST_WORDS: [&str; 2] = ["cookie", "signature"];

/// The bytes at the end of a text that are read as a name.
const NAME_BYTES_MAX: usize = 24;

fn normalized(text: &str) -> String {
    let mut text = text.to_ascii_lowercase();
    text.retain(|c| !matches!(c, '-' | '_' | '"' | '\'' | '\\'));
    text
}

/// Whether a text has a word for a secret anywhere.
pub fn mentions_secret(text: &str) -> bool {
    let text = normalized(text);
    WORDS
        .iter()
        .chain(&REQUEST_WORDS)
        .any(|word| text.contains(word))
}

/// Whether a text ends with the name of a secret: `db-password` does, and `token-ttl` does not.
pub fn is_secret_name(text: &[u8]) -> bool {
    let text = text.trim_ascii_end();
    let end = &text[text.len().saturating_sub(NAME_BYTES_MAX)..];
    let end = String::from_utf8_lossy(end);
    // As in go-zero. `bypass` is another word.
    let last_word = end
        .trim_end_matches(['"', '\'', '\\'])
        .rsplit(|c: char| !c.is_alphabetic())
        .next();
    if last_word.is_some_and(|it| it.eq_ignore_ascii_case("pass")) {
        return true;
    }

    let name = normalized(&end);
    let singular = name.strip_suffix('s').unwrap_or(&name);
    // The digest of a document would let a reader test guesses.
    name.ends_with("sha256")
        || WORDS
            .iter()
            .any(|word| name.ends_with(word) || singular.ends_with(word))
}

/// Whether text of an unknown form, such as the `Debug` output of a struct, may have a secret.
pub fn may_be_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    let has_user = |(_, rest): (&str, &str)| rest.contains('@');
    // Every JSON Web Token begins with `eyJ`.
    mentions_secret(text)
        || ["bearer ", "jwt", "session"]
            .iter()
            .any(|hint| lower.contains(hint))
        || text.contains("eyJ")
        || text.split_once("://").is_some_and(has_user)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_rules_know_a_name_in_any_spelling() {
        for name in [
            "X-Api-Key",
            "db_pwd",
            "signingKey",
            "catena_trace_key",
            "credentials",
            "requirepass",
        ] {
            assert!(is_secret_name(name.as_bytes()), "{name}");
            assert!(mentions_secret(name) && may_be_secret(name), "{name}");
        }
        assert!(!is_secret_name(b"token-ttl") && !mentions_secret("session.id"));
    }
}
