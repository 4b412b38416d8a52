//! Creates the OpenAPI document from the table of routes.

use std::collections::BTreeMap;

use catena_app::{
    Access, NO_INSTANCE,
    auth::{AUTH_NOT_READY, SCOPE_MISSING, TOKEN_EXPIRED, TOKEN_INVALID, TOKEN_MISSING},
    module::rest::{
        Content, DefaultAccess, DocumentedResponse, Parameter,
        schema::{envelope, integer, list_of, object, of_field, text},
    },
};
use catena_middleware::error::{Reason, reasons};
use catena_transcode::AnnotatedRoutes;
use serde_json::{Map, Value, json};

use super::{annotated, messages::Schemas};
use crate::{
    access,
    endpoints::{Endpoint, Group},
    idempotency::{
        self, IDEMPOTENCY_KEY_IN_USE, IDEMPOTENCY_KEY_REUSED, TOO_MANY_IDEMPOTENCY_KEYS,
    },
};

/// The errors of the middleware, which every route can return.
static COMMON_ERRORS: &[&Reason] = &[
    &reasons::BODY_BROKEN,
    &reasons::DEADLINE_MALFORMED,
    &reasons::HOST_REQUIRED,
    &reasons::HTTPS_REQUIRED,
    &reasons::INVALID_PATH,
    &reasons::MALFORMED_GZIP,
    &reasons::ORIGIN_NOT_ALLOWED,
    &reasons::REQUEST_TIMEOUT,
    &reasons::BODY_TOO_LARGE,
    &reasons::URI_TOO_LONG,
    &reasons::UNSUPPORTED_MEDIA_TYPE,
    &reasons::HOST_NOT_ALLOWED,
    &reasons::HEADERS_TOO_LARGE,
    &reasons::INTERNAL,
    &reasons::OVERLOADED,
    &reasons::DEADLINE_EXCEEDED,
];

static TOKEN_ERRORS: &[&Reason] = &[
    &TOKEN_MISSING,
    &TOKEN_INVALID,
    &TOKEN_EXPIRED,
    &SCOPE_MISSING,
    &AUTH_NOT_READY,
];

pub(super) static JSON_ERRORS: &[&Reason] = &[
    &reasons::BODY_REQUIRED,
    &reasons::MALFORMED_JSON,
    &reasons::DUPLICATE_FIELD,
    &reasons::VALIDATION_FAILED,
];

pub(super) static QUERY_ERRORS: &[&Reason] = &[
    &reasons::INVALID_PARAM,
    &reasons::DUPLICATE_PARAM,
    &reasons::VALIDATION_FAILED,
];

/// The errors of calls to a service.
pub(super) static SERVICE_ERRORS: &[&Reason] = &[
    &reasons::BAD_UPSTREAM_RESPONSE,
    &reasons::UPSTREAM_UNAVAILABLE,
    &NO_INSTANCE,
];

static STORE_ERRORS: &[&Reason] = &[&reasons::UNAVAILABLE];

pub(super) static IDEMPOTENCY_KEY: Parameter = Parameter::header(
    "Idempotency-Key",
    "a random string; if the request is sent again with the same string, it is not executed again, \
     and has the same response",
    || of_field("string", &idempotency::KEY),
);

static IDEMPOTENCY_ERRORS: &[&Reason] = &[
    &reasons::VALIDATION_FAILED,
    &reasons::UNAVAILABLE,
    &IDEMPOTENCY_KEY_IN_USE,
    &IDEMPOTENCY_KEY_REUSED,
    &TOO_MANY_IDEMPOTENCY_KEYS,
];

/// Describes these endpoints, and the annotated routes.
pub(super) fn document(
    endpoints: &[Endpoint],
    has_authentication: bool,
    annotated: &AnnotatedRoutes,
) -> Value {
    let mut paths: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    for route in endpoints {
        let operations = paths.entry(route.path.to_owned()).or_default();
        operations.insert(
            route.method.to_ascii_lowercase(),
            operation(route, has_authentication),
        );
    }

    let mut schemas = Schemas::default();
    annotated::describe(annotated, has_authentication, &mut paths, &mut schemas);

    let mut schemas = schemas.finish();
    schemas.insert("Error".to_owned(), error());
    let mut components = json!({
        "schemas": schemas,
        "responses": common_responses()
    });
    if has_authentication {
        let token = json!({"type": "http", "scheme": "bearer", "bearerFormat": "JWT"});
        components["securitySchemes"] = json!({ "token": token });
    }

    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Catena gateway",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Errors have the form `Error`. The description of each response lists \
                the possible values of `reason`. `message` is in Chinese or English, according to \
                `Accept-Language`."
        },
        "paths": paths,
        "components": components
    })
}

pub(super) fn described_parameter(parameter: &Parameter) -> Value {
    json!({
        "in": parameter.location,
        "name": parameter.name,
        "description": parameter.about,
        "required": parameter.is_required,
        "schema": (parameter.schema)()
    })
}

fn operation(route: &Endpoint, has_authentication: bool) -> Value {
    let access = if has_authentication {
        access::of_endpoint(route)
    } else {
        Access::Public
    };
    let key = route.accepts_idempotency_key().then_some(&IDEMPOTENCY_KEY);
    let parameters = route.parameters.iter().chain(key).map(described_parameter);
    let mut operation = json!({
        "tags": [route.group.tag()],
        "operationId": operation_id(route),
        "summary": route.about,
        "parameters": parameters.collect::<Vec<_>>(),
        "responses": responses(route, &access)
    });
    if let Some(body) = route.body {
        operation["requestBody"] = json!({"required": true, "content": content(body, 200)});
    }
    with_security(operation, access)
}

pub(super) fn access_of(path: &str, has_authentication: bool) -> Access {
    match has_authentication {
        true => access::of_path(path),
        false => Access::Public,
    }
}

pub(super) fn with_security(mut operation: Value, access: Access) -> Value {
    match access {
        Access::Public => {}
        // The page needs no token, but its WebSocket does.
        Access::PublicPage => operation["security"] = json!([{}, { "token": [] }]),
        Access::Token { scopes } => operation["security"] = json!([{ "token": scopes }]),
    }
    operation
}

/// A name for generated clients: `get_jobs_id` for `GET /jobs/{id}`.
fn operation_id(route: &Endpoint) -> String {
    let words = route.path.split(|char: char| !char.is_ascii_alphanumeric());
    let words = words.filter(|word| !word.is_empty());
    words.fold(route.method.to_ascii_lowercase(), |id, word| {
        format!("{id}_{word}")
    })
}

fn responses(route: &Endpoint, access: &Access) -> Value {
    let mut errors = Vec::new();
    if let Some(Content::Json(_)) = route.body {
        errors.extend(JSON_ERRORS);
    }

    let has_query = route
        .parameters
        .iter()
        .any(|parameter| parameter.location == "query");
    if has_query {
        errors.extend(QUERY_ERRORS);
    }

    match route.group {
        Group::Service(_) if route.access != DefaultAccess::Public => errors.extend(SERVICE_ERRORS),
        Group::Config | Group::Metrics | Group::Jobs => errors.extend(STORE_ERRORS),
        Group::Process | Group::Documentation | Group::Service(_) | Group::Login => {}
    }

    if route.accepts_idempotency_key() {
        errors.extend(IDEMPOTENCY_ERRORS);
    }
    errors.extend(route.errors);

    let mut responses = error_responses(&errors, access);
    for documented in route.responses {
        let mut response = response(documented);
        if route.accepts_idempotency_key() {
            let about = "`true` if the response is that of an earlier request with the same key";
            response["headers"]["Idempotency-Replayed"] = header(about);
        }
        responses.insert(documented.status.to_string(), response);
    }
    json!(responses)
}

/// The responses for the errors that every route with this access rule has, and for `more`.
pub(super) fn error_responses(
    more: &[&'static Reason],
    access: &Access,
) -> BTreeMap<String, Value> {
    let mut errors = COMMON_ERRORS.to_vec();
    if *access != Access::Public {
        errors.extend(TOKEN_ERRORS);
    }
    errors.extend(more);

    let common = by_status(COMMON_ERRORS);
    let mut responses: BTreeMap<String, Value> = BTreeMap::new();
    for (status, reasons) in by_status(&errors) {
        let is_common = common
            .get(&status)
            .is_some_and(|all| all.len() == reasons.len());
        let response = match is_common {
            true => json!({"$ref": format!("#/components/responses/{status}")}),
            false => error_response(&reasons),
        };
        responses.insert(status.to_string(), response);
    }
    responses
}

fn response(documented: &DocumentedResponse) -> Value {
    let mut response = json!({ "description": documented.about });
    if let Some(body) = documented.content {
        response["content"] = content(body, documented.status);
    }
    for (name, about) in documented.headers {
        response["headers"][*name] = header(about);
    }
    response
}

fn header(about: &str) -> Value {
    json!({"description": about, "schema": text()})
}

/// The content of a body. `status` is that of the response.
fn content(content: Content, status: u16) -> Value {
    let (kind, schema) = match content {
        Content::Data(schema) => ("application/json", envelope(status, schema())),
        Content::Json(schema) => ("application/json", schema()),
        Content::Text(kind) => (kind, text()),
    };
    json!({ kind: { "schema": schema } })
}

fn common_responses() -> Value {
    let responses = by_status(COMMON_ERRORS).into_iter();
    let responses: BTreeMap<_, _> = responses
        .map(|(status, reasons)| (status.to_string(), error_response(&reasons)))
        .collect();
    json!(responses)
}

/// Groups errors by their status, without duplicates.
fn by_status(errors: &[&'static Reason]) -> BTreeMap<u16, Vec<&'static Reason>> {
    let mut groups: BTreeMap<u16, Vec<&Reason>> = BTreeMap::new();
    for reason in errors.iter().copied() {
        let group = groups.entry(reason.code).or_default();
        if !group.iter().any(|known| known.name == reason.name) {
            group.push(reason);
        }
    }
    groups
}

fn error_response(reasons: &[&Reason]) -> Value {
    let reasons = reasons
        .iter()
        .map(|reason| format!("`{}`: {}", reason.name, reason.en));
    described_error(&reasons.collect::<Vec<_>>().join("; "))
}

pub(super) fn described_error(description: &str) -> Value {
    json!({
        "description": description,
        "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Error"}}}
    })
}

/// The schema of errors: `ErrorBody` of the middleware.
fn error() -> Value {
    let violation = object(json!({"field": text(), "rule": text(), "message": text()}));
    object(json!({
        "code": integer(),
        "message": text(),
        "data": {"type": "null"},
        "reason": text(),
        "trace_id": text(),
        "details": list_of(violation)
    }))
}

#[cfg(test)]
mod tests {
    use catena_services::{chat::ChatModule, user::UserModule};

    use super::*;
    use crate::endpoints::{ServiceRoutes, own_endpoints};

    fn all() -> Vec<Endpoint> {
        let services = ServiceRoutes::new(&[&UserModule, &ChatModule], |_| true);
        own_endpoints().chain(services.endpoints()).collect()
    }

    fn document(has_authentication: bool) -> Value {
        super::document(&all(), has_authentication, &AnnotatedRoutes::default())
    }

    #[test]
    fn every_route_is_described_completely() {
        let document = document(true);
        let mut ids = Vec::new();
        for route in all() {
            let operation = &document["paths"][route.path][route.method.to_ascii_lowercase()];
            assert!(operation.is_object(), "{} {}", route.method, route.path);
            ids.push(operation["operationId"].as_str().unwrap());
            // All parameters of the path are described, and no others.
            let described = route.parameters.iter();
            let described = described.filter(|parameter| parameter.location == "path");
            let described: Vec<_> = described.map(|p| format!("{{{}}}", p.name)).collect();
            let in_path = route.path.split('/').filter(|word| word.starts_with('{'));
            assert!(in_path.eq(described.iter()), "{}", route.path);
            assert!(!route.responses.is_empty(), "{}", route.path);
        }

        let count = ids.len();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), count, "operations have ids of their own");
    }

    #[test]
    fn security_depends_on_authentication() {
        let security = |has_authentication, path: &str| {
            document(has_authentication)["paths"][path]["get"]["security"].clone()
        };
        assert_eq!(security(true, "/users"), json!([{"token": []}]));
        assert_eq!(security(true, "/metrics"), json!([{"token": ["metrics"]}]));
        assert_eq!(security(true, "/ping"), Value::Null);
        assert_eq!(security(false, "/users"), Value::Null);
    }

    #[test]
    fn only_refreshing_fails_if_the_refresh_token_is_invalid() {
        let document = document(true);
        for (path, can_fail) in [("/auth/refresh", true), ("/auth/logout", false)] {
            let response = &document["paths"][path]["post"]["responses"]["401"];
            assert_eq!(response.is_object(), can_fail, "{path}");
        }
    }
}
