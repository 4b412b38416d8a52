//! The routes for users, with their documentation.

use catena_app::module::rest::{
    Content, DocumentedResponse, DocumentedRoute, Parameter,
    schema::{integer, list_of, object, of_field, of_fields, text},
};
use catena_middleware::{
    error::{Reason, reasons},
    validate::fields,
};
use serde_json::{Value, json};

use crate::user::{INVALID_CURSOR, USER_ALREADY_EXISTS, USER_NOT_FOUND};

pub(super) static GET_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    responses: &[DocumentedResponse::data("the user", short_user)],
    errors: &[
        &reasons::INVALID_PARAM,
        &reasons::VALIDATION_FAILED,
        &USER_NOT_FOUND,
    ],
    ..DocumentedRoute::new(
        "GET",
        "/user/{id}",
        "read a user's name and age, with example.UserService",
    )
};

pub(super) static CREATE_USER: DocumentedRoute = DocumentedRoute {
    body: Some(Content::Json(new_user)),
    responses: &[DocumentedResponse {
        headers: &[("Location", "the path of the user")],
        ..DocumentedResponse::new(201, "the new user", Some(Content::Data(user)))
    }],
    errors: &[&USER_ALREADY_EXISTS],
    ..DocumentedRoute::new("POST", "/users", "create a user")
};

pub(super) static LIST_USERS: DocumentedRoute = DocumentedRoute {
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
    ..DocumentedRoute::new("GET", "/users", "list users, page by page")
};

pub(super) static READ_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    responses: &[DocumentedResponse::data("the user", user)],
    errors: &[&reasons::INVALID_PARAM, &USER_NOT_FOUND],
    ..DocumentedRoute::new("GET", "/users/{id}", "read a user")
};

pub(super) static REPLACE_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    body: Some(Content::Json(new_user)),
    responses: &[DocumentedResponse::data("the changed user", user)],
    errors: CHANGE_ERRORS,
    ..DocumentedRoute::new("PUT", "/users/{id}", "replace a user")
};

pub(super) static CHANGE_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    body: Some(Content::Json(changes)),
    responses: &[DocumentedResponse::data("the changed user", user)],
    errors: CHANGE_ERRORS,
    ..DocumentedRoute::new("PATCH", "/users/{id}", "change some fields of a user")
};

pub(super) static DELETE_USER: DocumentedRoute = DocumentedRoute {
    parameters: &[ID],
    responses: &[DocumentedResponse::new(204, "the user is deleted", None)],
    errors: &[&reasons::INVALID_PARAM, &USER_NOT_FOUND],
    ..DocumentedRoute::new("DELETE", "/users/{id}", "delete a user")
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
