//! The forms that add a route or a rate limit to the gateway's documents.

use catena_config::{DocumentName, SHARED};
use catena_middleware::{Result, path::PathPattern};
use serde_json::{Value, json};

use super::{
    Plan,
    document::{check_editable, publication},
    source_text::append,
};
use crate::{
    console::Console,
    errors::invalid,
    language::t,
    params::Params,
    sources::{
        document::Current,
        routes::{GATEWAY, POLICIES, ROUTES, Rule},
    },
    timeouts::part,
    user::User,
};

pub(super) async fn add_route<'a>(
    console: &'a Console,
    user: &'a User,
    params: &Params,
) -> Result<Plan<'a>> {
    let (mut route, target) = (rule(params)?, params.text("target"));
    let kind = if target.contains("://") {
        "url"
    } else {
        "service"
    };
    route[kind] = target.into();

    for name in ["host", "rewrite", "timeout"] {
        if !params.text(name).is_empty() {
            route[name] = params.text(name).into();
        }
    }

    let comment = format!("add the route {}", Rule::of(&route).name());
    let current = holder(console, user, &[SHARED, GATEWAY], ROUTES, "routes.yaml").await?;
    let text = append(&current.text(), current.format(), ROUTES, route)?;
    publication(console, user, &current, text, comment).await
}

pub(super) async fn add_limit<'a>(
    console: &'a Console,
    user: &'a User,
    params: &Params,
) -> Result<Plan<'a>> {
    let (mut policy, limit) = (rule(params)?, limit(params));
    let current = holder(console, user, &[SHARED, GATEWAY], POLICIES, "limits.yaml").await?;
    let (text, format, tree) = (current.text(), current.format(), current.tree());
    let (policies, new) = (Rule::all(&tree, POLICIES), Rule::of(&policy));
    let comment = format!("limit {} to {}", new.name(), params.text("rate"));

    let same = policies
        .iter()
        .position(|it| it.hosts().is_empty() && requests(it) == requests(&new));
    let text = match same {
        Some(index) => append(&text, format, &format!("{POLICIES}/{index}/limits"), limit)?,
        None => {
            policy["limits"] = json!([limit]);
            append(&text, format, POLICIES, policy)?
        }
    };

    let mut plan = publication(console, user, &current, text, comment).await?;
    if same.is_none() && !policies.is_empty() {
        plan.warn(t(
            "Only the most specific policy applies to a request. Limits and pools of more general policies no longer apply to these requests.",
            "每个请求只适用最具体的一条策略。更宽泛策略中的限流和工作池将不再作用于这些请求。",
        ));
    }
    Ok(plan)
}

/// The settings that routes and policies have in common.
fn rule(params: &Params) -> Result<Value> {
    let (path, methods) = (params.text("path"), params.text("methods").to_uppercase());
    if !path.starts_with('/') {
        return Err(invalid(t(
            "expected a path such as /shop/{*rest}",
            "应为 /shop/{*rest} 这样的路径",
        )));
    }
    let methods = Vec::from_iter(methods.split([',', ' ']).filter(|it| !it.is_empty()));
    Ok(match methods.is_empty() {
        true => json!({"path": path}),
        false => json!({"path": path, "methods": methods}),
    })
}

fn limit(params: &Params) -> Value {
    let (by, shared) = (params.text("by"), params.text("shared"));
    let mut limit = json!({"rate": params.text("rate")});
    if !by.is_empty() {
        limit["by"] = by.into();
    }
    if !shared.is_empty() {
        limit["shared"] = shared.parse::<bool>().map_or(json!(shared), Value::Bool);
    }
    limit
}

/// Equal for two policies that apply to the same requests.
fn requests(policy: &Rule<'_>) -> (Option<String>, Vec<String>) {
    let mut methods = policy.methods.clone();
    methods.sort();
    (
        PathPattern::parse(&policy.path).map(|it| it.shape()),
        methods,
    )
}

/// The document that gets a new entry of a list. Lists are not merged, so it is the strongest document
/// that has the list. Otherwise, it is `fallback` in the last of the applications.
pub(super) async fn holder(
    console: &Console,
    user: &User,
    apps: &[&str],
    pointer: &str,
    fallback: &str,
) -> Result<Current> {
    let values = console.store.values(user)?;
    let documents = part(Current::read_all(values, apps)).await?;
    let has_list =
        |it: &Current| apps.contains(&it.name.app().app()) && it.tree().pointer(pointer).is_some();
    let current = match documents.into_iter().rfind(has_list) {
        Some(current) => current,
        None => {
            let app = apps.last().copied().unwrap_or(SHARED);
            let name =
                DocumentName::new(console.app.namespace(), app, fallback).map_err(invalid)?;
            part(Current::read(values, &name)).await?
        }
    };
    check_editable(&current)?;
    Ok(current)
}
