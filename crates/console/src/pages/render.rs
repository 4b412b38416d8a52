//! The names of the pages, and the form for signing in.

use catena_app::auth::TOKEN_MISSING;
use catena_middleware::{Error, Result};
use futures_util::future::BoxFuture;
use maud::html;

use super::{
    alerts, api, changes, charts, documents, keys, overview, search, services, traces, waterfall,
};
use crate::{
    console::{Console, Section},
    errors::not_found,
    language::t,
    params::Params,
    user::User,
    view::{Page, problem},
};

/// A page or its error, below a notice if it lacks the data of a collector.
pub(crate) async fn render(
    console: &Console,
    user: &User,
    section: Option<&dyn Section>,
    name: &str,
    params: &Params,
) -> Page {
    let page = match section {
        Some(section) => section.page(console, user, name, params),
        None => by_name(console, user, name, params),
    };
    let (page, gaps) = catena_collector::with_gaps(page).await;
    let page = page.unwrap_or_else(|error| Page::of_error(&error));
    let content = html! {
        @if !gaps.is_empty() {
            p.notice #gaps { (t("The results are incomplete:", "结果不完整：")) @for gap in &gaps { br; (gap) } }
        }
        (page.content)
    };
    Page { content, ..page }
}

fn by_name<'a>(
    console: &'a Console,
    user: &'a User,
    name: &'a str,
    params: &'a Params,
) -> BoxFuture<'a, Result<Page>> {
    match name {
        "" => Box::pin(overview::page(console, user, params)),
        "services" => Box::pin(services::list(console, user, params)),
        "service" => Box::pin(services::one(console, user, params)),
        "charts" => Box::pin(charts::page(console, user, params)),
        "routes" => Box::pin(super::routes::page(console, user, params)),
        "keys" => Box::pin(keys::list(console, user, params)),
        "leases" => Box::pin(super::leases::page(console, params)),
        "clients" => Box::pin(super::clients::page(console, user, params)),
        "audit" => Box::pin(super::audit::page(console, user, params)),
        "key" => Box::pin(keys::one(console, user, params)),
        "documents" => Box::pin(documents::list(console, user, params)),
        "document" => Box::pin(documents::one(console, user, params)),
        "namespaces" => Box::pin(super::namespaces::list(console, user)),
        "namespace" => Box::pin(super::namespaces::one(console, user, params)),
        "traces" => Box::pin(traces::list(console, params)),
        "trace" => Box::pin(waterfall::page(console, params)),
        "alerts" => Box::pin(alerts::page(console, user)),
        "api" => Box::pin(api::page(console, user, params)),
        "search" => Box::pin(search::page(console, user, params)),
        "changes" => Box::pin(changes::page(console, user, params)),
        _ => Box::pin(async { Err(not_found(name)) }),
    }
}

/// The link of the navigation that a page belongs to.
pub(crate) fn section(name: &str) -> &str {
    match name {
        "" | "changes" => "./",
        "service" | "charts" => "services",
        "key" | "documents" | "document" | "audit" | "leases" | "clients" => "keys",
        "trace" => "traces",
        other => other,
    }
}

/// Takes the place of any page whose request was refused.
pub(crate) fn sign_in(console: &Console, error: &Error) -> Page {
    if error.is(&TOKEN_MISSING) {
        catena_app::audit::note_challenge();
    }

    let has_accounts = console.app.authenticator().is_some_and(|it| it.has_login());
    let content = html! {
        div.narrow {
            @if !error.is(&TOKEN_MISSING) { (problem(error)) }
            @if has_accounts {
                form.card.stack method="post" action="sign-in" {
                    label { (t("Name", "用户名")) input name="username" autocomplete="username" required; }
                    label { (t("Password", "密码")) input name="password" type="password" autocomplete="current-password" required; }
                    button.primary { (t("Sign in", "登录")) }
                }
            }
            form.card.stack method="post" action="sign-in" {
                label { (t("Token", "令牌")) input name="token" type="password" autocomplete="off" required; }
                button { (t("Use this token", "使用令牌")) }
            }
        }
    };

    Page {
        status: error.code(),
        // Otherwise, the store may only be slow to renew the tokens.
        is_live: error.code() >= 500,
        ..Page::new(t("Sign in", "登录"), content)
    }
}
