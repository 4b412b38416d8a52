//! Publications, rollbacks, deletions and canaries (gray rules) of documents.

use catena_client::{pb::RangeRequest, request};
use catena_config::{
    self as config, Change, ConfigCenter, DocumentName, ExpectedVersion, GrayMatch, GrayRule,
    center::{PUBLISHED_BYTES_MAX, VerifiedAuthor},
};
use catena_middleware::Result;
use maud::{Html, html};

use super::{Plan, edit::Edit};
use crate::{
    console::Console,
    errors::{failure, invalid, not_found},
    language::t,
    pages::documents::{audience, name_of, warnings},
    params::Params,
    sources::{
        document::{Current, visible},
        store::document_error,
        values::Values,
    },
    timeouts::part,
    user::User,
    view::{diff, notice},
};

enum Step {
    Publish(Change),
    Rollback(u64),
    Canary(String, GrayRule),
    Promote(String),
    Abort(String),
    Delete,
}

pub(super) async fn plan<'a>(
    console: &'a Console,
    user: &'a User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let name = name_of(console, params).await?;
    let values = console.store.values(user)?;
    let current = part(Current::read(values, &name)).await?;
    if !matches!(action, "publish" | "canary") {
        let change = step(values, &name, &current, action, params).await?;
        return plan_step(console, user, &current, change).await;
    }

    check_editable(&current)?;
    if params.bytes("content").len() > PUBLISHED_BYTES_MAX {
        return Err(invalid(t(
            "a document has at most 700 KiB",
            "文档最大为 700 KiB",
        )));
    }
    let before = current.text().into_owned();
    let key = format!("/config/v1/{name}");
    let edit = Edit::read(values, &key, (current.revision, &before), params, "content").await?;

    let after = edit.text()?;
    let step = if action == "canary" {
        Step::Canary(params.text("rule"), gray_rule(after.clone(), params)?)
    } else {
        Step::Publish(Change {
            content: after.clone().into(),
            comment: params.text("comment"),
            ..Change::default()
        })
    };
    edit.explain(plan_step(console, user, &current, (before, after, step)).await)
}

/// The publication of a text that a form has generated.
pub(super) async fn publication<'a>(
    console: &'a Console,
    user: &'a User,
    current: &Current,
    text: String,
    comment: String,
) -> Result<Plan<'a>> {
    let step = Step::Publish(Change {
        content: text.clone().into(),
        format: Some(current.format()),
        comment,
        ..Change::default()
    });
    let mut plan = plan_step(console, user, current, (current.text().into(), text, step)).await?;
    if !current.rules.is_empty() {
        plan.warn(t(
            "This document has a canary of its own, whose instances do not get this change.",
            "此文档自身有灰度发布，其实例不会收到本次变更。",
        ));
    }
    Ok(plan)
}

async fn plan_step<'a>(
    console: &'a Console,
    user: &'a User,
    current: &Current,
    (before, after, step): (String, String, Step),
) -> Result<Plan<'a>> {
    let name = current.name.clone();
    let values = console.store.values(user)?;
    let expected = match &current.document {
        Some(document) => ExpectedVersion::Version(document.meta.version),
        None => ExpectedVersion::Absent,
    };
    let mut preview = html! {
        @if let Step::Canary(rule, gray) = &step {
            @if current.rules.contains_key(rule) {
                (notice(t("This replaces the canary with the same name. To keep both, choose another name.", "这将替换同名的灰度。如需同时保留，请换一个名称。")))
            }
            p { code { (rule) } " → " (audience(&gray.matches)) }
        }
        @if let Step::Delete = step { (losses(current)) }
        (diff(&visible(&name, before.as_bytes()), &visible(&name, after.as_bytes())))
    };

    if !matches!(step, Step::Abort(_)) {
        let checked = step.run(values.documents(), &name, user, expected);
        checked.await.map_err(
            |error| match error.line_in(current.format(), after.as_bytes()) {
                Some(line) => document_error(error).with_metadata("line", line.to_string()),
                None => document_error(error),
            },
        )?;
    }

    if !matches!(step, Step::Abort(_) | Step::Delete) {
        let change = Change {
            content: after.into(),
            ..Change::default()
        };
        let warnings = warnings(values, &name, Some(&change)).await;
        preview = html! { (warnings) (preview) };
    }

    let object = format!("{}/{}", name.app().app(), name.doc());
    let rules = RangeRequest {
        keys_only: true,
        ..request::get_prefix(format!("/config-gray/v1/{name}/"))
    };

    let rules = console.store.records(rules).await?;
    let rules = Vec::from_iter(rules.iter().map(|kv| kv.mod_revision));
    Ok(Plan {
        object,
        preview,
        state: format!("{} {rules:?}", current.revision),
        run: Box::pin(async move {
            let done = step.run(values.publisher(), &name, user, expected);
            done.await.map(Into::into).map_err(document_error)
        }),
    })
}

/// What a deletion removes for good.
fn losses(current: &Current) -> Html {
    html! {
        @if current.document.as_ref().is_some_and(|it| it.meta.version == 0) {
            (notice(t("Another program wrote this version. It is not in the history, and cannot be restored.", "此版本由其他程序写入，不在历史中，无法恢复。")))
        } @else {
            p { (t("The history stays, so a rollback restores the document.", "历史会保留，可通过回滚恢复此文档。")) }
        }
        @for rule in current.rules.keys() {
            (notice(&format!("{}{rule}", t("This canary is deleted too: ", "此灰度也会被删除："))))
        }
    }
}

/// The text before and after a change without an editor, and the change.
async fn step(
    values: Values<'_>,
    name: &DocumentName,
    current: &Current,
    action: &str,
    params: &Params,
) -> Result<(String, String, Step)> {
    let (before, rule) = (current.text().into_owned(), params.text("rule"));
    let canary = || {
        let gray = current.rules.get(&rule).ok_or_else(|| not_found(&rule));
        gray.map(|gray| gray.content.clone())
    };
    Ok(match action {
        // An earlier version can have a signing key that was revoked, or lack an access rule.
        "rollback" | "delete" | "promote" | "abort" if current.is_hidden() => {
            let text = t(
                "use `catena ctl config` for this document",
                "请用 `catena ctl config` 修改此文档",
            );
            return Err(failure(403, text));
        }
        "rollback" => {
            let to = params.number("version")?;
            let old = values.documents().version(name, to).await;
            let old = old.map_err(document_error)?.content;
            (
                before,
                String::from_utf8_lossy(&old).into_owned(),
                Step::Rollback(to),
            )
        }
        "delete" => (before, String::new(), Step::Delete),
        "promote" => (before, canary()?, Step::Promote(rule)),
        _ => (canary()?, before, Step::Abort(rule)),
    })
}

pub(super) fn check_editable(current: &Current) -> Result<()> {
    let text = t(
        "use `catena ctl config put` for this document",
        "请用 `catena ctl config put` 修改此文档",
    );
    current
        .is_editable()
        .then_some(())
        .ok_or_else(|| invalid(text))
}

fn gray_rule(content: String, params: &Params) -> Result<GrayRule> {
    let [ids, labels, percent] = ["ids", "labels", "percent"].map(|name| params.text(name));
    let matches = GrayMatch {
        labels: catena_app::module::parse::labels(&labels).map_err(invalid)?,
        percent: (!percent.is_empty())
            .then(|| catena_text::percentage(&percent).map_err(invalid))
            .transpose()?,
        ids: catena_text::list(&ids).map(str::to_owned).collect(),
    };

    if matches == GrayMatch::default() {
        let text = t(
            "a canary needs a percentage, labels or instances",
            "灰度发布需要指定比例、标签或实例",
        );
        return Err(invalid(text));
    }

    Ok(GrayRule {
        priority: 0,
        matches,
        format: None,
        content,
    })
}

impl Step {
    /// Returns a summary for the log.
    async fn run(
        &self,
        center: &ConfigCenter,
        name: &DocumentName,
        user: &User,
        expected: ExpectedVersion,
    ) -> config::Result<String> {
        let author = &user.name;
        let verified = user
            .token
            .is_some()
            .then(|| VerifiedAuthor::Account(author.clone()));
        let center = center.acting_as(verified);
        let meta = match self {
            Self::Publish(change) => {
                let mut change = change.clone();
                author.clone_into(&mut change.author);
                center.publish(name, change, expected).await?
            }
            Self::Rollback(to) => center.rollback(name, *to, author, expected).await?,
            Self::Promote(rule) => center.promote(name, rule, author, expected).await?,
            Self::Canary(rule, gray) => {
                center.set_gray_rule(name, rule, gray).await?;
                return Ok(format!("{rule} → {}", audience(&gray.matches)));
            }
            Self::Abort(rule) => {
                center.remove_gray_rule(name, rule).await?;
                return Ok(rule.clone());
            }
            Self::Delete => {
                center.delete(name, expected).await?;
                return Ok("deleted".to_owned());
            }
        };
        Ok(format!("v{} {}", meta.version, meta.comment))
    }
}
