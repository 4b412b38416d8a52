//! Replaces the secrets in the files that people edit, and keeps the rest of their text.

use serde::Deserialize;

const PRIVATE_KEY_LABEL: &str = "PRIVATE KEY-----";

/// What precedes the public key in a file with a private key of age.
const PUBLIC_KEY_COMMENT: &str = "# public key:";

#[derive(Deserialize)]
struct AuthFile {
    auth: Auth,
}

#[derive(Deserialize)]
struct Auth {
    issuers: Vec<Issuer>,
}

#[derive(Deserialize)]
struct Issuer {
    #[serde(default)]
    keys: Vec<Key>,
}

#[derive(Deserialize)]
struct Key {
    algorithm: String,
    key: String,
}

impl Key {
    fn can_sign(&self) -> bool {
        self.algorithm.to_ascii_uppercase().starts_with("HS")
            || self.key.contains(PRIVATE_KEY_LABEL)
    }
}

/// The key that signs tokens, if it is the only key of its issuer, and has the algorithm that `init`
/// chooses. Any further key could verify the tokens of an earlier one.
fn only_signing_key(auth_file: &str) -> Option<String> {
    let file: AuthFile = serde_yaml_ng::from_str(auth_file).ok()?;
    let mut issuers = file.auth.issuers;
    issuers.retain(|issuer| issuer.keys.iter().any(Key::can_sign));
    match &issuers[..] {
        [Issuer { keys }] if keys.len() == 1 && keys[0].algorithm.eq_ignore_ascii_case("ES256") => {
            Some(keys[0].key.clone())
        }
        _ => None,
    }
}

/// The settings of tokens with the signing key of `new_file`. `None` if their keys are not as `init`
/// writes them.
pub(crate) fn with_signing_key(auth_file: &str, new_file: &str) -> Option<String> {
    let old_key = only_signing_key(auth_file)?;
    let new_key = only_signing_key(new_file)?;
    let mut lines = Vec::from_iter(auth_file.lines().map(str::to_owned));
    let first = lines
        .iter()
        .position(|line| line.contains(PRIVATE_KEY_LABEL))?;
    let last = lines
        .iter()
        .rposition(|line| line.contains(PRIVATE_KEY_LABEL))?;

    let indent = " ".repeat(lines[first].len() - lines[first].trim_start().len());
    let new_lines = new_key.lines().map(|line| format!("{indent}{line}"));
    let old_lines = Vec::from_iter(lines.splice(first..=last, new_lines));
    let text = lines.join("\n") + "\n";

    // A quoted key, or another key in a comment, would make the replaced lines more than the key.
    let was_only_the_key = old_lines.iter().map(|line| line.trim()).eq(old_key.lines());
    was_only_the_key.then_some(text)
}

/// The description with another public key for backups. `None` if it has none of those that are named
/// in `key_file`.
pub(crate) fn with_backup_key(
    description: &str,
    key_file: &str,
    public_key: &str,
) -> Option<String> {
    let old_keys = key_file
        .lines()
        .filter_map(|line| Some(line.strip_prefix(PUBLIC_KEY_COMMENT)?.trim()))
        .filter(|key| !key.is_empty());

    let mut text = description.to_owned();
    for old_key in old_keys {
        text = text.replace(old_key, public_key);
    }
    (text != description).then_some(text)
}

#[cfg(test)]
mod tests {
    use catena_app::auth::AuthSettings;

    use super::*;

    #[test]
    fn only_the_signing_key_changes() {
        let rule = "  access: [{ path: /admin, scopes: [admin] }]\n";
        let old = AuthSettings::template("catena").unwrap() + rule;
        for old in [old.clone(), old.replace('\n', "\r\n")] {
            let other = AuthSettings::template("catena").unwrap();
            let new = with_signing_key(&old, &other).unwrap();
            assert_eq!(only_signing_key(&new), only_signing_key(&other));

            let has_no_key = |line: &&str| !line.starts_with("            ");
            assert!(
                new.lines()
                    .filter(has_no_key)
                    .eq(old.lines().filter(has_no_key))
            );
        }
    }

    #[test]
    fn keys_that_were_arranged_by_hand_are_not_replaced() {
        let template = AuthSettings::template("catena").unwrap();
        let second_key = "        - { id: '2', algorithm: HS256, key: secret }\n  login:";
        for old in [
            template.replace("  login:", second_key),
            template.replace("ES256", "RS256"),
            template.clone() + "  access: []\n# -----END PRIVATE KEY-----\n",
            "auth: { issuers: [{ keys: [{ algorithm: ES256, key: '${KEY}' }] }] }".to_owned(),
        ] {
            assert_eq!(with_signing_key(&old, &template), None, "{old}");
        }
    }

    #[test]
    fn only_the_backup_key_of_the_directory_is_replaced() {
        let key_file = "# public key: age1old\nAGE-SECRET-KEY-1\n";
        let new = with_backup_key("encrypt-to = 'age1old,age1ann'", key_file, "age1new");
        assert_eq!(new.unwrap(), "encrypt-to = 'age1new,age1ann'");
        assert_eq!(
            with_backup_key("encrypt-to = 'age1ann'", key_file, "age1new"),
            None
        );
    }
}
