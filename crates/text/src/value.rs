//! Booleans and whole numbers.

use crate::trim;

/// A value cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The text does not have this form.
    #[error("expected {0}")]
    Form(&'static str),
    /// The number is too large or too small for its type.
    #[error("value out of range")]
    Range,
}

const BOOLEAN: ValueError = ValueError::Form("true or false");
const NUMBER: ValueError = ValueError::Form("a whole number, such as 100");

/// Parses `true` or `false`, and the other words for them in Go and YAML: `yes`, `on`, `t`, `1` and
/// their opposites, in any letter case.
pub fn boolean(text: &str) -> Result<bool, ValueError> {
    match trim(text).to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Ok(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Ok(false),
        _ => Err(BOOLEAN),
    }
}

/// Parses an integer that is not negative.
///
/// Digits can be separated by `_`. The prefixes `0x`, `0o` and `0b` select another base; leading
/// zeros are ignored. `8e9` and `10.0` are whole numbers too.
pub fn unsigned(text: &str) -> Result<u64, ValueError> {
    magnitude(trim(text))
}

/// Parses a whole number with an optional sign; otherwise like [`unsigned`].
pub fn signed(text: &str) -> Result<i64, ValueError> {
    let (is_negative, digits) = split_sign(trim(text));
    let magnitude = i128::from(magnitude(digits)?);
    let number = if is_negative { -magnitude } else { magnitude };
    number.try_into().map_err(|_| ValueError::Range)
}

pub(crate) fn split_sign(text: &str) -> (bool, &str) {
    match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    }
}

fn magnitude(text: &str) -> Result<u64, ValueError> {
    let lower = text.to_ascii_lowercase();
    let (digits, base) = match lower.as_bytes() {
        [b'0', b'x', ..] => (&lower[2..], 16),
        [b'0', b'o', ..] => (&lower[2..], 8),
        [b'0', b'b', ..] => (&lower[2..], 2),
        _ => (&lower[..], 10),
    };
    if base == 10 && digits.contains(['.', 'e']) {
        return whole_decimal(digits);
    }

    let has_prefix = base != 10;
    let has_valid_underscores = !digits.contains("__")
        && !digits.ends_with('_')
        && (has_prefix || !digits.starts_with('_'));

    let digits: String = digits.chars().filter(|c| *c != '_').collect();
    let all_digits = digits.chars().all(|c| c.is_digit(base));
    if digits.is_empty() || !all_digits || !has_valid_underscores {
        return Err(NUMBER);
    }
    u64::from_str_radix(&digits, base).map_err(|_| ValueError::Range)
}

/// Parses a decimal fraction or a number with an exponent, if its value is whole.
fn whole_decimal(text: &str) -> Result<u64, ValueError> {
    /// 2^53: `f64` represents all integers below it exactly, but 2^53 + 1 becomes 2^53.
    const EXACT_END: f64 = 9_007_199_254_740_992.0;
    let is_plain = text.starts_with(|c: char| c.is_ascii_digit());
    match text.parse::<f64>() {
        Ok(number) if is_plain && number.fract() == 0.0 => match number < EXACT_END {
            true => Ok(number as u64),
            false => Err(ValueError::Range),
        },
        Ok(_) | Err(_) => Err(NUMBER),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans() {
        for (text, value) in [
            ("true", Ok(true)),
            ("True", Ok(true)),
            ("T", Ok(true)),
            ("yes", Ok(true)),
            ("ON", Ok(true)),
            (" 1\r\n", Ok(true)),
            ("false", Ok(false)),
            ("No", Ok(false)),
            ("off", Ok(false)),
            ("0", Ok(false)),
            ("", Err(BOOLEAN)),
            ("2", Err(BOOLEAN)),
            ("truee", Err(BOOLEAN)),
        ] {
            assert_eq!(boolean(text), value, "{text:?}");
        }
    }

    #[test]
    fn numbers() {
        for (text, value) in [
            ("0", Ok(0)),
            (" 100\r", Ok(100)),
            ("\u{feff}7", Ok(7)),
            ("016", Ok(16)),
            ("0x10", Ok(16)),
            ("0b11", Ok(3)),
            ("0o17", Ok(15)),
            ("0x_f", Ok(15)),
            ("1_048_576", Ok(1_048_576)),
            ("8e9", Ok(8_000_000_000)),
            ("1.5E3", Ok(1500)),
            ("10.0", Ok(10)),
            ("18446744073709551615", Ok(u64::MAX)),
            ("18446744073709551616", Err(ValueError::Range)),
            ("9007199254740991.0", Ok(9_007_199_254_740_991)),
            ("9007199254740993.0", Err(ValueError::Range)),
            ("1e30", Err(ValueError::Range)),
            ("", Err(NUMBER)),
            ("-1", Err(NUMBER)),
            ("1__0", Err(NUMBER)),
            ("_1", Err(NUMBER)),
            ("1_", Err(NUMBER)),
            ("1.5", Err(NUMBER)),
            (".0", Err(NUMBER)),
            ("1,048", Err(NUMBER)),
            ("1MB", Err(NUMBER)),
            ("e", Err(NUMBER)),
            ("infinity", Err(NUMBER)),
        ] {
            assert_eq!(unsigned(text), value, "{text:?}");
        }

        for (text, value) in [
            ("-9223372036854775808", Ok(i64::MIN)),
            ("9223372036854775808", Err(ValueError::Range)),
            ("+5", Ok(5)),
            ("--5", Err(NUMBER)),
            ("- 5", Err(NUMBER)),
        ] {
            assert_eq!(signed(text), value, "{text:?}");
        }
    }
}
