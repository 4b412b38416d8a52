//! Ids in requests.

use crate::error::{Error, reasons};

/// Parses a positive 64-bit id. Only its canonical decimal form is accepted: no sign, no leading
/// zeros.
pub fn parse_id(text: &str) -> Result<i64, Error> {
    let id = text.parse::<i64>().ok().filter(|id| *id > 0);
    let is_canonical = |id: &i64| id.to_string() == text;
    id.filter(is_canonical)
        .ok_or_else(|| Error::of(&reasons::INVALID_PARAM))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_in_canonical_form_only() {
        assert_eq!(parse_id("9223372036854775807").unwrap(), i64::MAX);

        for text in [
            "",
            "0",
            "-1",
            "+1",
            "01",
            "1.0",
            " 1",
            "abc",
            "9223372036854775808",
        ] {
            assert!(
                parse_id(text).unwrap_err().is(&reasons::INVALID_PARAM),
                "{text}"
            );
        }
    }
}
