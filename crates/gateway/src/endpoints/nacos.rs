//! The routes that the client libraries of Nacos use. Nacos' own documentation describes them, and the others.

use catena_app::auth::TOO_MANY_LOGINS;
use catena_middleware::{
    error::{Reason, reasons},
    fixed_route::FixedRoute,
};
use catena_nacos::{
    error::{INSTANCE_NOT_FOUND, TOO_MANY_INSTANCES, TOO_MANY_NAMESPACES, TOO_MANY_SERVICES},
    routes,
};
use serde_json::{Value, json};

use super::{
    route::{Content, DocumentedResponse, DocumentedRoute, Group, Parameter},
    schema::{any, integer, list_of, map_of, object, partial_object, text},
};

pub(crate) static LOG_IN: DocumentedRoute = login(routes::LOG_IN);
pub(crate) static LOG_IN_SHORT: DocumentedRoute = login(routes::LOG_IN_SHORT);
pub(crate) static LOG_IN_V3: DocumentedRoute = login(routes::LOG_IN_V3);

pub(crate) static READ_CONFIG: DocumentedRoute = DocumentedRoute {
    parameters: &[DATA_ID, GROUP, TENANT, TAG],
    responses: &[
        DocumentedResponse::new(200, "the document", Some(Content::Text("text/plain"))),
        DocumentedResponse::new(
            404,
            "there is no such document",
            Some(Content::Text("text/plain")),
        ),
    ],
    errors: &[&BAD_NAME],
    ..route(routes::READ_CONFIG, "read a document")
};

pub(crate) static PUBLISH_CONFIG: DocumentedRoute = DocumentedRoute {
    body: Some(Content::Form(|| publication("tenant"))),
    responses: DONE,
    errors: CHANGE_ERRORS,
    ..route(routes::PUBLISH_CONFIG, "publish a document")
};

pub(crate) static DELETE_CONFIG: DocumentedRoute = DocumentedRoute {
    parameters: &[DATA_ID, GROUP, TENANT, TAG],
    responses: DONE,
    errors: &[&BAD_NAME],
    ..route(routes::DELETE_CONFIG, "delete a document")
};

pub(crate) static LISTEN_TO_CONFIGS: DocumentedRoute = DocumentedRoute {
    parameters: &[
        Parameter::header(
            "Long-Pulling-Timeout",
            "how long to wait, in milliseconds",
            text,
        ),
        Parameter::header(
            "Long-Pulling-Timeout-No-Hangup",
            "`true` to get the response at once",
            text,
        ),
    ],
    body: Some(Content::Form(|| {
        object(json!({ "Listening-Configs": text() }))
    })),
    responses: &[DocumentedResponse::new(
        200,
        "the documents that have changed; empty if none has",
        Some(Content::Text("text/plain")),
    )],
    errors: &[&BAD_NAME],
    ..route(routes::LISTEN_TO_CONFIGS, "wait until a document changes")
};

pub(crate) static READ_CONFIG_V2: DocumentedRoute = DocumentedRoute {
    parameters: &[DATA_ID, GROUP, NAMESPACE_ID, TAG],
    responses: &[
        DocumentedResponse::new(200, "the document", Some(Content::Json(result))),
        DocumentedResponse::new(
            404,
            "there is no such document",
            Some(Content::Json(result)),
        ),
    ],
    errors: &[&BAD_NAME],
    ..route(routes::READ_CONFIG_V2, "read a document, as JSON")
};

pub(crate) static PUBLISH_CONFIG_V2: DocumentedRoute = DocumentedRoute {
    body: Some(Content::Form(|| publication("namespaceId"))),
    responses: DONE_V2,
    errors: CHANGE_ERRORS,
    ..route(routes::PUBLISH_CONFIG_V2, "publish a document")
};

pub(crate) static DELETE_CONFIG_V2: DocumentedRoute = DocumentedRoute {
    parameters: &[DATA_ID, GROUP, NAMESPACE_ID, TAG],
    responses: DONE_V2,
    errors: &[&BAD_NAME],
    ..route(routes::DELETE_CONFIG_V2, "delete a document")
};

pub(crate) static REGISTER_INSTANCE: DocumentedRoute = DocumentedRoute {
    parameters: INSTANCE_PARAMETERS,
    responses: OK,
    errors: REGISTRATION_ERRORS,
    ..route(routes::REGISTER_INSTANCE, "register an instance")
};

pub(crate) static UPDATE_INSTANCE: DocumentedRoute = DocumentedRoute {
    parameters: INSTANCE_PARAMETERS,
    responses: OK,
    errors: &[
        &BAD_NAME,
        &BAD_INSTANCE,
        &INSTANCE_NOT_FOUND,
        &TOO_MANY_NAMESPACES,
        &TOO_MANY_SERVICES,
    ],
    ..route(routes::UPDATE_INSTANCE, "change an instance")
};

pub(crate) static PATCH_INSTANCE: DocumentedRoute = DocumentedRoute {
    method: routes::PATCH_INSTANCE.method,
    ..UPDATE_INSTANCE
};

pub(crate) static DEREGISTER_INSTANCE: DocumentedRoute = DocumentedRoute {
    parameters: ADDRESS_PARAMETERS,
    responses: OK,
    errors: &[&BAD_NAME],
    ..route(routes::DEREGISTER_INSTANCE, "deregister an instance")
};

pub(crate) static READ_INSTANCE: DocumentedRoute = DocumentedRoute {
    parameters: ADDRESS_PARAMETERS,
    responses: &[DocumentedResponse::new(
        200,
        "the instance",
        Some(Content::Json(host)),
    )],
    errors: &[
        &BAD_NAME,
        &INSTANCE_NOT_FOUND,
        &TOO_MANY_NAMESPACES,
        &TOO_MANY_SERVICES,
    ],
    ..route(routes::READ_INSTANCE, "read an instance")
};

pub(crate) static RENEW_INSTANCE: DocumentedRoute = DocumentedRoute {
    parameters: &[
        SERVICE_NAME,
        GROUP_NAME,
        NAMESPACE_ID,
        Parameter::query("ip", "the host, if there is no `beat`", text),
        Parameter::query("port", "the port, if there is no `beat`", integer),
        Parameter::query(
            "beat",
            "the instance as JSON; it is registered if it is unknown",
            text,
        ),
    ],
    responses: &[DocumentedResponse::new(
        200,
        "`code` is 10200, or 20404 if the instance must be registered again",
        Some(Content::Json(|| {
            object(json!({"code": integer(), "clientBeatInterval": integer()}))
        })),
    )],
    errors: REGISTRATION_ERRORS,
    ..route(routes::RENEW_INSTANCE, "keep an instance registered")
};

pub(crate) static LIST_INSTANCES: DocumentedRoute = DocumentedRoute {
    parameters: &[
        SERVICE_NAME,
        GROUP_NAME,
        NAMESPACE_ID,
        Parameter::query("clusters", "only these clusters, separated by commas", text),
        Parameter::query("healthyOnly", "only instances that are up", boolean),
    ],
    responses: &[DocumentedResponse::new(
        200,
        "the enabled instances",
        Some(Content::Json(|| {
            object(json!({"name": text(), "hosts": list_of(host())}))
        })),
    )],
    errors: &[&BAD_NAME, &TOO_MANY_NAMESPACES, &TOO_MANY_SERVICES],
    ..route(routes::LIST_INSTANCES, "list the instances of a service")
};

pub(crate) static LIST_SERVICES: DocumentedRoute = DocumentedRoute {
    parameters: &[
        GROUP_NAME,
        NAMESPACE_ID,
        Parameter::query("pageNo", "the page; the first one is 1", integer),
        Parameter::query("pageSize", "the number of services on a page", integer),
    ],
    responses: &[DocumentedResponse::new(
        200,
        "the number of services, and the names on this page",
        Some(Content::Json(|| {
            object(json!({"count": integer(), "doms": list_of(text())}))
        })),
    )],
    errors: &[&BAD_NAME, &TOO_MANY_NAMESPACES],
    ..route(routes::LIST_SERVICES, "list services")
};

pub(crate) static READ_NAMING_STATUS: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "`UP` if the store is reachable, otherwise `DOWN`",
        Some(Content::Json(|| object(json!({ "status": text() })))),
    )],
    ..route(routes::READ_NAMING_STATUS, "check the registry")
};

const fn route(route: FixedRoute, about: &'static str) -> DocumentedRoute {
    DocumentedRoute::new(Group::Nacos, route.method, route.path, about)
}

const fn login(path: FixedRoute) -> DocumentedRoute {
    DocumentedRoute {
        body: Some(Content::Form(|| {
            object(json!({"username": text(), "password": text()}))
        })),
        responses: TOKEN,
        errors: LOGIN_ERRORS,
        ..route(path, "log in with a name and a password")
    }
}

static TOKEN: &[DocumentedResponse] = &[DocumentedResponse::new(
    200,
    "a token for the parameter `accessToken`, and its TTL in seconds",
    Some(Content::Json(|| {
        object(json!({"accessToken": text(), "tokenTtl": integer()}))
    })),
)];

static LOGIN_ERRORS: &[&Reason] = &[
    &Reason::with_text(403, "LOGIN_FAILED", "the name or the password is wrong"),
    &TOO_MANY_LOGINS,
];

const DATA_ID: Parameter = Parameter::query("dataId", "the document", text).required();
const GROUP: Parameter = Parameter::query("group", "the application", text).required();
const TENANT: Parameter = Parameter::query("tenant", "the namespace", text);
const NAMESPACE_ID: Parameter = Parameter::query("namespaceId", "the namespace", text);
const TAG: Parameter =
    Parameter::query("tag", "a tag of the client, which selects a version", text);

const SERVICE_NAME: Parameter =
    Parameter::query("serviceName", "the service: `NAME` or `GROUP@@NAME`", text).required();
const GROUP_NAME: Parameter = Parameter::query("groupName", "the group of the service", text);
const IP: Parameter = Parameter::query("ip", "the host of the instance", text).required();
const PORT: Parameter = Parameter::query("port", "the port of the instance", integer).required();

static ADDRESS_PARAMETERS: &[Parameter] = &[SERVICE_NAME, GROUP_NAME, NAMESPACE_ID, IP, PORT];

static INSTANCE_PARAMETERS: &[Parameter] = &[
    SERVICE_NAME,
    GROUP_NAME,
    NAMESPACE_ID,
    IP,
    PORT,
    Parameter::query("clusterName", "the cluster of the instance", text),
    Parameter::query("weight", "its share of calls, from 0 to 10000", number),
    Parameter::query("enabled", "whether it may be called", boolean),
    Parameter::query(
        "healthy",
        "`false`: it is down until its next beat",
        boolean,
    ),
    Parameter::query("metadata", "its labels, as a JSON object", text),
];

static OK: &[DocumentedResponse] = &[DocumentedResponse::new(
    200,
    "`ok`",
    Some(Content::Text("text/plain")),
)];

static DONE: &[DocumentedResponse] = &[DocumentedResponse::new(
    200,
    "`true`",
    Some(Content::Text("text/plain")),
)];

static DONE_V2: &[DocumentedResponse] = &[DocumentedResponse::new(
    200,
    "the request succeeded",
    Some(Content::Json(result)),
)];

static BAD_NAME: Reason = Reason::with_text(400, "BAD_NAME", "a name is invalid");

static BAD_INSTANCE: Reason = Reason::with_text(
    400,
    "BAD_INSTANCE",
    "the instance cannot be registered as it is",
);

static REGISTRATION_ERRORS: &[&Reason] = &[&BAD_NAME, &BAD_INSTANCE, &TOO_MANY_INSTANCES];

static CHANGE_ERRORS: &[&Reason] = &[
    &BAD_NAME,
    &reasons::VALIDATION_FAILED,
    &Reason::with_text(
        412,
        "CONFIG_CONFLICT",
        "the digest in `casMd5` is not that of the document",
    ),
    &Reason::with_text(413, "CONFIG_TOO_LARGE", "a limit for documents is exceeded"),
    &Reason::with_text(
        422,
        "CONFIG_UNREADABLE",
        "the document is not valid in its format",
    ),
    &Reason::with_text(422, "CONFIG_INVALID", "the document violates its schema"),
    &Reason::with_text(422, "CONFIG_SEALED", "a sealed value is malformed"),
];

fn publication(namespace: &str) -> Value {
    let mut properties = json!({
        "dataId": text(),
        "group": text(),
        "content": text(),
        "type": text(),
        "casMd5": text(),
        "betaIps": text(),
        "tag": text()
    });
    properties[namespace] = text();
    partial_object(properties, &["dataId", "group", "content"])
}

fn result() -> Value {
    object(json!({"code": integer(), "message": text(), "data": any()}))
}

fn host() -> Value {
    object(json!({
        "instanceId": text(),
        "ip": text(),
        "port": integer(),
        "weight": number(),
        "healthy": boolean(),
        "enabled": boolean(),
        "clusterName": text(),
        "metadata": map_of(text())
    }))
}

fn number() -> Value {
    json!({"type": "number"})
}

fn boolean() -> Value {
    json!({"type": "boolean"})
}
