//! Describes annotated routes, from the descriptors of their gRPC methods.

use std::collections::{BTreeMap, HashMap};

use catena_app::module::rest::schema::{envelope, text};
use catena_transcode::{
    AnnotatedRoute, AnnotatedRoutes,
    fields::{find, is_well_known_type, resolve},
};
use prost_reflect::{FieldDescriptor, MessageDescriptor};
use serde_json::{Map, Value, json};

use super::{
    document::{
        IDEMPOTENCY_KEY, JSON_ERRORS, QUERY_ERRORS, SERVICE_ERRORS, access_of, described_error,
        described_parameter, error_responses, with_security,
    },
    messages::{Schemas, comment, described},
};
use crate::idempotency::IDEMPOTENCY_KEY_REUSED;

/// The HTTP methods that OpenAPI 3.1 can describe.
const METHODS: [&str; 8] = [
    "get", "put", "post", "delete", "patch", "head", "options", "trace",
];

/// The most names in a described query parameter, as in `filter.price.min`. A message that contains
/// itself has parameters of any length.
const QUERY_DEPTH_MAX: usize = 3;

/// Adds the operations of the routes to `paths`.
pub(super) fn describe(
    annotated: &AnnotatedRoutes,
    has_authentication: bool,
    paths: &mut BTreeMap<String, Map<String, Value>>,
    schemas: &mut Schemas,
) {
    // OpenAPI forbids paths that differ only in the names of parameters, so the first names apply.
    let mut names_by_path = HashMap::new();
    let mut bindings = HashMap::new();
    for route in &annotated.routes {
        let method = match route.method.is_client_streaming() {
            true => "get".to_owned(),
            false => route.rule.http_method.to_ascii_lowercase(),
        };
        if !METHODS.contains(&method.as_str()) {
            continue;
        }

        let (path, fields) = route.rule.path.wildcards();
        let names: &Vec<String> = names_by_path.entry(path.clone()).or_insert_with(|| {
            let name = |(field, number): (&Option<&str>, usize)| {
                field.map_or(format!("segment{number}"), str::to_owned)
            };
            fields.iter().zip(1..).map(name).collect()
        });
        let path = names.iter().fold(path, |path, name| {
            path.replacen("{}", &format!("{{{name}}}"), 1)
        });

        let mut parameters = Vec::new();
        for (name, field) in names.iter().zip(fields) {
            let field = field.and_then(|field| resolve(&route.method.input(), field));
            parameters.push(match field {
                Some((field, _)) => parameter("path", name, &field, schemas),
                None => json!({
                    "in": "path", "name": name, "required": true, "schema": text(),
                    "description": format!("a segment of `{}`", route.label)
                }),
            });
        }

        let access = access_of(&path, has_authentication);
        let mut errors = [JSON_ERRORS, QUERY_ERRORS, SERVICE_ERRORS].concat();
        if route.binding.accepts_idempotency_key {
            errors.push(&IDEMPOTENCY_KEY_REUSED);
        }

        let mut operation = operation(
            route,
            parameters,
            error_responses(&errors, &access),
            schemas,
        );

        let name = route.method.full_name().replace('.', "_");
        let number = bindings
            .entry(name.clone())
            .and_modify(|n| *n += 1)
            .or_insert(1);
        operation["operationId"] = match number {
            1 => name.into(),
            _ => format!("{name}_{number}").into(),
        };

        let operations = paths.entry(path).or_default();
        operations
            .entry(method)
            .or_insert(with_security(operation, access));
    }
}

/// `parameters` are those of the path, and `responses` the errors of the gateway.
fn operation(
    route: &AnnotatedRoute,
    mut parameters: Vec<Value>,
    mut responses: BTreeMap<String, Value>,
    schemas: &mut Schemas,
) -> Value {
    let (method, input) = (&route.method, route.method.input());
    let body = match method.is_client_streaming() {
        true => "*",
        false => route.rule.bodies.request.as_str(),
    };
    if body != "*" {
        let bound = route.rule.path.field_names().chain([body]);
        let bound: Vec<_> = bound.filter_map(|name| resolve(&input, name)).collect();
        for (field, parents) in query_fields(&input, &[]) {
            let is_bound = |(outer, outer_parents): &FieldPath| {
                let mut path = parents.iter().chain([&field]);
                outer_parents
                    .iter()
                    .chain([outer])
                    .all(|outer| path.next() == Some(outer))
            };

            if !bound.iter().any(is_bound) {
                let names: Vec<_> = parents
                    .iter()
                    .chain([&field])
                    .map(FieldDescriptor::json_name)
                    .collect();
                parameters.push(parameter("query", &names.join("."), &field, schemas));
            }
        }
    }

    if route.binding.accepts_idempotency_key {
        let mut key = described_parameter(&IDEMPOTENCY_KEY);
        key["required"] = route.binding.requires_idempotency_key.into();
        parameters.push(key);
    }

    let (status, success) = success(route, schemas);
    responses.insert(status.to_string(), success);
    responses.insert(
        "default".to_owned(),
        described_error("an error of the service"),
    );

    let about = comment(&method.parent_file(), method.path());
    let (summary, details) = about.split_once("\n\n").unwrap_or((&about, ""));
    let summary = if summary.is_empty() {
        method.name()
    } else {
        summary
    };
    let mut operation = json!({
        "tags": [route.service],
        "summary": summary.replace('\n', " "),
        "parameters": parameters,
        "responses": responses
    });

    if !body.is_empty() && !method.is_client_streaming() {
        let schema = match find(&input, body) {
            Some(field) => schemas.field(&field),
            None => schemas.message(&input),
        };
        let content = match route.binding.takes_http_body {
            true => json!({"*/*": {"schema": {}}}),
            false => json!({"application/json": {"schema": schema}}),
        };
        operation["requestBody"] = json!({ "content": content });
    }
    described(operation, details.to_owned())
}

/// A field, and the fields that contain it.
type FieldPath = (FieldDescriptor, Vec<FieldDescriptor>);

/// The fields of a message that a query can set.
fn query_fields(message: &MessageDescriptor, parents: &[FieldDescriptor]) -> Vec<FieldPath> {
    let mut found = Vec::new();
    for field in message.fields() {
        let kind = match field.kind().as_message() {
            Some(entry) if field.is_map() => entry.map_entry_value_field().kind(),
            Some(_) | None => field.kind(),
        };
        match kind.as_message() {
            Some(nested)
                if ["Any", "ListValue", "Struct"].contains(&nested.name())
                    && is_well_known_type(nested) => {}
            Some(nested) if !is_well_known_type(nested) => {
                if !field.is_list() && !field.is_map() && parents.len() + 1 < QUERY_DEPTH_MAX {
                    found.extend(query_fields(nested, &[parents, &[field]].concat()));
                }
            }
            Some(_) | None => found.push((field, parents.to_vec())),
        }
    }
    found
}

fn parameter(location: &str, name: &str, field: &FieldDescriptor, schemas: &mut Schemas) -> Value {
    let mut parameter = json!({
        "in": location,
        "name": name,
        "description": comment(&field.parent_message().parent_file(), field.path()),
        "required": location == "path",
        "schema": schemas.field(field)
    });
    if field.is_map() {
        parameter["style"] = "deepObject".into();
        parameter["explode"] = true.into();
    }
    parameter
}

/// The status and the description of the successful response.
fn success(route: &AnnotatedRoute, schemas: &mut Schemas) -> (u16, Value) {
    let (method, output) = (&route.method, route.method.output());
    let name = output.full_name();
    if method.is_client_streaming() {
        let input = method.input();
        let about = format!(
            "a WebSocket: the client sends `{}`, and gets `{name}`",
            input.full_name()
        );
        // Descriptions name these messages, so the document must have their schemas.
        let _references = [schemas.message(&input), schemas.message(&output)];
        return (101, json!({ "description": about }));
    }

    let field = find(&output, &route.rule.bodies.response);
    let data = match &field {
        Some(field) if field.supports_presence() => {
            json!({"anyOf": [schemas.field(field), {"type": "null"}]})
        }
        Some(field) => schemas.field(field),
        None => schemas.message(&output),
    };

    let status = route.binding.status.as_u16();
    let body = json!({"schema": envelope(status, data)});
    let (about, content) = if route.binding.returns_http_body {
        ("a body of any type", json!({"*/*": {"schema": {}}}))
    } else if method.is_server_streaming() {
        let content = json!({"application/x-ndjson": body, "text/event-stream": body});
        ("a stream with one message in each line or event", content)
    } else {
        ("success", json!({"application/json": body}))
    };
    (status, json!({"description": about, "content": content}))
}
