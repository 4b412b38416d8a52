//! `/ping`, and the routes for users.

use catena_middleware::{
    error::{Reason, reasons},
    validate::fields,
};
use serde_json::{Value, json};

use super::{
    route::{Content, DocumentedResponse, DocumentedRoute, Group, Parameter},
    schema::{integer, list_of, object, of_field, of_fields, text},
};

/// The errors of the user service, which the gateway passes on.
static USER_NOT_FOUND: Reason = Reason::with_text(404, "USER_NOT_FOUND", "no such user");
static USER_ALREADY_EXISTS: Reason =
    Reason::with_text(409, "USER_ALREADY_EXISTS", "the email address is taken");
static INVALID_CURSOR: Reason = Reason::with_text(
    400,
    "INVALID_CURSOR",
    "the cursor is not from a list of users",
);

pub(crate) static PING: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::data("the gateway responds", pong)],
    ..DocumentedRoute::new(
        Group::Process,
        "GET",
        "/ping",
        "respond with `pong`, without calling a service",
    )
};

pub(crate) static GET_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    responses: &[DocumentedResponse::data("the user", short_user)],
    errors: &[
        &reasons::INVALID_PARAM,
        &reasons::VALIDATION_FAILED,
        &USER_NOT_FOUND,
    ],
    ..DocumentedRoute::new(
        Group::Users,
        "GET",
        "/user/{id}",
        "read a user's name and age, with example.UserService",
    )
};

pub(crate) static CREATE_USER: DocumentedRoute = DocumentedRoute {
    body: Some(Content::Json(new_user)),
    responses: &[DocumentedResponse {
        headers: &[("Location", "the path of the user")],
        ..DocumentedResponse::new(201, "the new user", Some(Content::Data(user)))
    }],
    errors: &[&USER_ALREADY_EXISTS],
    ..DocumentedRoute::new(Group::Users, "POST", "/users", "create a user")
};

pub(crate) static LIST_USERS: DocumentedRoute = DocumentedRoute {
    parameters: &[
        Parameter::query("limit", "the maximum number of users on the page", || {
            of_field("integer", &fields::LIMIT)
        }),
        Parameter::query("cursor", "`next_cursor` of the previous page", text),
    ],
    responses: &[DocumentedResponse::data(
        "a page of users, in the order of their ids",
        page,
    )],
    errors: &[&INVALID_CURSOR],
    ..DocumentedRoute::new(Group::Users, "GET", "/users", "list users, page by page")
};

pub(crate) static READ_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    responses: &[DocumentedResponse::data("the user", user)],
    errors: &[&reasons::INVALID_PARAM, &USER_NOT_FOUND],
    ..DocumentedRoute::new(Group::Users, "GET", "/users/{id}", "read a user")
};

pub(crate) static REPLACE_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    body: Some(Content::Json(new_user)),
    responses: &[DocumentedResponse::data("the changed user", user)],
    errors: CHANGE_ERRORS,
    ..DocumentedRoute::new(Group::Users, "PUT", "/users/{id}", "replace a user")
};

pub(crate) static CHANGE_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    body: Some(Content::Json(changes)),
    responses: &[DocumentedResponse::data("the changed user", user)],
    errors: CHANGE_ERRORS,
    ..DocumentedRoute::new(
        Group::Users,
        "PATCH",
        "/users/{id}",
        "change some fields of a user",
    )
};

pub(crate) static DELETE_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    responses: &[DocumentedResponse::new(204, "the user is deleted", None)],
    errors: &[&reasons::INVALID_PARAM, &USER_NOT_FOUND],
    ..DocumentedRoute::new(Group::Users, "DELETE", "/users/{id}", "delete a user")
};

const ID: Parameter = Parameter::path("id", "the id of the user", id);

static CHANGE_ERRORS: &[&Reason] = &[
    &reasons::INVALID_PARAM,
    &USER_NOT_FOUND,
    &USER_ALREADY_EXISTS,
];

fn id() -> Value {
    json!({"type": "integer", "format": "int64", "minimum": 1})
}

fn pong() -> Value {
    object(json!({"message": {"const": "pong"}}))
}

fn short_user() -> Value {
    object(json!({"id": id(), "name": text(), "age": integer()}))
}

fn user() -> Value {
    object(json!({
        "id": id(),
        "name": text(),
        "email": text(),
        "age": {"type": ["integer", "null"]}
    }))
}

fn page() -> Value {
    object(json!({
        "users": list_of(user()),
        "next_cursor": {"type": ["string", "null"], "description": "null on the last page"}
    }))
}

fn new_user() -> Value {
    let age = fields::age(0);
    let mut schema = of_fields(&[("string", &fields::NAME), ("integer", &age)]);
    schema["properties"]["age"]["type"] = json!(["integer", "null"]);
    schema["properties"]["email"] = json!({
        "anyOf": [{"type": "string", "format": "email"}, {"const": ""}, {"type": "null"}],
        "description": "unique; null or an empty text means that the user has no address"
    });
    schema
}

/// All fields are optional, and `null` removes the age or the email address.
fn changes() -> Value {
    let mut schema = new_user();
    schema["required"] = json!([]);
    schema
}
