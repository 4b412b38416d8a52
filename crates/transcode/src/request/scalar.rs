//! Encodes scalar values exactly.

use std::str::FromStr;

use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::BufMut;
use catena_middleware::extract::json::Value as Json;
use prost::encoding::encode_varint;
use prost_reflect::Kind;

use crate::fields::is_null_value;

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::Indifferent);

/// JSON can have bytes in both alphabets of base64.
const ALPHABETS: [GeneralPurpose; 2] = [
    GeneralPurpose::new(&alphabet::STANDARD, LENIENT),
    GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT),
];

/// Appends a value without its key. `None` if the JSON is not a value of this type.
pub(super) fn encode(kind: &Kind, json: &Json, out: &mut Vec<u8>) -> Option<()> {
    match (kind, json) {
        (Kind::String, Json::Text(text)) => delimited(text.as_bytes(), out),
        (Kind::Bytes, Json::Text(text)) => {
            delimited(
                &ALPHABETS
                    .iter()
                    .find_map(|base64| base64.decode(text).ok())?,
                out,
            );
        }
        (Kind::Bool, Json::Bool(value)) => out.push(u8::from(*value)),
        (Kind::Enum(_), Json::Null) if is_null_value(kind) => out.push(0),
        (Kind::Enum(values), Json::Text(name)) => {
            signed(values.get_value_by_name(name)?.number().into(), out);
        }
        (_, Json::Number(text) | Json::Text(text)) => number(kind, text, out)?,
        _ => return None,
    }
    Some(())
}

/// Appends bytes after their length.
pub(super) fn delimited(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn number(kind: &Kind, text: &str, out: &mut Vec<u8>) -> Option<()> {
    match kind {
        Kind::Double => out.put_f64_le(float(text, f64::is_finite)?),
        Kind::Float => out.put_f32_le(float(text, f32::is_finite)?),
        Kind::Int32 | Kind::Enum(_) => signed(integer::<i32>(text)?.into(), out),
        Kind::Int64 => signed(integer(text)?, out),
        Kind::Uint32 => encode_varint(integer::<u32>(text)?.into(), out),
        Kind::Uint64 => encode_varint(integer(text)?, out),
        Kind::Sint32 => zigzag(integer::<i32>(text)?.into(), out),
        Kind::Sint64 => zigzag(integer(text)?, out),
        Kind::Fixed32 => out.put_u32_le(integer(text)?),
        Kind::Fixed64 => out.put_u64_le(integer(text)?),
        Kind::Sfixed32 => out.put_i32_le(integer(text)?),
        Kind::Sfixed64 => out.put_i64_le(integer(text)?),
        Kind::Bool | Kind::String | Kind::Bytes | Kind::Message(_) => return None,
    }
    Some(())
}

fn signed(value: i64, out: &mut Vec<u8>) {
    encode_varint(value as u64, out);
}

fn zigzag(value: i64, out: &mut Vec<u8>) {
    signed((value << 1) ^ (value >> 63), out);
}

/// Parses a number, `NaN` or `Infinity`. A number that is too large does not become infinite.
fn float<T: FromStr + Copy>(text: &str, is_finite: fn(T) -> bool) -> Option<T> {
    let value = text.parse().ok()?;
    (is_finite(value) || !text.contains(|c: char| c.is_ascii_digit())).then_some(value)
}

fn integer<T: TryFrom<i128>>(text: &str) -> Option<T> {
    let value = text.parse().ok().or_else(|| whole_number(text))?;
    T::try_from(value).ok()
}

/// Parses a whole number that is written with a fraction or an exponent, such as `1.5e3`.
fn whole_number(text: &str) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent = i64::from(exponent.parse::<i32>().ok()?);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if whole.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Some(0);
    }

    let zeros = exponent + whole.len() as i64 - significant.len() as i64;
    let scale = 10_i128.checked_pow(u32::try_from(zeros).ok()?)?;
    significant.parse::<i128>().ok()?.checked_mul(sign * scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_exact_in_every_notation() {
        for (text, expected) in [
            ("9007199254740993.0", Some(9_007_199_254_740_993)),
            ("9.223372036854775807e18", Some(i64::MAX)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("-1.5E3", Some(-1500)),
            ("1200e-2", Some(12)),
            ("0.05e2", Some(5)),
            ("0e999", Some(0)),
            ("9223372036854775808", None),
            ("1.0000000000000000001", None),
            ("1e400", None),
            ("1e-1", None),
            ("e1", None),
            ("", None),
        ] {
            assert_eq!(integer::<i64>(text), expected, "{text}");
        }
    }
}
