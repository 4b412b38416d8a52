//! [`RequestFields`]: creates messages from the fields in a request.

use std::sync::Arc;

use bytes::Bytes;
use catena_middleware::{
    error::{Error, Result},
    extract::{
        json::{self, Value as Json},
        parse_pairs,
    },
};
use http::{Method, header, request::Parts};
use prost_reflect::FieldDescriptor;

use super::{encoder::Encoder, field_mask, gin, named_user::NamedUser, parameter::Parameter};
use crate::{
    CallRules,
    binding::{Binding, BodyTarget, HttpBody},
    schema::any_types::TypeResolver,
};

/// Creates messages from the body, the query and the path of a request. The path takes precedence
/// over the query, and the query over the body. With an annotation, the query sets only the fields
/// that the body cannot set. None of them can set a field that the route fills from a claim.
pub(crate) struct RequestFields {
    binding: Arc<Binding>,
    /// Those of the query, then those of the path.
    parameters: Vec<Parameter>,
    /// With Gin's conventions, these take the place of the query's. The body takes precedence over them.
    form: Vec<Parameter>,
    claimed: Vec<Parameter>,
    follows_gin: bool,
    refuses_unknown_fields: bool,
    user: Option<NamedUser>,
    /// Whether the update mask is created from the body.
    fills_mask: bool,
    /// The media type of the body, if the method takes a `google.api.HttpBody`.
    content_type: String,
}

impl RequestFields {
    /// `path` has the decoded parameters of the path.
    pub(crate) fn new(
        binding: Arc<Binding>,
        request: &Parts,
        path: &[(String, String)],
    ) -> Result<Self> {
        Self::with_form(binding, request, path, Vec::new())
    }

    /// `form` has the fields of a body that is a form.
    pub(crate) fn with_form(
        binding: Arc<Binding>,
        request: &Parts,
        path: &[(String, String)],
        form: Vec<(String, String)>,
    ) -> Result<Self> {
        let rules = CallRules::of(&request.extensions);
        let query = request.uri.query().unwrap_or_default();
        let mut parameters = path_parameters(&binding, path, rules)?;
        let claimed = claimed_parameters(&binding, rules.claimed_fields(&request.extensions)?)?;

        let mut form = free_parameters(&binding, rules, form, query, &parameters)?;
        if !rules.follows_gin {
            parameters.splice(..0, form.drain(..));
        }
        parameters.retain(|given| !claimed.iter().any(|field| given.is_within(field.path())));

        let fills_mask = request.method == Method::PATCH
            && binding.update_mask.as_ref().is_some_and(|mask| {
                let mut given = parameters
                    .iter()
                    .chain(&form)
                    .filter(|given| given.is_within([mask]));
                given.all(Parameter::is_empty)
            });

        let content_type = match binding.takes_http_body {
            true => request.headers.get(header::CONTENT_TYPE),
            false => None,
        };
        let content_type = content_type.map(|kind| String::from_utf8_lossy(kind.as_bytes()));

        let user = binding.user.clone();
        let user = user.map(|field| NamedUser::new(field, path, query));
        Ok(Self {
            binding,
            parameters,
            form,
            claimed,
            follows_gin: rules.follows_gin,
            refuses_unknown_fields: rules.refuses_unknown_fields,
            user: user.transpose()?,
            fills_mask,
            content_type: content_type.unwrap_or_default().into_owned(),
        })
    }

    pub(crate) fn binding(&self) -> &Binding {
        &self.binding
    }

    /// The encoded message for a body. The error names all invalid fields.
    pub(crate) fn message(&self, body: &Bytes, types: &mut TypeResolver<'_>) -> Result<Vec<u8>> {
        let mut encoder = Encoder::new(types, &self.binding.mask_roots);
        encoder.refuses_unknown_fields = self.refuses_unknown_fields;
        encoder.reads_go_structs = self.follows_gin;

        let mut json = match &self.binding.body {
            BodyTarget::Nothing if self.refuses_unknown_fields => {
                encoder.refuse_body(body);
                None
            }
            BodyTarget::Nothing => None,
            BodyTarget::Message => self.read_body(None, body, &mut encoder)?,
            BodyTarget::Field(field) => self.read_body(Some(field), body, &mut encoder)?,
        };
        if !self.form.is_empty() {
            let json = json.get_or_insert(Json::Null);
            for parameter in &self.form {
                parameter.add_to(json);
            }
            gin::rename_fields(&self.binding.input, json)?;
        }

        if let Some(json) = &mut json {
            for parameter in self.parameters.iter().chain(&self.claimed) {
                parameter.remove_from(json);
            }
            encoder.message(&self.binding.input, json);
        }
        for parameter in &self.parameters {
            parameter.encode(&mut encoder);
        }
        if let Some(user) = &self.user {
            user.encode(body, &mut encoder)?;
        }

        // The last value of a field applies, also within a oneof.
        for parameter in &self.claimed {
            parameter.encode(&mut encoder);
        }
        encoder.finish()
    }

    /// The JSON of the whole message, if the body has any. A file and a filled mask go to `encoder`.
    /// `field` is `None` if the body is the whole message.
    fn read_body(
        &self,
        field: Option<&FieldDescriptor>,
        body: &Bytes,
        encoder: &mut Encoder<'_, '_>,
    ) -> Result<Option<Json>> {
        if self.binding.takes_http_body {
            let file = HttpBody {
                content_type: self.content_type.clone(),
                data: body.clone(),
            };
            encoder.encoded(field, &file);
            return Ok(None);
        }
        if body.iter().all(u8::is_ascii_whitespace) {
            return Ok(None);
        }

        let mut json = json::parse(body)?;
        match field {
            // `JSON.stringify(null)`, which Go reads as an empty struct.
            _ if self.follows_gin && matches!(json, Json::Null) => return Ok(None),
            Some(field) if self.follows_gin => gin::rename_within(field, &mut json)?,
            None if self.follows_gin => gin::rename_fields(&self.binding.input, &mut json)?,
            Some(_) | None => {}
        }

        if let Some(field) = field {
            if self.fills_mask {
                let mask = field_mask::of_body(field, &json)?;
                encoder.encoded(self.binding.update_mask.as_ref(), &mask);
            }
            json = Json::Object([(field.name().to_owned(), json)].into());
        }
        Ok(Some(json))
    }
}

/// The parameters of a form and of the query, for the fields that neither the path nor the body has.
fn free_parameters(
    binding: &Binding,
    rules: &CallRules,
    mut pairs: Vec<(String, String)>,
    query: &str,
    in_path: &[Parameter],
) -> Result<Vec<Parameter>> {
    let shares_body = rules.follows_gin && !binding.takes_http_body;
    let has_whole_body = matches!(binding.body, BodyTarget::Message)
        && (binding.follows_annotation || binding.takes_http_body);
    if has_whole_body && !shares_body && !rules.refuses_unknown_fields {
        return Ok(Vec::new());
    }

    pairs.extend(parse_pairs(query)?);
    Parameter::of_pairs(&binding.input, pairs, rules, |parameter| {
        if in_path
            .iter()
            .any(|bound| parameter.is_within(bound.path()))
        {
            return Ok(false);
        }
        let is_in_body = has_whole_body
            || matches!(&binding.body, BodyTarget::Field(field) if parameter.is_within([field]));
        let is_free = shares_body || !is_in_body;
        if !is_free && rules.refuses_unknown_fields {
            return Err(parameter.belongs_in_body());
        }
        Ok(is_free)
    })
}

/// Fails if a field does not exist, because the client could then set the field that was meant.
fn claimed_parameters(binding: &Binding, fields: Vec<(String, String)>) -> Result<Vec<Parameter>> {
    let parameters = fields.into_iter().map(|(name, text)| {
        Parameter::new(&binding.input, &name, text, false).map_err(|_miss| {
            let message = binding.input.full_name();
            Error::internal(format!(
                "{message} has no field {name:?}, which `from-token` of the route names"
            ))
        })
    });
    parameters.collect()
}

fn path_parameters(
    binding: &Binding,
    path: &[(String, String)],
    rules: &CallRules,
) -> Result<Vec<Parameter>> {
    let parameters = path.iter().map(|(name, text)| {
        // The route names a field that the message does not have. A call without the parameter
        // could affect other resources, so it is refused.
        let parameter = Parameter::new(&binding.input, name, text.clone(), rules.follows_gin);
        let mut parameter = parameter.map_err(|_miss| {
            let message = binding.input.full_name();
            Error::internal(format!(
                "{message} has no field for the path parameter {name:?}"
            ))
        })?;
        parameter.split_list();
        Ok(parameter)
    });
    parameters.collect()
}

#[cfg(test)]
mod tests {
    use catena_middleware::reasons;
    use http::Request;
    use prost_reflect::DynamicMessage;
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        schema::{any_types::AnyTypes, http_rule::Bodies},
        tests::descriptors,
    };

    /// The message for a request, as JSON. Without `body_field`, the route names the method.
    fn message(
        body_field: Option<&str>,
        body: &str,
        query: &str,
        path: &[(&str, &str)],
    ) -> Result<Value> {
        let pool = descriptors::pool();
        let orders = pool.get_service_by_name("shop.Orders").unwrap();
        let echo = orders.methods().next().unwrap();
        let bodies = body_field.map(|field| Bodies {
            request: field.to_owned(),
            ..Bodies::default()
        });
        let types = Arc::new(AnyTypes::new(pool));
        let binding = Binding::new(echo.clone(), bodies.as_ref(), types.clone()).unwrap();

        let (head, ()) = Request::post(format!("/?{query}"))
            .body(())
            .unwrap()
            .into_parts();
        let path: Vec<_> = path
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let fields = RequestFields::new(Arc::new(binding), &head, &path)?;
        let encoded = fields.message(&body.to_owned().into(), &mut types.resolver())?;
        let message = DynamicMessage::decode(echo.input(), &encoded[..]);
        Ok(serde_json::to_value(message.unwrap()).unwrap())
    }

    fn from_body(body: &str) -> Result<Value> {
        message(None, body, "", &[])
    }

    fn from_query(query: &str) -> Result<Value> {
        message(Some(""), "", query, &[])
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
    fn lists_in_the_path_have_commas_with_and_without_an_annotation() {
        let path = [("ratings", "1,2"), ("customer_name", "a,b")];
        for body_field in [None, Some("")] {
            let expected = json!({"ratings": [1, 2], "customerName": "a,b"});
            assert_eq!(message(body_field, "", "", &path).unwrap(), expected);
        }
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
        let read = message(None, body, query, &[("id", "3")]).unwrap();
        let expected =
            json!({"id": "3", "customerName": "query", "item": {"name": "query", "price": 1.0}});
        assert_eq!(read, expected);
        // A default value replaces a value too.
        let read = message(None, r#"{"id": 1}"#, "id=0", &[]).unwrap();
        assert_eq!(read, json!({}));
    }

    #[test]
    fn parameters_replace_lists_and_timestamps_and_add_to_maps() {
        let body =
            r#"{"ratings": [1], "createdAt": "2026-01-01T00:00:00.5Z", "labels": {"a": "1"}}"#;
        let query = "ratings=2&created_at=2027-01-01T00:00:00Z&labels[b]=2";
        let expected = json!({"ratings": [2], "createdAt": "2027-01-01T00:00:00Z", "labels": {"a": "1", "b": "2"}});
        assert_eq!(message(None, body, query, &[]).unwrap(), expected);
    }

    #[test]
    fn with_an_annotation_the_query_does_not_set_fields_of_the_body() {
        let query = "item.name=query&id=1";
        let read = message(Some("*"), r#"{"item": {}}"#, query, &[]).unwrap();
        assert_eq!(read, json!({"item": {}}));
        let read = message(Some("item"), "{}", query, &[]).unwrap();
        assert_eq!(read, json!({"id": "1", "item": {}}));
    }

    #[test]
    fn body_can_set_one_field_or_none() {
        let read = message(Some("item"), r#"{"name": "tea"}"#, "id=1", &[]).unwrap();
        assert_eq!(read, json!({"id": "1", "item": {"name": "tea"}}));
        let read = message(Some(""), "not read", "id=1", &[]).unwrap();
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

    /// G14.
    #[test]
    fn misspelt_field_is_refused_unless_no_value_is_lost() {
        for (read, field) in [
            (from_query("CustomerName=Ann"), "CustomerName"),
            (from_query("item.NAME=tea"), "item.NAME"),
            (from_body(r#"{"customername": "Ann"}"#), "customername"),
            (from_body(r#"{"item": {"Name": "tea"}}"#), "item.Name"),
        ] {
            let error = read.unwrap_err();
            let violation = &error.violations()[0];
            assert_eq!(violation.field, field);
            assert!(violation.message.contains("did you mean"), "{violation:?}");
        }

        let read = from_body(r#"{"id": 7, "_id": "4f", "Note": null}"#);
        assert_eq!(read.unwrap(), json!({"id": "7"}));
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
        let error = message(Some(""), "", "", &[("uid", "7")]).unwrap_err();
        assert!(error.causes().unwrap().contains("\"uid\""), "{error:?}");
        assert_eq!(error.code(), 500);
    }
}
