//! The configuration centre.

use catena_app::module::rest::{
    Content, DocumentedResponse, DocumentedRoute, Parameter,
    schema::{any, empty, integer, list_of, map_of, object, partial_object, text},
};
use catena_middleware::error::{Reason, reasons};
use serde_json::{Value, json};

pub(crate) static LIST_DOCUMENTS: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP],
    responses: &[DocumentedResponse::data(
        "the metadata of the documents, by name",
        || map_of(entry()),
    )],
    errors: &[&BAD_NAME],
    ..route("GET", "/v1/config/{ns}/{app}", "list the documents")
};

pub(crate) static FOLLOW_DOCUMENTS: DocumentedRoute = DocumentedRoute {
    parameters: &[
        NAMESPACE,
        APP,
        Parameter::query("last-event-id", "continue after this event", text),
        Parameter::header("Last-Event-ID", "continue after this event", text),
        Parameter::header("Upgrade", "`websocket` for a WebSocket", text),
    ],
    responses: &[
        DocumentedResponse::new(
            200,
            "the events `documents`, `published` and `deleted`",
            Some(Content::Text("text/event-stream")),
        ),
        DocumentedResponse::new(101, "a WebSocket with the same events as JSON", None),
    ],
    errors: &[&BAD_NAME],
    ..route(
        "GET",
        "/v1/config/{ns}/{app}/events",
        "follow publications and deletions",
    )
};

pub(crate) static LIST_LISTENERS: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP],
    responses: &[DocumentedResponse::data(
        "the state of each document, by instance and document",
        || map_of(map_of(listener())),
    )],
    errors: &[&BAD_NAME],
    ..route(
        "GET",
        "/v1/config/{ns}/{app}/listeners",
        "list the versions that each instance has applied",
    )
};

pub(crate) static READ_DOCUMENT: DocumentedRoute = DocumentedRoute {
    parameters: &[
        NAMESPACE,
        APP,
        DOCUMENT,
        IF_MATCH,
        IF_NONE_MATCH,
        Parameter::query(
            "wait",
            "how long to wait for another version, such as `30s`",
            text,
        ),
        Parameter::query("version", "the version that the client has", number),
    ],
    responses: &[
        DocumentedResponse {
            headers: ETAG,
            ..DocumentedResponse::data("the document", version)
        },
        DocumentedResponse {
            headers: ETAG,
            ..DocumentedResponse::new(304, "the client has the current version", None)
        },
    ],
    errors: &[&BAD_NAME, &CONFIG_NOT_FOUND, &CONFIG_CONFLICT],
    ..route(
        "GET",
        "/v1/config/{ns}/{app}/{doc}",
        "read a document, or wait for a change",
    )
};

pub(crate) static PUBLISH_DOCUMENT: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT, IF_MATCH, IF_NONE_MATCH],
    body: Some(Content::Json(publication)),
    responses: PUBLISHED,
    errors: &[
        &BAD_NAME,
        &CONFIG_CONFLICT,
        &CONFIG_TOO_LARGE,
        &CONFIG_UNREADABLE,
        &CONFIG_INVALID,
        &CONFIG_SEALED,
        &CONFIG_PRECONDITION_REQUIRED,
    ],
    ..route("PUT", "/v1/config/{ns}/{app}/{doc}", "publish a document")
};

pub(crate) static DELETE_DOCUMENT: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT, IF_MATCH, IF_NONE_MATCH],
    responses: &[DocumentedResponse::new(
        204,
        "the document is deleted",
        None,
    )],
    errors: &[
        &BAD_NAME,
        &reasons::VALIDATION_FAILED,
        &CONFIG_NOT_FOUND,
        &CONFIG_CONFLICT,
        &CONFIG_PRECONDITION_REQUIRED,
    ],
    ..route(
        "DELETE",
        "/v1/config/{ns}/{app}/{doc}",
        "delete a document, but not its history",
    )
};

pub(crate) static LIST_VERSIONS: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT],
    responses: &[DocumentedResponse::data(
        "the metadata of the versions, latest first",
        || list_of(entry()),
    )],
    errors: &[&BAD_NAME, &CONFIG_NOT_FOUND],
    ..route(
        "GET",
        "/v1/config/{ns}/{app}/{doc}/history",
        "list the versions of a document",
    )
};

pub(crate) static READ_VERSION: DocumentedRoute = DocumentedRoute {
    parameters: &[
        NAMESPACE,
        APP,
        DOCUMENT,
        Parameter::path("version", "the number of the version", number),
    ],
    responses: &[DocumentedResponse::data("the version", version)],
    errors: &[&BAD_NAME, &reasons::VALIDATION_FAILED, &CONFIG_NOT_FOUND],
    ..route(
        "GET",
        "/v1/config/{ns}/{app}/{doc}/history/{version}",
        "read a version of a document",
    )
};

pub(crate) static COMPARE_VERSIONS: DocumentedRoute = DocumentedRoute {
    parameters: &[
        NAMESPACE,
        APP,
        DOCUMENT,
        Parameter::query("from", "the first version", number).required(),
        Parameter::query("to", "the second version", number).required(),
    ],
    responses: &[DocumentedResponse::data("the differences, by path", || {
        let difference = json!({"path": text(), "before": any(), "after": any()});
        list_of(partial_object(difference, &["path"]))
    })],
    errors: &[&BAD_NAME, &CONFIG_NOT_FOUND, &CONFIG_UNREADABLE],
    ..route(
        "GET",
        "/v1/config/{ns}/{app}/{doc}/diff",
        "compare two versions of a document",
    )
};

pub(crate) static ROLL_BACK: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT, IF_MATCH, IF_NONE_MATCH],
    body: Some(Content::Json(|| {
        body(json!({"to": number(), "author": text()}), &["to"])
    })),
    responses: PUBLISHED,
    errors: CHANGE_ERRORS,
    ..route(
        "POST",
        "/v1/config/{ns}/{app}/{doc}/rollback",
        "publish an earlier version as a new one",
    )
};

pub(crate) static SET_SCHEMA: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT],
    body: Some(Content::Json(any)),
    responses: &[DocumentedResponse::data("the schema is set", empty)],
    errors: &[
        &BAD_NAME,
        &CONFIG_CONFLICT,
        &CONFIG_TOO_LARGE,
        &CONFIG_UNREADABLE,
        &CONFIG_INVALID,
    ],
    ..route(
        "PUT",
        "/v1/config/{ns}/{app}/{doc}/schema",
        "set the JSON Schema that new versions must satisfy",
    )
};

pub(crate) static DELETE_SCHEMA: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT],
    responses: &[DocumentedResponse::data("the schema is deleted", empty)],
    errors: &[&BAD_NAME],
    ..route(
        "DELETE",
        "/v1/config/{ns}/{app}/{doc}/schema",
        "delete the schema of a document",
    )
};

pub(crate) static LIST_GRAY_RULES: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT],
    responses: &[DocumentedResponse::data("the rules, by name", || {
        map_of(gray_rule())
    })],
    errors: &[&BAD_NAME],
    ..route(
        "GET",
        "/v1/config/{ns}/{app}/{doc}/gray",
        "list the gray rules, which publish a document for some instances",
    )
};

pub(crate) static SET_GRAY_RULE: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT],
    body: Some(Content::Json(|| {
        let mut rule = gray_rule();
        rule["properties"]["rule"] = text();
        rule["required"] = json!(["rule", "match", "content"]);
        rule["additionalProperties"] = json!(false);
        rule["properties"]["match"]["additionalProperties"] = json!(false);
        rule
    })),
    responses: &[DocumentedResponse::data("the rule is set", || {
        with_warnings(empty())
    })],
    errors: CHANGE_ERRORS,
    ..route(
        "POST",
        "/v1/config/{ns}/{app}/{doc}/gray",
        "publish a document for some instances",
    )
};

pub(crate) static DELETE_GRAY_RULE: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT, RULE],
    responses: &[DocumentedResponse::data("the rule is deleted", empty)],
    errors: &[&BAD_NAME, &CONFIG_NOT_FOUND],
    ..route(
        "DELETE",
        "/v1/config/{ns}/{app}/{doc}/gray/{rule}",
        "delete a gray rule",
    )
};

pub(crate) static PROMOTE_GRAY_RULE: DocumentedRoute = DocumentedRoute {
    parameters: &[NAMESPACE, APP, DOCUMENT, RULE, IF_MATCH, IF_NONE_MATCH],
    body: Some(Content::Json(|| body(json!({ "author": text() }), &[]))),
    responses: PUBLISHED,
    errors: CHANGE_ERRORS,
    ..route(
        "POST",
        "/v1/config/{ns}/{app}/{doc}/gray/{rule}/promote",
        "publish the document of a gray rule for all instances",
    )
};

const fn route(method: &'static str, path: &'static str, about: &'static str) -> DocumentedRoute {
    DocumentedRoute::new(method, path, about)
}

const NAMESPACE: Parameter = Parameter::path("ns", "the namespace", text);
const APP: Parameter = Parameter::path("app", "the application", text);
const DOCUMENT: Parameter = Parameter::path("doc", "the document, such as `app.toml`", text);
const RULE: Parameter = Parameter::path("rule", "the name of the gray rule", text);
const IF_MATCH: Parameter = Parameter::header(
    "If-Match",
    "the version that the document must have, such as `\"7\"`",
    text,
);
const IF_NONE_MATCH: Parameter = Parameter::header(
    "If-None-Match",
    "a version that the document must not have; `*` if the document must not exist",
    text,
);

const ETAG: &[(&str, &str)] = &[("ETag", "the current version in quotes")];

static PUBLISHED: &[DocumentedResponse] = &[DocumentedResponse {
    headers: ETAG,
    ..DocumentedResponse::data("the metadata of the new version", || with_warnings(meta()))
}];

/// The errors of requests that publish a document.
static CHANGE_ERRORS: &[&Reason] = &[
    &BAD_NAME,
    &CONFIG_NOT_FOUND,
    &CONFIG_CONFLICT,
    &CONFIG_TOO_LARGE,
    &CONFIG_UNREADABLE,
    &CONFIG_INVALID,
    &CONFIG_SEALED,
];

/// The errors of the configuration centre: see `crates/config/src/error.rs`.
static BAD_NAME: Reason = Reason::with_text(400, "BAD_NAME", "a name in the path is invalid");
static CONFIG_NOT_FOUND: Reason = Reason::with_text(
    404,
    "CONFIG_NOT_FOUND",
    "the document, version or gray rule does not exist",
);
static CONFIG_CONFLICT: Reason = Reason::with_text(
    412,
    "CONFIG_CONFLICT",
    "the document does not have the required version; `ETag` has the current version",
);
static CONFIG_TOO_LARGE: Reason =
    Reason::with_text(413, "CONFIG_TOO_LARGE", "a limit for documents is exceeded");
static CONFIG_UNREADABLE: Reason = Reason::with_text(
    422,
    "CONFIG_UNREADABLE",
    "the document is not valid in its format",
);
static CONFIG_INVALID: Reason =
    Reason::with_text(422, "CONFIG_INVALID", "the document violates its schema");
static CONFIG_SEALED: Reason =
    Reason::with_text(422, "CONFIG_SEALED", "a sealed value is malformed");
static CONFIG_PRECONDITION_REQUIRED: Reason = Reason::with_text(
    428,
    "CONFIG_PRECONDITION_REQUIRED",
    "`If-Match` or `If-None-Match` is required",
);

/// The number of a version.
fn number() -> Value {
    json!({"type": "integer", "minimum": 0})
}

/// The body of a request. Other properties are refused.
fn body(properties: Value, required: &[&str]) -> Value {
    let mut schema = partial_object(properties, required);
    schema["additionalProperties"] = json!(false);
    schema
}

fn format() -> Value {
    json!({"enum": ["toml", "yaml", "json", "properties", "text"]})
}

fn meta() -> Value {
    object(json!({
        "version": integer(),
        "format": format(),
        "sha256": text(),
        "author": claim(),
        "comment": text(),
        "at_ms": {"type": "integer", "description": "milliseconds since 1970"},
        "schema": {
            "type": "boolean",
            "description": "whether the version was checked against a schema"
        },
        "publication": text()
    }))
}

fn claim() -> Value {
    json!({"type": "string", "description": "the name that the client has claimed; it is not verified"})
}

/// A version in the history.
fn entry() -> Value {
    let kind = json!({"enum": ["account", "certificate", "store-user"]});
    let verified = object(json!({"kind": kind, "name": text()}));
    let mut deletion = object(json!({"version": integer(), "at_ms": integer(), "author": claim()}));
    deletion["properties"]["verified_author"] = verified.clone();
    let mut schema = meta();
    schema["properties"]["verified_author"] = verified;
    schema["properties"]["deletions"] = list_of(deletion);
    schema
}

fn with_warnings(mut schema: Value) -> Value {
    schema["properties"]["warnings"] = list_of(text());
    schema
}

fn version() -> Value {
    let mut schema = meta();
    schema["properties"]["content"] = text();
    schema
}

fn publication() -> Value {
    let properties = json!({
        "content": text(),
        "format": format(),
        "author": text(),
        "comment": text()
    });
    body(properties, &["content"])
}

fn listener() -> Value {
    object(json!({
        "version": integer(),
        "state": {"enum": ["applied", "rejected", "restart_required"]},
        "error": text()
    }))
}

fn gray_rule() -> Value {
    let matches = json!({
        "labels": map_of(text()),
        "percent": {"type": ["number", "null"], "minimum": 0, "maximum": 100},
        "ids": list_of(text())
    });
    let properties = json!({
        "priority": integer(),
        "match": partial_object(matches, &[]),
        "format": format(),
        "content": text()
    });
    partial_object(properties, &["match", "content"])
}
