//! JSON Schemas of requests and responses.

use catena_middleware::validate::{Field, Rule};
use serde_json::{Value, json};

/// A string.
pub fn text() -> Value {
    json!({"type": "string"})
}

/// A whole number.
pub fn integer() -> Value {
    json!({"type": "integer"})
}

/// Any JSON value.
pub fn any() -> Value {
    json!(true)
}

/// An empty object.
pub fn empty() -> Value {
    object(json!({}))
}

/// An object in which all properties are present.
pub fn object(properties: Value) -> Value {
    let names = properties.as_object().into_iter().flatten();
    let names: Vec<_> = names.map(|(name, _)| name.clone()).collect();
    json!({"type": "object", "required": names, "properties": properties})
}

/// The body of a successful response with this payload.
pub fn envelope(status: u16, data: Value) -> Value {
    object(json!({"code": {"const": status}, "message": {"const": "success"}, "data": data}))
}

/// An object in which some properties may be absent.
pub fn partial_object(properties: Value, required: &[&str]) -> Value {
    json!({"type": "object", "required": required, "properties": properties})
}

/// An object with any names, whose values all have the same form.
pub fn map_of(values: Value) -> Value {
    json!({"type": "object", "additionalProperties": values})
}

/// A list.
pub fn list_of(items: Value) -> Value {
    json!({"type": "array", "items": items})
}

/// A value of a field, with the rules that the handlers check. `kind` is its JSON type.
pub fn of_field(kind: &str, field: &Field) -> Value {
    let mut schema = json!({ "type": kind });
    for rule in field.rules.iter() {
        let (keyword, value) = match rule {
            Rule::NotBlank => ("minLength", json!(1)),
            Rule::MaxChars(max) => ("maxLength", json!(max)),
            Rule::Email => ("format", json!("email")),
            Rule::Gte(bound) => ("minimum", json!(bound)),
            Rule::Lte(bound) => ("maximum", json!(bound)),
            // The schema of the object lists required fields, and there is no keyword for printable
            // texts.
            Rule::Required | Rule::Printable => continue,
        };
        schema[keyword] = value;
    }
    schema
}

/// The body of a request with these fields.
pub fn of_fields(fields: &[(&str, &Field)]) -> Value {
    let properties = fields
        .iter()
        .map(|(kind, field)| (field.name.to_owned(), of_field(kind, field)));
    let required = fields
        .iter()
        .filter(|(_, field)| field.rules.contains(&Rule::Required));
    let required: Vec<_> = required.map(|(_, field)| field.name).collect();
    partial_object(Value::Object(properties.collect()), &required)
}

#[cfg(test)]
mod tests {
    use catena_middleware::validate::fields;

    use super::*;

    #[test]
    fn schemas_have_the_rules_of_fields() {
        let age = fields::age(0);
        let schema = of_fields(&[("string", &fields::EMAIL), ("integer", &age)]);
        let expected = json!({
            "type": "object",
            "required": ["email"],
            "properties": {
                "email": {"type": "string", "minLength": 1, "format": "email"},
                "age": {"type": "integer", "minimum": 0, "maximum": 150}
            }
        });
        assert_eq!(schema, expected);
    }
}
