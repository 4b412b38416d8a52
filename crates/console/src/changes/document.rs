//! Publications, rollbacks and canaries (gray rules) of documents.

use catena_middleware::Result;
use catena_registry::config::{
    self, Change, ConfigCenter, DocumentName, ExpectedVersion, GrayMatch, GrayRule,
    center::PUBLISHED_BYTES_MAX,
};
use maud::html;

use super::{Plan, changed};
use crate::{
    console::{Console, invalid, not_found, part},
    pages::documents::{Current, audience, name_of, visible, warnings},
    params::Params,
    secrets::restore,
    session::User,
    sources::store::document_error,
    view::{diff, t},
};

enum Step {
    Publish(Change),
    Rollback(u64),
    Canary(String, GrayRule),
    Promote(String),
    Abort(String),
}

pub(super) async fn plan<'a>(
    console: &'a Console,
    user: &'a User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let name = name_of(console, params).await?;
    let current = part(Current::read(console, &name)).await?;
    let (before, after, step) = step(console, &name, &current, action, params).await?;
    let expected = match &current.document {
        Some(document) => ExpectedVersion::Version(document.meta.version),
        None => ExpectedVersion::Absent,
    };
    let mut preview = html! {
        @if let Step::Canary(rule, gray) = &step { p { code { (rule) } " → " (audience(&gray.matches)) } }
        (diff(&visible(&name, before.as_bytes()), &visible(&name, after.as_bytes())))
    };
    if !matches!(step, Step::Abort(_)) {
        let checked = step.run(&console.store.documents, &name, &user.name, expected);
        checked.await.map_err(document_error)?;
        let change = Change {
            content: after.into(),
            ..Change::default()
        };
        let warnings = warnings(console, &name, Some(&change)).await;
        preview = html! { (warnings) (preview) };
    }
    let rule = format!(
        "{}/{}/{}",
        name.app().app(),
        name.doc(),
        params.text("rule")
    );
    let rule = console
        .store
        .get(console.store.prefix("config-gray") + &rule)
        .await?;
    Ok(Plan {
        object: format!("{}/{}", name.app().app(), name.doc()),
        preview,
        state: format!("{} {:?}", current.revision, rule.map(|kv| kv.mod_revision)),
        run: Box::pin(async move {
            let done = step.run(&console.store.publisher, &name, &user.name, expected);
            done.await.map(Into::into).map_err(document_error)
        }),
    })
}

/// The text before and after a change, and the change.
async fn step(
    console: &Console,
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
        "rollback" => {
            let to = params.number("version")?;
            let old = console.store.documents.version(name, to).await;
            let old = old.map_err(document_error)?.content;
            (
                before,
                String::from_utf8_lossy(&old).into_owned(),
                Step::Rollback(to),
            )
        }
        "promote" => (before, canary()?, Step::Promote(rule)),
        "abort" => (canary()?, before, Step::Abort(rule)),
        "canary" => {
            let gray = gray_rule(edited(name, current, params)?, params)?;
            (before, gray.content.clone(), Step::Canary(rule, gray))
        }
        _ => {
            let after = edited(name, current, params)?;
            let change = Change {
                content: after.clone().into(),
                comment: params.text("comment"),
                ..Change::default()
            };
            (before, after, Step::Publish(change))
        }
    })
}

/// The text of the editor, with the secrets and the line ends of the version that it has shown.
fn edited(name: &DocumentName, current: &Current, params: &Params) -> Result<String> {
    if params.number::<i64>("base")? != current.revision {
        return Err(changed());
    }
    if !current.is_editable(name) {
        let text = t(
            "use `catena ctl config put` for this document",
            "请用 `catena ctl config put` 修改此文档",
        );
        return Err(invalid(text));
    }
    let (original, mut text) = (current.text(), params.untrimmed("content").into_owned());
    if text.len() > PUBLISHED_BYTES_MAX {
        return Err(invalid(t(
            "a document has at most 700 KiB",
            "文档最大为 700 KiB",
        )));
    }
    // Browsers send all line ends of a text area as line feeds.
    if original.contains("\r\n") && !text.contains('\r') {
        text = text.replace('\n', "\r\n");
    }
    restore(&text, &original)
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
        author: &str,
        expected: ExpectedVersion,
    ) -> config::Result<String> {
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
        };
        Ok(format!("v{} {}", meta.version, meta.comment))
    }
}
