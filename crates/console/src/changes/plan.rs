//! [`Plan`]: a change that is ready to be shown or made.

use std::hash::{DefaultHasher, Hash, Hasher};

use catena_app::audit::note_change;
use catena_middleware::{Error, Result};
use futures_util::future::BoxFuture;
use maud::{Markup, html};

use super::{document, instance, key, log, operations, request, route, share};
use crate::{
    console::{Console, failure, invalid, unavailable},
    params::Params,
    secrets::hide,
    session::User,
    view::{notice, t},
};

pub(super) struct Plan<'a> {
    /// What is changed, for the preview and the log.
    pub(super) object: String,
    pub(super) preview: Markup,
    /// A text that changes whenever the object does. It must not depend on a secret.
    pub(super) state: String,
    /// Makes the change.
    pub(super) run: BoxFuture<'a, Result<Outcome>>,
}

impl Plan<'_> {
    /// Puts a warning before the preview.
    pub(super) fn warn(&mut self, text: &str) {
        self.preview = html! { (notice(text)) (self.preview) };
    }
}

pub(super) struct Outcome {
    /// For the log.
    pub(super) summary: String,
    /// What the page shows instead of the summary.
    pub(super) details: Option<Markup>,
}

impl From<String> for Outcome {
    fn from(summary: String) -> Self {
        let details = None;
        Self { summary, details }
    }
}

pub(super) fn changed() -> Error {
    let text = t(
        "this has changed in the meantime, so nothing was done; look at it again",
        "对象已被修改，操作未执行；请重新查看",
    );
    failure(409, text)
}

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
    let record = log::begin(console, &user.name, &action, &plan.object).await?;
    let outcome = plan.run.await;
    record
        .finish(console, outcome.as_ref().map(|it| &*it.summary))
        .await;
    let Outcome { summary, details } = outcome?;
    Ok(details.unwrap_or_else(
        || html! { p.done { (log::title(&action)) " " (plan.object) ": " (summary) } },
    ))
}

async fn plan<'a>(
    console: &'a Console,
    user: &'a User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    match action {
        "drain" | "enable" | "weight" | "reset" => instance::plan(console, action, params).await,
        "publish" | "rollback" | "canary" | "promote" | "abort" | "delete" => {
            document::plan(console, user, action, params).await
        }
        "put-key" | "delete-key" => key::plan(console, action, params).await,
        "add-route" => route::add_route(console, user, params).await,
        "add-limit" => route::add_limit(console, user, params).await,
        "share" | "take-back" => share::plan(console, user, action, params).await,
        "retry" | "confirm" | "cancel" => operations::repair(console, action, params).await,
        "replay" | "discard" => operations::take_dead_letters(console, action, params).await,
        operations::RECONCILE => operations::reconcile(console).await,
        "silence" => operations::silence(console, user, params).await,
        "unsilence" => operations::unsilence(console, params).await,
        "request" => request::plan(console, user, params),
        _ => Err(invalid(format!("unknown action {action:?}"))),
    }
}

fn preview(action: &str, plan: &Plan<'_>, fingerprint: &str) -> Markup {
    html! {
        h2 { (log::title(action)) " " code { (plan.object) } }
        (plan.preview)
        button.primary type="button" data-seen=(fingerprint) { (t("Confirm", "确认")) }
    }
}
