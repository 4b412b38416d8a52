//! The API page: a form for a request, with the configured routes and those of the gateway's `/openapi.json`.

use bytes::Bytes;
use catena_middleware::Result;
use http::{Request, header};
use maud::{Html, html};
use serde_json::{Value, json};

use super::routes::target;
use crate::{
    console::Console,
    errors::{invalid, unavailable},
    language::t,
    params::{Params, link_to},
    secrets::hide,
    sources::routes::{ROUTES, Rule, settings},
    timeouts::part,
    user::User,
    view::{Page, field, problem, select},
};

pub(crate) const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// Messages can contain themselves.
const EXAMPLE_DEPTH_MAX: usize = 6;

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let url = console.gateway.url()?;
    let (api, settings) = tokio::join!(
        part(description(console, user)),
        visible_settings(console, user)
    );
    let routes = Rule::all(settings.as_ref().unwrap_or(&Value::Null), ROUTES);
    let document = api.as_ref().unwrap_or(&Value::Null);
    let chosen = Some(params.text("route")).filter(|route| !route.is_empty());
    let is_served = |request: &&str| {
        let (_method, path) = request.split_once(' ').unwrap_or_default();
        !document["paths"][path].is_null()
    };
    let sections = console.sections().await;
    let mut suggested = sections
        .iter()
        .filter_map(|section| section.first_request());
    let first = suggested.find(is_served).unwrap_or("GET /ping");
    let chosen = chosen.unwrap_or_else(|| first.to_owned());
    let (method, path) = chosen.split_once(' ').unwrap_or_default();

    let configured = Vec::from_iter(routes.iter().filter(|it| it.serves(&chosen)));
    let host = configured
        .first()
        .and_then(|route| route.hosts().into_iter().next());

    let operation = &document["paths"][path][method.to_lowercase()];
    let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
    let body = (!schema.is_null()).then(|| example_body(document, schema, path));
    let content = html! {
        div.api {
            nav.card aria-label=(t("Routes", "路由")) {
                @for error in [&settings, &api].into_iter().filter_map(|it| it.as_ref().err()) { (problem(error)) }
                @if !routes.is_empty() {
                    h2 { (t("Configured", "已配置")) }
                    @for route in names(&routes) { (route_link(&route, &chosen)) }
                    h2 { (t("Built in", "内置")) }
                }
                @for (path, operations) in document["paths"].as_object().into_iter().flatten() {
                    @for method in METHODS.iter().filter(|method| !operations[method.to_lowercase()].is_null()) {
                        (route_link(&format!("{method} {path}"), &chosen))
                    }
                }
            }
            div {
                form.card.stack method="post" action="preview" {
                    p.muted { code { (url) } " " (operation["description"].as_str().or(operation["summary"].as_str()).unwrap_or_default()) }
                    @for route in configured {
                        div.row {
                            "→" (target(route))
                            @if !route.conditions().is_empty() { span.muted { (t("only with: ", "条件：")) (hide(&route.conditions().join(", "))) } }
                        }
                    }
                    div.row {
                        (select(t("Method", "方法"), "method", method, &METHODS.map(|method| (method, method))))
                        (field(t("Path", "路径"), "path", &example_path(path), "/ping"))
                        button.primary name="action" value="request" { (t("Send", "发送")) }
                    }
                    label { (t("Headers", "请求头")) textarea name="headers" rows="2" spellcheck="false" {
                        @if let Some(host) = host { "host: " (host.replace('*', "www")) "\n" }
                        (headers(operation))
                    } }
                    label { (t("Body", "请求体")) textarea name="body" rows="8" spellcheck="false" { (body.unwrap_or_default()) } }
                }
                section.card #response aria-live="polite" { p.muted { (t("The response appears here.", "响应将显示在这里。")) } }
            }
        }
    };
    Ok(Page::new("API", content).once())
}

/// The gateway's documents; null if the user may not see values.
async fn visible_settings(console: &Console, user: &User) -> Result<Value> {
    match console.store.values(user) {
        Ok(values) => settings(values).await,
        Err(_) => Ok(Value::Null),
    }
}

/// The methods and paths of configured routes. A route for all methods is listed with `GET`.
fn names(routes: &[Rule<'_>]) -> Vec<String> {
    let mut names = Vec::new();
    for route in routes {
        let is_listed = |method: &&str| match route.methods.is_empty() {
            true => *method == "GET",
            false => route.methods.iter().any(|it| it == method),
        };
        let methods = METHODS.into_iter().filter(is_listed);
        for name in methods.map(|method| format!("{method} {}", hide(&route.path))) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }
    names
}

fn route_link(route: &str, chosen: &str) -> Html {
    let (method, path) = route.split_once(' ').unwrap_or_default();
    html! { a href=(link_to("api", "route", route)) aria-current=[(route == chosen).then_some("true")] { b { (method) } " " (path) } }
}

async fn description(console: &Console, user: &User) -> Result<Value> {
    let mut request = Request::get("/openapi.json");
    if let Some(token) = &user.token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
    }
    let response = console
        .gateway
        .send(request.body(Bytes::new()).map_err(invalid)?)
        .await?;
    let parsed = serde_json::from_slice(&response.body().bytes).ok();
    let failed = || unavailable(format!("/openapi.json: {}", response.status()));
    parsed
        .filter(|_| response.status().is_success())
        .ok_or_else(failed)
}

/// The headers that an operation requires, with random values, as an idempotency key needs.
fn headers(operation: &Value) -> String {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let required = parameters.filter(|it| it["in"] == "header" && it["required"] == true);
    let names = required.filter_map(|parameter| parameter["name"].as_str());
    names
        .map(|name| format!("{name}: {:016x}\n", rand::random::<u64>()))
        .collect()
}

/// A path with a value for each `{name}`.
fn example_path(pattern: &str) -> String {
    let parts = pattern.split('/').map(|part| {
        match part
            .strip_prefix('{')
            .and_then(|rest| rest.strip_suffix('}'))
        {
            Some("id") => "1",
            Some(name) if name.starts_with('*') => "",
            Some(name) => example_text(name),
            None => part,
        }
    });
    parts.collect::<Vec<_>>().join("/")
}

/// A body without the fields that the path sets.
fn example_body(document: &Value, schema: &Value, path: &str) -> String {
    let mut body = example(document, schema, "", 0);
    if let Some(fields) = body.as_object_mut() {
        fields.retain(|name, _| !path.contains(&format!("{{{name}}}")));
    }
    format!("{body:#}")
}

/// A text for a field, such as the product that `catena up` and `catena dev` sell.
fn example_text(name: &str) -> &str {
    match name {
        "sku" => "tea",
        "user" => "alice",
        other => other,
    }
}

/// A value for a schema. `name` is that of its field.
fn example(document: &Value, schema: &Value, name: &str, depth: usize) -> Value {
    let inner = |schema, name| example(document, schema, name, depth + 1);
    let kind = schema["type"].as_str().or(schema["type"][0].as_str());
    if depth > EXAMPLE_DEPTH_MAX {
        Value::Null
    } else if let Some(pointer) = schema["$ref"].as_str() {
        let target = document.pointer(pointer.trim_start_matches('#'));
        inner(target.unwrap_or(&Value::Null), name)
    } else if let Some(first) = schema["enum"].get(0) {
        first.clone()
    } else if let Some(first) = schema["anyOf"].get(0) {
        inner(first, name)
    } else if let Some(fields) = schema["properties"].as_object() {
        let has_default = |field: &Value| {
            field["description"]
                .as_str()
                .is_some_and(|it| it.starts_with("Default"))
        };
        let needed = fields.iter().filter(|(_, field)| !has_default(field));
        needed
            .map(|(name, field)| (name, inner(field, name)))
            .collect()
    } else {
        match (kind, schema["format"].as_str()) {
            (Some("array"), _) => json!([inner(&schema["items"], name)]),
            (Some("boolean"), _) => json!(false),
            (Some("integer" | "number"), _) | (_, Some("int64" | "uint64")) => json!(1),
            // No two users can have the same address.
            (_, Some("email")) => json!(format!("alice{}@example.com", rand::random::<u16>())),
            (Some("string"), _) => json!(example_text(name)),
            _ => json!({}),
        }
    }
}
