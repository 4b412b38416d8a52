//! Converts gRPC responses to JSON while they arrive.
//!
//! A range may have hundreds of megabytes. The services keep such a response within their memory
//! limit, and hand it out as fast as the client reads. Decoding it into a tree would take several
//! times its size outside that limit, so this writer translates the wire format field by field.
//!
//! The output is protobuf's standard JSON with the field names of the `.proto` files and without
//! default values. The input must be as prost writes it: the elements of a list are adjacent.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Buf, Bytes};
use prost::encoding::decode_varint;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::Value;
use tonic::Status;

/// Bytes of JSON after which [`JsonWriter::write`] returns. It bounds the memory of a client that
/// does not read.
pub(crate) const PIECE_BYTES: usize = 256 << 10;

/// Bytes of a value that are encoded at a time. A multiple of three needs no padding.
const BASE64_STEP_BYTES: usize = 48 << 10;

/// The longest start of a field: two varints, for its key and for its value or length.
const FIELD_HEAD_BYTES_MAX: usize = 20;

/// Why [`JsonWriter::write`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The input is used up.
    NeedsInput,
    /// The output has reached [`PIECE_BYTES`].
    Full,
    /// A message is complete.
    MessageEnd,
}

/// A message whose closing brace has not been written.
struct OpenMessage {
    descriptor: MessageDescriptor,
    /// The position in the input at which the message ends.
    end: u64,
    /// The field that was written last.
    last: Option<FieldDescriptor>,
}

/// Converts a sequence of length-prefixed messages of one type.
pub(crate) struct JsonWriter {
    descriptor: MessageDescriptor,
    input: Bytes,
    /// Number of bytes consumed before `input`.
    position: u64,
    /// The current message and the nested ones around the position.
    open: Vec<OpenMessage>,
    /// Remaining length of the `bytes` field that is being written.
    bytes_left: usize,
}

impl JsonWriter {
    pub(crate) fn new(descriptor: MessageDescriptor) -> Self {
        Self {
            descriptor,
            input: Bytes::new(),
            position: 0,
            open: Vec::new(),
            bytes_left: 0,
        }
    }

    /// Adds input, after [`Progress::NeedsInput`].
    pub(crate) fn push(&mut self, chunk: Bytes) {
        self.input = match self.input.is_empty() {
            true => chunk,
            false => [&self.input[..], &chunk[..]].concat().into(),
        };
    }

    /// Whether a message has begun and not ended.
    pub(crate) fn is_within_message(&self) -> bool {
        !self.open.is_empty()
    }

    /// Appends JSON to `out`.
    pub(crate) fn write(&mut self, out: &mut String) -> Result<Progress, Status> {
        while out.len() < PIECE_BYTES {
            let has_advanced = match self.open.last() {
                None => self.begin_message(out),
                Some(_) if self.bytes_left > 0 => self.continue_bytes(out),
                Some(message) if message.end > self.position => self.write_field(out)?,
                Some(message) => {
                    let is_in_list = message.last.as_ref().is_some_and(FieldDescriptor::is_list);
                    out.push_str(if is_in_list { "]}" } else { "}" });
                    self.open.pop();
                    if self.open.is_empty() {
                        return Ok(Progress::MessageEnd);
                    }
                    true
                }
            };

            if !has_advanced {
                return Ok(Progress::NeedsInput);
            }
        }
        Ok(Progress::Full)
    }

    fn consume(&mut self, bytes: usize) {
        self.input.advance(bytes);
        self.position += bytes as u64;
        if self.input.is_empty() {
            // An empty slice would keep the whole chunk in memory.
            self.input = Bytes::new();
        }
    }

    fn begin_message(&mut self, out: &mut String) -> bool {
        let [_, a, b, c, d, ..] = self.input[..] else {
            return false;
        };
        self.consume(5);
        let length = u32::from_be_bytes([a, b, c, d]);
        self.open_message(self.descriptor.clone(), length.into(), out);
        true
    }

    fn open_message(&mut self, descriptor: MessageDescriptor, length: u64, out: &mut String) {
        out.push('{');
        self.open.push(OpenMessage {
            descriptor,
            end: self.position.saturating_add(length),
            last: None,
        });
    }

    fn continue_bytes(&mut self, out: &mut String) -> bool {
        let mut step = self.bytes_left.min(self.input.len()).min(BASE64_STEP_BYTES);
        if step < self.bytes_left {
            step -= step % 3;
        }
        STANDARD.encode_string(&self.input[..step], out);
        self.consume(step);
        self.bytes_left -= step;
        if self.bytes_left == 0 {
            out.push('"');
        }
        step > 0
    }

    /// Writes a field, or the start of a long one. Returns false if that needs more input.
    fn write_field(&mut self, out: &mut String) -> Result<bool, Status> {
        let mut rest = &self.input[..];
        // `number` is the value of a scalar, and the length of all other fields.
        let (Ok(key), Ok(number)) = (decode_varint(&mut rest), decode_varint(&mut rest)) else {
            let is_cut = self.input.len() < FIELD_HEAD_BYTES_MAX;
            return if is_cut { Ok(false) } else { Err(malformed()) };
        };

        let message = self.open.last_mut().ok_or_else(malformed)?;
        let field = message.descriptor.get_field((key >> 3) as u32);
        let field = field.ok_or_else(malformed)?;
        let (kind, length) = (field.kind(), number as usize);
        if kind == Kind::String && rest.len() < length {
            return Ok(false);
        }

        let is_default = number == 0 && !field.is_list() && !field.supports_presence();
        if !is_default {
            message.write_name(field, out);
        }

        self.consume(self.input.len() - rest.len());
        match kind {
            _ if is_default => {}
            Kind::Message(descriptor) => self.open_message(descriptor, number, out),
            Kind::Bytes => {
                out.push_str(if length == 0 { "\"\"" } else { "\"" });
                self.bytes_left = length;
            }
            Kind::String => {
                let text = String::from_utf8_lossy(&self.input[..length]);
                out.push_str(&Value::from(text).to_string());
                self.consume(length);
            }
            scalar => out.push_str(&scalar_json(&scalar, number)?),
        }
        Ok(true)
    }
}

impl OpenMessage {
    /// Writes what precedes a value: separators, brackets of lists, and the name of a new field.
    fn write_name(&mut self, field: FieldDescriptor, out: &mut String) {
        match &self.last {
            Some(last) if last.is_list() && last.number() == field.number() => {
                return out.push(',');
            }
            Some(last) if last.is_list() => out.push_str("],"),
            Some(_) => out.push(','),
            None => {}
        }
        out.push('"');
        out.push_str(field.name());
        out.push_str(if field.is_list() { "\":[" } else { "\":" });
        self.last = Some(field);
    }
}

fn scalar_json(kind: &Kind, varint: u64) -> Result<String, Status> {
    Ok(match kind {
        // JavaScript's numbers cannot hold 64 bits.
        Kind::Int64 => format!("\"{}\"", varint as i64),
        Kind::Uint64 => format!("\"{varint}\""),
        Kind::Uint32 => varint.to_string(),
        Kind::Bool => (varint != 0).to_string(),
        Kind::Enum(descriptor) => match descriptor.get_value(varint as i32) {
            Some(value) => format!("\"{}\"", value.name()),
            None => (varint as i32).to_string(),
        },
        _ => return Err(malformed()),
    })
}

fn malformed() -> Status {
    Status::internal("the response cannot be converted to JSON")
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_reflect::DynamicMessage;

    use super::*;
    use crate::routes;

    /// Encodes two copies of the response `json`, and converts them in chunks of `step` bytes.
    /// Returns the pieces.
    fn convert(path: &str, json: &str, step: usize) -> Vec<String> {
        let descriptor = routes::find(path).unwrap().output();
        let mut parser = serde_json::Deserializer::from_slice(json.as_bytes());
        let message = DynamicMessage::deserialize(descriptor.clone(), &mut parser).unwrap();
        let length = (message.encoded_len() as u32).to_be_bytes();
        let encoded = [&[0][..], &length, &message.encode_to_vec()].concat();

        let (mut writer, mut pieces) = (JsonWriter::new(descriptor), Vec::new());
        let mut out = String::new();
        for chunk in encoded.repeat(2).chunks(step) {
            writer.push(Bytes::copy_from_slice(chunk));
            while writer.write(&mut out).unwrap() != Progress::NeedsInput {
                pieces.push(std::mem::take(&mut out));
            }
        }
        assert!(out.is_empty() && !writer.is_within_message());
        pieces
    }

    #[test]
    fn json_is_the_same_however_the_bytes_are_split() {
        for (path, json) in [
            ("/v3/kv/put", "{}"),
            ("/v3/maintenance/hash", r#"{"header":{},"hash":4294967295}"#),
            (
                "/v3/kv/txn",
                r#"{"succeeded":true,"responses":[{"response_put":{}},{"response_range":{"kvs":[{"key":"YQ==","value":"+/+/YWI="},{"key":"YWJj"}],"count":"2"}}]}"#,
            ),
            (
                "/v3/watch",
                r#"{"watch_id":"-1","cancel_reason":"\"é\"\n","events":[{"type":"DELETE"},{"type":-7},{}]}"#,
            ),
            (
                "/v3/cluster/member/list",
                r#"{"members":[{"ID":"18446744073709551615","peerURLs":["","b"],"clientURLs":["c"]}]}"#,
            ),
            ("/v3/lease/timetolive", r#"{"keys":["","YQ==",""]}"#),
        ] {
            for step in 1..=json.len() {
                assert_eq!(convert(path, json, step), [json, json], "steps of {step}");
            }
        }
    }

    #[test]
    fn large_value_is_written_in_pieces() {
        let json = format!(r#"{{"blob":"{}"}}"#, STANDARD.encode(vec![7; 1 << 20]));
        let pieces = convert("/v3/maintenance/snapshot", &json, usize::MAX);
        assert!(pieces.iter().all(|piece| piece.len() < 2 * PIECE_BYTES));
        assert!(pieces.concat() == json.repeat(2));
    }
}
