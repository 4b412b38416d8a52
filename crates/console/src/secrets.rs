//! Keeps secrets off all pages. The editor shows numbered placeholders instead, and [`restore`] puts
//! the secrets back before a publication.

use std::ops::Range;

use catena_key_roots::Root;
use catena_middleware::Result;
use catena_util::secrets::{
    document::{MARK, find},
    is_secret_name,
};

use crate::{errors::invalid, language::t};

pub(crate) const HIDDEN: &str = "‹hidden›";

/// The prefix of a key, if neither keys nor values are shown below it.
pub(crate) fn closed_prefix(key: &[u8]) -> Option<&'static str> {
    Root::of(key)
        .filter(|root| root.is_secret)
        .map(|root| root.prefix)
}

/// A text without its secrets.
pub fn hide(text: &str) -> String {
    replace(text, |_| HIDDEN.to_owned())
}

/// The value of a key, an attribute or a header, without its secrets.
pub(crate) fn hide_value(name: &[u8], value: &[u8]) -> String {
    match is_secret_key(name) {
        true => HIDDEN.to_owned(),
        false => hide(&String::from_utf8_lossy(value)),
    }
}

/// Whether a name hides all of its value.
pub(crate) fn is_secret_key(name: &[u8]) -> bool {
    let is_secret = name.split(|byte| *byte == b'/').any(is_secret_name);
    is_secret || is_auth_document(name) || closed_prefix(name).is_some()
}

/// Whether a key belongs to a document that `--auth store` reads, or to its history.
pub(crate) fn is_auth_document(key: &[u8]) -> bool {
    let application = key.split(|byte| *byte == b'/').nth(4).unwrap_or_default();
    key.starts_with(b"/config") && (application == b"auth" || application.starts_with(b"auth@"))
}

/// A text with a numbered placeholder for each secret.
pub(crate) fn with_placeholders(text: &str) -> String {
    replace(text, |index| format!("{MARK} {}›", index + 1))
}

/// Replaces the placeholders in an edited text with the secrets of the original.
pub(crate) fn restore(edited: &str, original: &str) -> Result<String> {
    let secrets = find(original);
    let mut parts = edited.split(MARK);
    let mut text = parts.next().unwrap_or_default().to_owned();
    let mut restored = Vec::new();
    for part in parts {
        let secret = part.split_once('›').and_then(|(number, rest)| {
            let index = number.trim().parse::<usize>().ok()?.checked_sub(1)?;
            Some((secrets.get(index)?.clone(), rest))
        });
        let unknown = t(
            "a placeholder ‹hidden N› was changed",
            "占位符 ‹hidden N› 已被改动",
        );
        let (range, rest) = secret.ok_or_else(|| invalid(unknown))?;
        let secret = &original[range.clone()];
        if secret.contains('\n') && last_indent(&text) != last_indent(&original[..range.start]) {
            return Err(invalid(t(
                "a hidden value with several lines must keep its indentation",
                "多行的隐藏值必须保持原有的缩进",
            )));
        }
        restored.push(text.len()..text.len() + secret.len());
        text.extend([secret, rest]);

        if text.len() > edited.len() + 2 * original.len() {
            return Err(invalid(t(
                "the placeholders are repeated too often",
                "占位符重复过多",
            )));
        }
    }
    keeping_hidden(text, &restored)
}

fn last_indent(text: &str) -> usize {
    let line = text.rsplit('\n').next().unwrap_or_default();
    line.len() - line.trim_start().len()
}

/// Whether two texts have the same secrets in the same order.
pub(crate) fn have_same_secrets(a: &str, b: &str) -> bool {
    let of_a = find(a).into_iter().map(|secret| &a[secret]);
    of_a.eq(find(b).into_iter().map(|secret| &b[secret]))
}

pub(crate) fn has_placeholders(text: &str) -> bool {
    text.contains(MARK)
}

/// The line of an edited text that becomes `line` when it is [restored](restore). A secret can have many lines.
pub(crate) fn line_with_placeholders(edited: &str, original: &str, line: usize) -> usize {
    let secrets = find(original);
    let further_lines = |part: &str| {
        let number: usize = part.split_once('›')?.0.trim().parse().ok()?;
        let secret = secrets.get(number.checked_sub(1)?)?;
        Some(original[secret.clone()].matches('\n').count())
    };

    let mut last = 0;
    let reaches_line = |text: &str| {
        last += 1 + text
            .split(MARK)
            .skip(1)
            .filter_map(further_lines)
            .sum::<usize>();
        last >= line
    };
    edited
        .split('\n')
        .position(reaches_line)
        .map_or(line, |index| index + 1)
}

/// Replaces a part of a text. The new part can change how the rest is read, for example with a quote.
pub(crate) fn splice(original: &str, part: Range<usize>, new: &str) -> Result<String> {
    let text = [&original[..part.start], new, &original[part.end..]].concat();
    let moved = |at: usize| match at <= part.start {
        true => at,
        false => at.max(part.end) - part.len() + new.len(),
    };
    let secrets = find(original).into_iter();
    let secrets = Vec::from_iter(secrets.map(|it| moved(it.start)..moved(it.end)));
    keeping_hidden(text, &secrets)
}

/// Returns the text, unless a page would show one of these parts.
fn keeping_hidden(text: String, secrets: &[Range<usize>]) -> Result<String> {
    let hidden = find(&text);
    let stays_hidden = |secret: &Range<usize>| {
        let next = hidden.get(hidden.partition_point(|it| it.end < secret.end));
        next.is_some_and(|it| it.start <= secret.start)
    };
    match secrets.iter().all(stays_hidden) {
        true => Ok(text),
        false => Err(invalid(t(
            "a hidden value was moved to a place where it would be visible",
            "隐藏的值被移到了会显示出来的位置",
        ))),
    }
}

fn replace(text: &str, placeholder: fn(usize) -> String) -> String {
    let (mut shown, mut end) = (String::new(), 0);
    for (index, secret) in find(text).into_iter().enumerate() {
        shown.extend([&text[end..secret.start], &placeholder(index)]);
        end = secret.end;
    }
    shown + &text[end..]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each text has its secrets as `S3`. `keep` must stay visible.
    const TEXTS: [&str; 33] = [
        "dsn: keep:S3@/shop",
        "requirepass \"S3 S3\"\nkeep 1",
        "requirepass S3 # keep",
        "masterauth S3\nkeep 1",
        "command: redis-server --requirepass S3 --keep 1",
        r#"{"args": ["--requirepass", "S3", "keep"]}"#,
        "shop: {db-password: S3 S3, keep: 1}",
        r#"{"a": 1, "tokens": ["S3],", {"b": "S3"}], "keep": 1}"#,
        "url: postgres://keep:S3/S3@db/shop",
        "dsn: keep:S3@tcp(db:3306)/shop",
        "db.password S3\r\nkeep 1",
        "{\n \"password\":\n\"S3\", \"keep\": 1}",
        "é: &p S3\npassword: *p\nkeep: &q 1",
        "<keep><password>S3 S3</password><pwd><![CDATA[S3]]></pwd></keep>",
        "<p name=\"password\" value=\"S3\"/>keep",
        "- name: DB_PASSWORD\n  value: S3\n- name: A\n  value: keep",
        "Pass: S3\naws_secret_access_key: S3\nbypass: keep",
        "a: enc:v1:k:S3+/==\nkeep: 1",
        "keep $argon2id$v=19$m=1,t=2$S3$S3 é",
        "a = '$2b$12$S3.S3' # keep",
        "a: |\n  -----BEGIN PRIVATE KEY-----\n  S3\n  -----END PRIVATE KEY-----\nkeep: 1",
        "keep: Bearer eyJS3.eyJS3.S3-_",
        "url = \"mysql://keep:S3@S3@db/shop\"",
        "db:\r\n  Password: S3 S3\r\n  keep: 1\r\n",
        r#"{"api_key":"S3\"S3","keep":1}"#,
        r#"{"keep":"{\"token\":\"S3\"}"}"#,
        "secret: >\n  S3\n\n  S3\nkeep: 1",
        "tokens:\n- S3\n- S3\nkeep: 1",
        "- password: 'S3''S3'\n  keep: 1",
        "password = \"\"\"\nS3\n\"\"\"\nkeep = 1",
        "db.password=S3\\\nS3\nkeep=1",
        "keep: 密码 ‹hidden 7› ‹hidden›",
        "keep: 1\npassword: \"S3é\\",
    ];

    #[test]
    fn secrets_are_hidden_and_survive_an_edit() {
        for text in TEXTS {
            let shown = hide(text);
            assert!(!shown.contains("S3") && shown.contains("keep"), "{shown}");
            let edited = with_placeholders(text).replace("keep", "other");
            assert_eq!(
                restore(&edited, text).unwrap(),
                text.replace("keep", "other")
            );
        }
    }

    #[test]
    fn line_below_a_long_secret_is_found_in_the_editor() {
        let original = "a: 1\nb: |\n  -----BEGIN KEY-----\n  S3\n  -----END KEY-----\nc: 1";
        let edited = with_placeholders(original);
        let lines = [1, 3, 5, 6].map(|line| line_with_placeholders(&edited, original, line));
        assert_eq!(lines, [1, 3, 3, 4]);
        assert!(restore(&edited.replace("  ", " "), original).is_err());
    }

    #[test]
    fn secret_roots_are_closed() {
        assert_eq!(closed_prefix(b"/observe/v1/a/key"), Some("/observe/v1/"));
        assert_eq!(closed_prefix(b"/scaling/v1/a/log"), None);
    }

    #[test]
    fn no_part_of_a_text_causes_a_panic() {
        for text in TEXTS {
            for (at, _) in text.char_indices() {
                for part in [&text[..at], &text[at..]] {
                    assert_eq!(restore(&with_placeholders(part), part).unwrap(), part);
                }
            }
        }
    }

    #[test]
    fn an_edit_cannot_reveal_or_damage_a_secret() {
        for edited in [
            "motd: ‹hidden 1›",
            "password: ‹hidden 2›",
            "password: ‹hidden›",
        ] {
            assert!(restore(edited, "password: S3").is_err(), "{edited}");
        }
    }

    #[test]
    fn settings_for_authentication_and_secret_keys_are_hidden_entirely() {
        assert_eq!(
            hide("issuers: [{keys: [{algorithm: HS256, key: S3}]}]"),
            HIDDEN
        );
        assert_eq!(hide_value(b"/shop/db-password", b"S3"), HIDDEN);
        assert_eq!(hide_value(b"/shop/motd", b"hello"), "hello");
    }
}
