//! Routes, parameters, a form, validation and middleware: `cargo run --example basics`, then
//! `curl http://127.0.0.1:8091/user/Ada`. docs/start/tour.md calls every route.
//!
//! It needs a store: `cargo run -- dev` starts one.

use catena_app::{
    App, Error, Result, Service, Settings, StartError,
    axum::{
        Json, Router,
        extract::{Path, Request},
        http::StatusCode,
        middleware::{Next, from_fn},
        response::{IntoResponse, Response},
        routing::{get, post},
    },
    extract::{self, FormBody, Query},
    validate::{Field, Rule},
};
use serde::Serialize;
use serde_json::{Value, json};

// A field has a name, a label for messages in Chinese, and rules.
static NAME: Field = Field::new("name", "用户名", &[Rule::Required, Rule::NotBlank]);
static EMAIL: Field = Field::new("email", "邮箱", &[Rule::Required, Rule::Email]);

#[derive(Serialize)]
struct NewUser {
    name: String,
    email: String,
}

async fn ping() -> Json<Value> {
    Json(json!({"message": "pong"}))
}

async fn first_user() -> Json<Value> {
    Json(json!({"id": 1, "name": "Alice"}))
}

async fn greet(Path(name): Path<String>) -> String {
    format!("Hello {name}")
}

async fn search(mut query: Query) -> Json<Value> {
    Json(json!({"q": query.text("q").unwrap_or_default()}))
}

/// With `?`, an error becomes Catena's envelope, which lists every invalid field.
async fn submit_form(FormBody(mut form): FormBody) -> Result<Json<Value>> {
    let name = form.text(&NAME);
    form.finish()?;
    Ok(Json(json!({"name": name})))
}

/// A handler can also give its errors a format of its own.
async fn create_user(body: Result<extract::Json>) -> Response {
    match body.and_then(read_user) {
        Ok(user) => (StatusCode::CREATED, Json(user)).into_response(),
        Err(error) => {
            let first = error.violations().first();
            let text = first.map_or(error.message(), |violation| &violation.message);
            (StatusCode::BAD_REQUEST, Json(json!({"error": text}))).into_response()
        }
    }
}

fn read_user(extract::Json(body): extract::Json) -> Result<NewUser> {
    let mut fields = body.fields()?;
    let name = fields.text(&NAME).unwrap_or_default();
    let email = fields.text(&EMAIL).unwrap_or_default();
    fields.finish()?;
    Ok(NewUser { name, email })
}

/// Middleware for all routes.
async fn name_the_service(request: Request, next: Next) -> impl IntoResponse {
    ([("x-service", "basics")], next.run(request).await)
}

/// Middleware for a group. If it returns early, the handler does not run.
async fn require_client(request: Request, next: Next) -> Result<Response> {
    if !request.headers().contains_key("x-client") {
        return Err(Error::new(400, "NO_CLIENT", "send the header x-client"));
    }
    Ok(next.run(request).await)
}

/// Middleware for one route.
async fn allow_caching(request: Request, next: Next) -> impl IntoResponse {
    ([("cache-control", "max-age=60")], next.run(request).await)
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), StartError> {
    let group = Router::new()
        .route("/ping", get(ping))
        .route("/user", get(first_user).layer(from_fn(allow_caching)))
        .route_layer(from_fn(require_client));

    let routes = Router::new()
        .route("/ping", get(ping))
        .route("/user", get(first_user))
        .route("/user/{name}", get(greet))
        .route("/search", get(search))
        .route("/form", post(submit_form))
        .route("/users", post(create_user))
        .nest("/v1", group)
        .layer(from_fn(name_the_service));

    // A registered service that is stopped raises an alert.
    let service = Service::new("basics")
        .http(routes)
        .forms_below("/form")
        .without_registration();
    let defaults = Settings::new("basics").listen("127.0.0.1:8091");
    App::from_args(defaults)?.run(service).await
}
