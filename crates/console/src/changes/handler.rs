//! Answers `POST preview` and `POST apply`.

use std::hash::{DefaultHasher, Hash, Hasher};

use catena_app::audit::note_change;
use catena_middleware::Result;
use maud::{Markup, html};

use super::{
    Plan, changed, document, instance, key, operations, plan::Outcome, request, route, share,
};
use crate::{
    change_log,
    console::Console,
    errors::{invalid, unavailable},
    language::t,
    params::Params,
    secrets::hide,
    user::User,
    view::action_title,
};

/// Returns the preview of a change, or makes the change and returns its result.
pub(crate) async fn handle(
    console: &Console,
    user: &User,
    mut params: Params,
    applies: bool,
) -> Result<Markup> {
    let (action, seen) = (params.text("action"), params.take("seen"));
    if action == "request" && request::only_reads(&params) {
        let outcome = request::plan(console, user, &params)?.run.await?;
        return Ok(outcome.details.unwrap_or_default());
    }

    user.check_may_change()
        .inspect_err(|_| note_change(&format!("console-{action:.32}"), &params.text("key")))?;
    if !console.store.has_quorum() {
        let text = t(
            "nothing can be changed without a quorum",
            "没有法定多数，无法变更",
        );
        return Err(unavailable(text));
    }

    let mut plan = plan(console, user, &action, &params).await?;
    if let Some(id) = crate::namespace::open() {
        plan.object = format!("{id}/{}", plan.object);
    }

    let mut hasher = DefaultHasher::new();
    (&params, &plan.state).hash(&mut hasher);
    let fingerprint = format!("{:016x}", hasher.finish());
    if !applies {
        return Ok(preview(&action, &plan, &fingerprint));
    }
    if seen != fingerprint.as_bytes() {
        return Err(changed());
    }
    note_change(&format!("console-{action}"), &hide(&plan.object));

    let record = change_log::begin(console, &user.name, &action, &plan.object).await?;
    let outcome = plan.run.await;
    record
        .finish(console, outcome.as_ref().map(|it| &*it.summary))
        .await;

    let Outcome { summary, details } = outcome?;
    Ok(details.unwrap_or_else(
        || html! { p.done { (action_title(&action)) " " (plan.object) ": " (summary) } },
    ))
}

async fn plan<'a>(
    console: &'a Console,
    user: &'a User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    match action {
        "drain" | "enable" | "weight" | "reset" => {
            instance::plan(console, user, action, params).await
        }
        "publish" | "rollback" | "canary" | "promote" | "abort" | "delete" => {
            document::plan(console, user, action, params).await
        }
        "put-key" | "delete-key" => key::plan(console, user, action, params).await,
        "add-route" => route::add_route(console, user, params).await,
        "add-limit" => route::add_limit(console, user, params).await,
        "share" | "take-back" => share::plan(console, user, action, params).await,
        "retry" | "confirm" | "cancel" => operations::repair(console, action, params).await,
        "replay" | "discard" => operations::take_dead_letters(console, user, action, params).await,
        "reconcile" => operations::reconcile(console).await,
        "silence" => operations::silence(console, user, params).await,
        "unsilence" => operations::unsilence(console, params).await,
        "request" => request::plan(console, user, params),
        _ => Err(invalid(format!("unknown action {action:?}"))),
    }
}

fn preview(action: &str, plan: &Plan<'_>, fingerprint: &str) -> Markup {
    html! {
        h2 { (action_title(action)) " " code { (plan.object) } }
        (plan.preview)
        button.primary type="button" data-seen=(fingerprint) { (t("Confirm", "确认")) }
    }
}
