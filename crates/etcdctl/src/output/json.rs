//! JSON texts with the field names and the order of fields that etcdctl prints.

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_client::pb::{KeyValue, ResponseHeader};

/// A value that can be printed as JSON like in Go.
pub(crate) trait Json {
    /// The JSON text.
    fn json(&self) -> String;

    /// Whether an optional field with this value is omitted.
    fn is_zero(&self) -> bool;
}

/// A JSON object under construction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object {
    fields: String,
}

impl Object {
    /// Adds a field.
    pub(crate) fn field(mut self, name: &str, value: impl Json) -> Self {
        if !self.fields.is_empty() {
            self.fields.push(',');
        }
        self.fields
            .push_str(&format!("\"{name}\":{}", value.json()));
        self
    }

    /// Adds a field, unless its value is zero or empty.
    pub(crate) fn optional(self, name: &str, value: impl Json) -> Self {
        match value.is_zero() {
            true => self,
            false => self.field(name, value),
        }
    }
}

impl Json for Object {
    fn json(&self) -> String {
        format!("{{{}}}", self.fields)
    }

    fn is_zero(&self) -> bool {
        false
    }
}

/// A text that is JSON already.
#[derive(Clone, Debug)]
pub(crate) struct RawJson(pub(crate) String);

impl Json for RawJson {
    fn json(&self) -> String {
        self.0.clone()
    }

    fn is_zero(&self) -> bool {
        false
    }
}

impl<T: Json + ?Sized> Json for &T {
    fn json(&self) -> String {
        T::json(self)
    }

    fn is_zero(&self) -> bool {
        T::is_zero(self)
    }
}

impl<T: Json> Json for Option<T> {
    fn json(&self) -> String {
        self.as_ref().map_or_else(|| "null".to_owned(), T::json)
    }

    fn is_zero(&self) -> bool {
        self.is_none()
    }
}

/// An empty list is `null`.
impl<T: Json> Json for Vec<T> {
    fn json(&self) -> String {
        if self.is_empty() {
            return "null".to_owned();
        }
        let items: Vec<_> = self.iter().map(T::json).collect();
        format!("[{}]", items.join(","))
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

macro_rules! json_numbers {
    ($($number:ty)*) => {$(
        impl Json for $number {
            fn json(&self) -> String {
                self.to_string()
            }

            fn is_zero(&self) -> bool {
                *self == 0
            }
        }
    )*};
}

json_numbers!(i32 i64 u32 u64);

impl Json for bool {
    fn json(&self) -> String {
        self.to_string()
    }

    fn is_zero(&self) -> bool {
        !self
    }
}

/// Go also escapes characters that have a meaning in HTML.
impl Json for str {
    fn json(&self) -> String {
        let text = serde_json::Value::from(self).to_string();
        text.replace('<', "\\u003c")
            .replace('>', "\\u003e")
            .replace('&', "\\u0026")
            .replace('\u{2028}', "\\u2028")
            .replace('\u{2029}', "\\u2029")
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

impl Json for String {
    fn json(&self) -> String {
        self.as_str().json()
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

/// Bytes are encoded in Base64.
impl Json for bytes::Bytes {
    fn json(&self) -> String {
        format!("\"{}\"", BASE64_STANDARD.encode(self))
    }

    fn is_zero(&self) -> bool {
        self.is_empty()
    }
}

impl Json for ResponseHeader {
    fn json(&self) -> String {
        Object::default().header_fields(self).json()
    }

    fn is_zero(&self) -> bool {
        false
    }
}

impl Object {
    /// Adds the fields of a header to the object itself.
    pub(crate) fn header_fields(self, header: &ResponseHeader) -> Self {
        self.optional("cluster_id", header.cluster_id)
            .optional("member_id", header.member_id)
            .optional("revision", header.revision)
            .optional("raft_term", header.raft_term)
    }
}

impl Json for KeyValue {
    fn json(&self) -> String {
        let kv = self.view();
        Object::default()
            .optional("key", kv.key)
            .optional("create_revision", kv.create_revision)
            .optional("mod_revision", kv.mod_revision)
            .optional("version", kv.version)
            .optional("value", kv.value)
            .optional("lease", kv.lease)
            .json()
    }

    fn is_zero(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_printed_like_in_go() {
        let object = Object::default()
            .field("text", "<a> & \"b\"\u{2028}é")
            .field("bytes", bytes::Bytes::from_static(b"\xff\x00"))
            .field("none", Vec::<i64>::new())
            .optional("omitted", 0)
            .optional("list", vec![1_i64, 2]);
        assert_eq!(
            object.json(),
            r#"{"text":"\u003ca\u003e \u0026 \"b\"\u2028é","bytes":"/wA=","none":null,"list":[1,2]}"#
        );
    }
}
