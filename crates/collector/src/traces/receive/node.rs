//! [`Node`]: a message or a field, in protobuf or in JSON.

use base64::{Engine, prelude::BASE64_STANDARD};
use prost::encoding::{WireType, decode_key, decode_varint};
use serde_json::Value;

/// A value whose type only the reader knows. A value of another type reads as 0 or as empty.
#[derive(Clone, Copy)]
pub(super) enum Node<'a> {
    Missing,
    Number(u64),
    Bytes(&'a [u8]),
    Json(&'a Value),
}

impl<'a> Node<'a> {
    /// `None` unless the bytes are a sequence of fields.
    pub(super) fn protobuf(message: &'a [u8]) -> Option<Self> {
        let mut rest = message;
        while !rest.is_empty() {
            next_field(&mut rest)?;
        }
        Some(Self::Bytes(message))
    }

    /// The field with this number in protobuf, or this name in JSON.
    pub(super) fn get(self, number: u32, name: &str) -> Self {
        match self {
            Self::Bytes(mut rest) => {
                let mut found = Self::Missing;
                while let Some((own, value)) = next_field(&mut rest) {
                    if own == number {
                        found = value;
                    }
                }
                found
            }
            _ => self.field(name),
        }
    }

    /// A field of JSON. Its name can be in camel case, or as in the `.proto` file.
    pub(super) fn field(self, name: &str) -> Self {
        let Self::Json(Value::Object(fields)) = self else {
            return Self::Missing;
        };
        let is_same = |(key, _): &(&String, _)| {
            let letters = key.bytes().filter(|it| *it != b'_');
            key.contains('_') && letters.eq(name.bytes().map(|it| it.to_ascii_lowercase()))
        };
        match fields
            .get(name)
            .or_else(|| Some(fields.iter().find(is_same)?.1))
        {
            None | Some(Value::Null) => Self::Missing,
            Some(value) => Self::Json(value),
        }
    }

    /// The values of a repeated field.
    pub(super) fn list(self, number: u32, name: &str) -> Box<dyn Iterator<Item = Self> + 'a> {
        let Self::Bytes(mut rest) = self else {
            return Box::new(self.field(name).items().iter().map(Self::Json));
        };
        let fields = std::iter::from_fn(move || next_field(&mut rest));
        Box::new(fields.filter_map(move |(own, value)| (own == number).then_some(value)))
    }

    /// The items of an array of JSON.
    pub(super) fn items(self) -> &'a [Value] {
        match self {
            Self::Json(Value::Array(items)) => items,
            _ => &[],
        }
    }

    pub(super) fn is_missing(self) -> bool {
        matches!(self, Self::Missing)
    }

    /// Bytes that are not UTF-8 are replaced.
    pub(super) fn text(self) -> String {
        match self {
            Self::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Self::Json(Value::String(text)) => text.clone(),
            Self::Json(Value::Null) | Self::Missing | Self::Number(_) => String::new(),
            Self::Json(other) => other.to_string(),
        }
    }

    pub(super) fn integer(self) -> i64 {
        let real = |number: Option<f64>| number.unwrap_or_default() as i64;
        match self {
            Self::Number(number) => number.cast_signed(),
            Self::Json(Value::Number(it)) => it.as_i64().unwrap_or_else(|| real(it.as_f64())),
            Self::Json(Value::String(it)) => it.parse().unwrap_or_else(|_| real(it.parse().ok())),
            Self::Json(Value::Bool(value)) => (*value).into(),
            _ => 0,
        }
    }

    /// A time in nanoseconds, from a number of units of this length.
    pub(super) fn nanos(self, unit: u64) -> u64 {
        self.integer().max(0).cast_unsigned().saturating_mul(unit)
    }

    /// The number of an enumeration's value. JSON can have the name, whose end is in `names`.
    pub(super) fn one_of(self, names: &[&str]) -> i32 {
        let text = self.text().to_ascii_lowercase();
        let position = names.iter().position(|name| text.ends_with(name));
        position.map_or(self.integer() as i32, |it| it as i32)
    }

    /// Bytes, which JSON has in base64.
    pub(super) fn bytes(self) -> Option<Vec<u8>> {
        match self {
            Self::Bytes(bytes) => Some(bytes.to_vec()),
            _ => BASE64_STANDARD.decode(self.text()).ok(),
        }
    }

    /// An id of this length. JSON has it in hexadecimal, where leading zeros can be omitted, or in base64.
    pub(super) fn id(self, length: usize) -> Vec<u8> {
        let number = match self {
            Self::Json(Value::String(text)) if text.len() <= 2 * length => {
                u128::from_str_radix(text, 16).ok()
            }
            _ => None,
        };
        let hexadecimal = number.map(|number| number.to_be_bytes()[16 - length..].to_vec());
        hexadecimal.or_else(|| self.bytes()).unwrap_or_default()
    }
}

fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Node<'a>)> {
    if rest.is_empty() {
        return None;
    }

    let (number, wire_type) = decode_key(rest).ok()?;
    let value = match wire_type {
        WireType::Varint => Node::Number(decode_varint(rest).ok()?),
        WireType::SixtyFourBit => {
            Node::Number(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?))
        }
        WireType::ThirtyTwoBit => {
            Node::Number(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?).into())
        }
        WireType::LengthDelimited => {
            let length: usize = decode_varint(rest).ok()?.try_into().ok()?;
            Node::Bytes(rest.split_off(..length)?)
        }
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, value))
}
