//! [`Recipients`]: who can read the backups in a bucket.

use std::str::FromStr;

use anyhow::{Error, Result, ensure};

use super::encryption::check_recipients;

const NONE: &str = "none";

/// The value of `--encrypt-to`. It has no default, because a backup has all secrets of the store.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Recipients {
    /// Public keys of age, separated by commas.
    Keys(String),
    /// The operator has written `none`, so whoever can read the bucket can read the backups.
    Unencrypted,
}

impl FromStr for Recipients {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let text = catena_text::trim(text);
        if text == NONE {
            return Ok(Self::Unencrypted);
        }

        ensure!(
            catena_text::list(text).next().is_some(),
            "expected public keys of age, or {NONE} to upload plain text"
        );
        check_recipients(text)?;
        Ok(Self::Keys(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Y11
    #[test]
    fn only_the_word_none_turns_the_encryption_off() {
        for text in ["none", " none\n"] {
            assert_eq!(text.parse().ok(), Some(Recipients::Unencrypted), "{text:?}");
        }
        for text in ["", " \n", ",", "off", "false", "none,", "age1typo"] {
            assert!(text.parse::<Recipients>().is_err(), "{text:?}");
        }
    }
}
