//! [`RequestFields`]: creates messages from the fields in a request.

use std::collections::BTreeMap;

use bytes::Bytes;
use catena_middleware::error::{Error, Result};
use prost_reflect::{DynamicMessage, MessageDescriptor, prost::Message};

use super::fields::{FieldReader, find};
use crate::extract::{json, parse_pairs};

/// Creates messages from the body, the query and the path of a request. The path takes precedence
/// over the query, and the query over the body.
pub(crate) struct RequestFields {
    message: MessageDescriptor,
    /// The field that the body sets: `*` for the whole message, empty for none.
    body: String,
    /// The values of each name in the query.
    query: BTreeMap<String, Vec<String>>,
    /// The parameters of the path.
    parameters: Vec<(String, String)>,
}

impl RequestFields {
    /// `query` is still encoded, and `parameters` are decoded.
    pub(crate) fn new(
        message: MessageDescriptor,
        body: &str,
        query: &str,
        parameters: &[(String, String)],
    ) -> Result<Self> {
        let mut values: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, value) in parse_pairs(query)? {
            values.entry(name).or_default().push(value);
        }
        Ok(Self {
            message,
            body: body.to_owned(),
            query: values,
            parameters: parameters.to_vec(),
        })
    }

    /// The encoded message for a body. The error names all invalid fields.
    pub(crate) fn message(&self, body: &[u8]) -> Result<Bytes> {
        let mut reader = FieldReader::default();
        let mut message = self.body(&mut reader, body)?;
        for (name, values) in &self.query {
            // As in grpc-gateway, unknown parameters are ignored.
            let _is_known = reader.text(&mut message, name, values);
        }
        for (name, value) in &self.parameters {
            // The route names a field that the message does not have. A call without the parameter
            // could affect other resources, so it is refused.
            if !reader.text(&mut message, name, std::slice::from_ref(value)) {
                let message = self.message.full_name();
                let cause = format!("{message} has no field for the path parameter {name:?}");
                return Err(Error::internal(cause));
            }
        }
        reader.finish()?;
        Ok(message.encode_to_vec().into())
    }

    /// The message with the fields of the body.
    fn body(&self, reader: &mut FieldReader, body: &[u8]) -> Result<DynamicMessage> {
        let mut message = DynamicMessage::new(self.message.clone());
        if self.body.is_empty() || body.iter().all(u8::is_ascii_whitespace) {
            return Ok(message);
        }
        let json = json::parse(body)?;
        if self.body == "*" {
            return Ok(reader.message(&self.message, json, ""));
        }
        let field = find(&self.message, &self.body).ok_or_else(|| {
            let (message, field) = (self.message.full_name(), &self.body);
            Error::internal(format!("{message} has no field {field:?} for the body"))
        })?;
        reader.field(&mut message, &field, json, &self.body);
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use catena_middleware::reasons;
    use serde_json::{Value, json};

    use super::*;
    use crate::transcode::tests::descriptors;

    /// The message for a request, as JSON.
    fn message(body_field: &str, body: &str, query: &str, path: &[(&str, &str)]) -> Result<Value> {
        let order = descriptors::pool()
            .get_message_by_name("shop.Order")
            .unwrap();
        let path: Vec<_> = path
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let fields = RequestFields::new(order.clone(), body_field, query, &path)?;
        let message = DynamicMessage::decode(order, fields.message(body.as_bytes())?);
        Ok(serde_json::to_value(message.unwrap()).unwrap())
    }

    fn from_body(body: &str) -> Result<Value> {
        message("*", body, "", &[])
    }

    fn from_query(query: &str) -> Result<Value> {
        message("", "", query, &[])
    }

    #[test]
    fn body_is_in_protobufs_json_format() {
        let body = json!({
            "id": "7",
            "customerName": "Ann",
            "ratings": [1, 2],
            "item": {"name": "tea", "price": 2.5, "unknown": {}},
            "moreItems": [{"name": "cup"}],
            "labels": {"color": "red"},
            "stock": {"tea": {"price": 3}},
            "status": "OPEN",
            "createdAt": "2026-01-02T03:04:05Z",
            "isPaid": false,
            "note": "thanks",
            "extra": {"any": ["json", null]},
            "unknown": 1,
        });
        let read = from_body(&body.to_string()).unwrap();
        let expected = json!({
            "id": "7",
            "customerName": "Ann",
            "ratings": [1, 2],
            "item": {"name": "tea", "price": 2.5},
            "moreItems": [{"name": "cup"}],
            "labels": {"color": "red"},
            "stock": {"tea": {"price": 3.0}},
            "status": "OPEN",
            "createdAt": "2026-01-02T03:04:05Z",
            "isPaid": false,
            "note": "thanks",
            "extra": {"any": ["json", null]},
        });
        assert_eq!(read, expected);
        let as_in_proto_file = from_body(r#"{"id": 7, "customer_name": "Ann", "status": 1}"#);
        let expected = json!({"id": "7", "customerName": "Ann", "status": "OPEN"});
        assert_eq!(as_in_proto_file.unwrap(), expected);
    }

    #[test]
    fn query_sets_nested_and_repeated_fields() {
        let query = "customer_name=Ann+B&ratings=1&ratings=2&item.name=%E8%8C%B6&labels[a]=1&labels[b]=2\
             &is_paid=true&status=OPEN&created_at=2026-01-02T03:04:05Z&note=x&unknown=1&item.unknown=2";
        let expected = json!({
            "customerName": "Ann B",
            "ratings": [1, 2],
            "item": {"name": "茶"},
            "labels": {"a": "1", "b": "2"},
            "isPaid": true,
            "status": "OPEN",
            "createdAt": "2026-01-02T03:04:05Z",
            "note": "x",
        });
        assert_eq!(from_query(query).unwrap(), expected);
        assert_eq!(
            from_query("status=1&item.price=0.5").unwrap()["status"],
            "OPEN"
        );
        assert!(
            from_query("id=%zz")
                .unwrap_err()
                .is(&reasons::INVALID_PARAM)
        );
    }

    #[test]
    fn booleans_in_the_query_can_have_any_letter_case() {
        for (text, value) in [
            ("True", true),
            ("TRUE", true),
            ("1", true),
            ("False", false),
        ] {
            let read = from_query(&format!("is_paid={text}")).unwrap();
            assert_eq!(read, json!({"isPaid": value}), "{text}");
        }
    }

    #[test]
    fn durations_in_the_query_can_have_any_unit() {
        for (text, seconds) in [("1h30m", "5400s"), ("5ms", "0.005s"), ("-1.5s", "-1.500s")] {
            let read = from_query(&format!("valid_for={text}")).unwrap();
            assert_eq!(read, json!({"validFor": seconds}), "{text}");
        }
        assert!(from_query("valid_for=5").is_err());
    }

    #[test]
    fn repeated_fields_in_the_query_can_have_brackets() {
        let expected = json!({"ratings": [1, 2]});
        for query in ["ratings[]=1&ratings[]=2", "ratings%5B%5D=1&ratings%5B%5D=2"] {
            assert_eq!(from_query(query).unwrap(), expected, "{query}");
        }
        // In a map, the key can be empty.
        let expected = json!({"labels": {"": "x"}});
        assert_eq!(from_query("labels[]=x").unwrap(), expected);
    }

    #[test]
    fn field_masks_in_the_query_can_have_the_names_in_the_proto_file() {
        for query in [
            "update_mask=customer_name,item.name",
            "updateMask=customerName,item.name",
            "update_mask=customer_name&update_mask=item.name",
        ] {
            let expected = json!({"updateMask": "customerName,item.name"});
            assert_eq!(from_query(query).unwrap(), expected, "{query}");
        }
    }

    #[test]
    fn path_takes_precedence_over_query_and_query_over_body() {
        let body = r#"{"id": 1, "customerName": "body", "item": {"name": "body", "price": 1}}"#;
        let query = "id=2&customerName=query&item.name=query";
        let read = message("*", body, query, &[("id", "3")]).unwrap();
        let expected =
            json!({"id": "3", "customerName": "query", "item": {"name": "query", "price": 1.0}});
        assert_eq!(read, expected);
        // A default value replaces a value too.
        let read = message("*", r#"{"id": 1}"#, "id=0", &[]).unwrap();
        assert_eq!(read, json!({}));
    }

    #[test]
    fn body_can_set_one_field_or_none() {
        let read = message("item", r#"{"name": "tea"}"#, "id=1", &[]).unwrap();
        assert_eq!(read, json!({"id": "1", "item": {"name": "tea"}}));
        let read = message("", "not read", "id=1", &[]).unwrap();
        assert_eq!(read, json!({"id": "1"}));
    }

    #[test]
    fn all_invalid_fields_are_named() {
        let body = r#"{"id": "x", "item": {"price": true}, "moreItems": [{}, {"name": 1}], "status": "NONE",
            "labels": {"a": 1}, "stock": 5, "card": "1", "cash": "2", "created_at": "today", "ratings": [1e400]}"#;
        let error = from_body(body).unwrap_err();
        assert!(error.is(&reasons::VALIDATION_FAILED));
        let violations = error.violations().iter();
        let mut fields: Vec<_> = violations.map(|violation| &*violation.field).collect();
        fields.sort_unstable();
        let expected = [
            "cash",
            "created_at",
            "id",
            "item.price",
            "labels.a",
            "moreItems[1].name",
            "ratings",
            "status",
            "stock",
        ];
        assert_eq!(fields, expected);
        for (query, field) in [
            ("id=x", "id"),
            ("id=1&id=2", "id"),
            ("labels[a]=1&labels[a]=2", "labels[a]"),
            ("item.price=x", "item.price"),
            ("is_paid=maybe", "is_paid"),
            ("ratings=1&ratings=x", "ratings"),
            ("item=x", "item"),
        ] {
            let error = from_query(query).unwrap_err();
            assert_eq!(error.violations()[0].field, field, "{query}");
        }
    }

    #[test]
    fn malformed_bodies_are_refused() {
        for (body, reason) in [
            ("{", &reasons::MALFORMED_JSON),
            (r#"{"id": 1, "id": 2}"#, &reasons::DUPLICATE_FIELD),
            ("[]", &reasons::VALIDATION_FAILED),
        ] {
            assert!(from_body(body).unwrap_err().is(reason), "{body}");
        }
        assert_eq!(from_body(" ").unwrap(), json!({}));
    }

    #[test]
    fn route_with_a_parameter_for_no_field_fails() {
        let error = message("", "", "", &[("uid", "7")]).unwrap_err();
        assert!(error.causes().unwrap().contains("\"uid\""), "{error:?}");
        assert_eq!(error.code(), 500);
    }
}
