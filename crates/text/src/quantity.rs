//! Sizes, shares and numbers of cores.

use crate::{ValueError, trim, unsigned};

const SIZE: ValueError = ValueError::Form("a size, such as 65536, 10MB or 2GiB");
const SHARE: ValueError = ValueError::Form("a number or a percentage, such as 0.1 or 10%");
const PERCENTAGE: ValueError = ValueError::Form("a percentage, such as 99.5%");
const CORES: ValueError = ValueError::Form("a number of cores, such as 0.5 or 500m");

/// Splits off a decimal number without a sign, and the spaces after it.
pub(crate) fn split_number(text: &str) -> Option<(f64, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, rest) = text.split_at(end.unwrap_or(text.len()));
    Some((number.parse().ok()?, rest.trim_start()))
}

/// Parses a size in bytes, in any letter case.
///
/// `kB`, `MB`, `GB` and `TB` are powers of 1,000. `KiB` and `Ki` to `TiB` and `Ti` are powers of 1,024.
/// So are the letters `k` to `t` alone, as in nginx and Java.
pub fn bytes(text: &str) -> Result<u64, ValueError> {
    if let plain @ (Ok(_) | Err(ValueError::Range)) = unsigned(text) {
        return plain;
    }

    let lower = trim(text).to_ascii_lowercase();
    let (number, unit) = split_number(&lower).ok_or(SIZE)?;
    let power = |letter: &str| Some("kmgt".find(letter)? as i32 + 1);
    let factor = match unit.split_at_checked(1) {
        Some(("b", "" | "yte" | "ytes")) if number.fract() == 0.0 => Some(1.0),
        Some((letter, "b")) => power(letter).map(|power| 1000_f64.powi(power)),
        Some((letter, "" | "i" | "ib")) => power(letter).map(|power| 1024_f64.powi(power)),
        _ => None,
    };

    let size = (number * factor.ok_or(SIZE)?).round();
    match size < u64::MAX as f64 {
        true => Ok(size as u64),
        false => Err(ValueError::Range),
    }
}

/// Parses a share of a whole: `0.1` and `10%` are both 0.1.
pub fn share(text: &str) -> Result<f64, ValueError> {
    scaled(text, &[("%", 100.0)]).ok_or(SHARE)
}

/// Parses a percentage: `99.5` and `99.5%` are both 99.5.
pub fn percentage(text: &str) -> Result<f64, ValueError> {
    scaled(text, &[("%", 1.0)]).ok_or(PERCENTAGE)
}

/// Parses a weight, which is a whole number: `90` and `90%` are both 90.
pub fn weight(text: &str) -> Result<u64, ValueError> {
    unsigned(trim(text).strip_suffix('%').unwrap_or(text))
}

/// Parses a number of cores: `0.5`, `500m` and `50%` are all half a core.
pub fn cores(text: &str) -> Result<f64, ValueError> {
    scaled(text, &[("m", 1000.0), ("%", 100.0)]).ok_or(CORES)
}

/// Parses a finite number that may have one of these suffixes, and divides it by the suffix's divisor.
fn scaled(text: &str, suffixes: &[(&str, f64)]) -> Option<f64> {
    let text = trim(text);
    let strip = |(suffix, divisor): &(&str, f64)| Some((text.strip_suffix(suffix)?, *divisor));
    let (digits, divisor) = suffixes.iter().find_map(strip).unwrap_or((text, 1.0));
    let whole = || unsigned(digits).ok().map(|number| number as f64);
    let number = trim(digits).parse::<f64>().ok().or_else(whole)?;
    number.is_finite().then(|| number / divisor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (text, size) in [
            ("65_536", Ok(65_536)),
            ("0x1b", Ok(27)),
            ("8e9", Ok(8_000_000_000)),
            ("100 B", Ok(100)),
            ("2GiB", Ok(2 << 30)),
            ("1.5 Mi\r\n", Ok(3 << 19)),
            ("10m", Ok(10 << 20)),
            ("10MB", Ok(10_000_000)),
            ("99999999TiB", Err(ValueError::Range)),
            ("1.5", Err(SIZE)),
            ("1.5B", Err(SIZE)),
            ("-1k", Err(SIZE)),
            ("1Mbit", Err(SIZE)),
            ("1é", Err(SIZE)),
            ("MB", Err(SIZE)),
        ] {
            assert_eq!(bytes(text), size, "{text:?}");
        }
    }

    #[test]
    fn shares_and_cores() {
        assert_eq!(["0.1", "10%", " 10 % "].map(share), [Ok(0.1); 3]);
        assert_eq!(["99.5", "99.5%"].map(percentage), [Ok(99.5); 2]);
        assert_eq!(["90", "90%", " 90 % "].map(weight), [Ok(90); 3]);
        assert_eq!(["0.5", "500m", "50%"].map(cores), [Ok(0.5); 3]);
        assert_eq!(["", "%", "NaN", "1%%", "500M"].map(cores), [Err(CORES); 5]);
    }
}
