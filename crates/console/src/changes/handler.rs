//! Answers `POST preview` and `POST apply`.

use std::hash::{DefaultHasher, Hash, Hasher};

use catena_app::audit::note_change;
use catena_middleware::Result;
use maud::{Html, html};

use super::{Outcome, Plan, changed, document, instance, key, request, route, share, silence};
use crate::{
    change_log,
    console::Console,
    errors::{invalid, unavailable},
    language::t,
    params::Params,
    secrets::hide,
    user::User,
};

/// Returns the preview of a change, or makes the change and returns its result.
pub(crate) async fn handle(
    console: &Console,
    user: &User,
    mut params: Params,
    applies: bool,
) -> Result<Html> {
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
        return Ok(preview(console.action_title(&action), &plan, &fingerprint));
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
        || html! { p.done { (console.action_title(&action)) " " (plan.object) ": " (summary) } },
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
        "silence" => silence::begin(console, user, params).await,
        "unsilence" => silence::end(console, params).await,
        "request" => request::plan(console, user, params),
        _ => {
            let mut sections = console.sections().await.into_iter();
            let section =
                sections.find(|section| section.actions().iter().any(|known| known.name == action));
            let section = section.ok_or_else(|| invalid(format!("unknown action {action:?}")))?;
            section.plan(console, user, action, params).await
        }
    }
}

fn preview(title: &str, plan: &Plan<'_>, fingerprint: &str) -> Html {
    html! {
        h2 { (title) " " code { (plan.object) } }
        (plan.preview)
        button.primary type="button" data-seen=(fingerprint) { (t("Confirm", "确认")) }
    }
}
