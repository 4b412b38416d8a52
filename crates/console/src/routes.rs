//! The routes, and the checks and headers that all of them have.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Bytes,
    extract::{Path, RawQuery, Request, State},
    middleware::{Next, from_fn},
    response::{self, IntoResponse, Redirect, Response},
    routing::get,
};
use catena_middleware::{Error, Result, observe::Peer};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use maud::Html;

use crate::{
    access, changes,
    console::Console,
    cookies::{Cookies, cookie},
    errors::{failure, not_found},
    language, namespace, pages,
    params::Params,
    session,
    view::{self, Frame, Page},
};

#[rustfmt::skip]
const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
        form-action 'self'; base-uri 'none'; frame-ancestors 'none'"),
    ("x-frame-options", "DENY"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

#[rustfmt::skip]
const ASSETS: [(&str, &str, &str); 3] = [
    ("console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("console.js", "text/javascript; charset=utf-8", include_str!("../assets/console.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// The pages are below `/console/`, so that access rules for the gateway's paths do not apply to them.
pub(crate) fn router(console: Arc<Console>) -> Router {
    // All links are relative, so that a proxy can add a prefix.
    let start = get(async || Redirect::temporary("console/"));
    Router::new()
        .route("/", start.clone())
        .route("/console", start)
        .route("/console/", get(read))
        .route("/console/{name}", get(read).post(write))
        .route_layer(from_fn(guard))
        .with_state(console)
}

async fn guard(request: Request, next: Next) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let mut response = match is_read || is_from_own_page(&request) {
        true => language::scope(language::of(request.headers()), next.run(request)).await,
        false => fragment(Err(failure(
            403,
            "pages of other sites cannot use the console",
        ))),
    };
    for (name, value) in HEADERS {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

/// `SameSite` does not distinguish ports, so the origin is compared. Programs send neither header.
fn is_from_own_page(request: &Request) -> bool {
    let text = |name| Some(request.headers().get(name)?.to_str().unwrap_or_default());
    let host = text("host").or(request.uri().authority().map(|it| it.as_str()));
    match (text("sec-fetch-site"), text("origin")) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => origin
            .split_once("://")
            .is_some_and(|it| Some(it.1) == host),
        (None, None) => true,
    }
}

async fn read(
    State(console): State<Arc<Console>>,
    name: Option<Path<String>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    let mut name = name.map(|name| name.0).unwrap_or_default();
    if let Some((_, kind, text)) = ASSETS.iter().find(|asset| asset.0 == name) {
        return ([(header::CONTENT_TYPE, *kind)], *text).into_response();
    }

    let params = Params::of_query(&query.unwrap_or_default());
    let mut cookies = Cookies::of(&headers);
    let mut user = session::user(&console, &headers, &mut cookies).await;
    if name.is_empty() && user.as_ref().is_ok_and(|user| !user.reads_all) {
        name.push_str("namespaces");
    }

    let open = user.as_mut().map_or(Ok(None), |user| {
        access::enter(&console, user, &name, &params)
    });
    let sections = if user.is_ok() {
        console.sections().await
    } else {
        Vec::new()
    };
    let section = sections
        .iter()
        .copied()
        .find(|section| section.pages().contains(&&*name));
    let page = match (&user, &open) {
        (Err(error), _) => pages::sign_in(&console, error),
        (_, Err(error)) => Page::of_error(error),
        _ if name == "span" => {
            return cookies.add_to(fragment(pages::span(&console, &params).await));
        }
        (Ok(user), Ok(open)) => {
            namespace::scope(
                open.clone(),
                pages::render(&console, user, section, &name, &params),
            )
            .await
        }
    };

    let open = open.ok().flatten();
    let frame = Frame {
        section: if open.is_some() {
            "namespaces"
        } else {
            section.map_or_else(|| pages::section(&name), |section| section.pages()[0])
        },
        namespace: open.as_deref().unwrap_or(console.app.namespace()),
        user: user.as_ref().ok(),
        theme: cookie(&headers, "catena_theme").unwrap_or_default(),
        has_quorum: console.store.has_quorum(),
        added: sections
            .iter()
            .map(|section| (section.pages()[0], section.title()))
            .collect(),
        search_subjects: sections
            .iter()
            .filter_map(|section| section.search_subject())
            .collect(),
        search: params.text("q"),
    };
    cookies.add_to(html(page.status, frame.around(&page)))
}

async fn write(
    State(console): State<Arc<Console>>,
    Path(name): Path<String>,
    peer: Option<Extension<Peer>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut cookies = Cookies::of(&headers);
    let address = peer.map(|Extension(Peer(address))| address.ip());
    let result = async {
        let params = Params::of_json(&body)?;
        match &*name {
            "sign-in" => session::sign_in(&console, &params, address, &mut cookies).await?,
            "sign-out" => session::sign_out(&console, &headers, &mut cookies).await?,
            "preview" | "apply" => {
                let mut user = session::user(&console, &headers, &mut cookies).await?;
                let open = access::enter(&console, &mut user, &params.text("action"), &params)?;
                return namespace::scope(
                    open,
                    changes::handle(&console, &user, params, name == "apply"),
                )
                .await;
            }
            _ => return Err(not_found(&name)),
        }
        Ok(Html::default())
    };

    let response = fragment(result.await);
    cookies.add_to(response)
}

/// A part of a page, which the script inserts.
fn fragment(result: Result<Html>) -> Response {
    let failed = |error: Error| html(error.code(), view::problem(&error));
    result.map_or_else(failed, |markup| html(200, markup))
}

fn html(status: u16, markup: Html) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, response::Html(markup.into_string())).into_response()
}
