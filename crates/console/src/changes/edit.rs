//! [`Edit`]: the text of an editor. Documents and keys share it.

use catena_middleware::{Error, Result};
use maud::{Html, html};

use super::Plan;
use crate::{
    errors::failure,
    language::t,
    params::Params,
    secrets::{has_placeholders, have_same_secrets, hide, line_with_placeholders, restore},
    sources::values::Values,
    view::{diff, notice},
};

/// What a user has typed, and the version that the editor has shown.
pub(super) struct Edit {
    typed: String,
    /// The placeholders stand for the secrets of this text.
    base: String,
    /// What somebody else has changed since, if anything.
    conflict: Option<Html>,
}

impl Edit {
    /// Reads the text in `field` and the revision in `base`. `current` is the revision and the text of the key now.
    pub(super) async fn read(
        values: Values<'_>,
        key: &str,
        (revision, current): (i64, &str),
        params: &Params,
        field: &str,
    ) -> Result<Self> {
        let typed = params.untrimmed(field).into_owned();
        let shown = params.number::<i64>("base")?;
        let base = if shown == revision {
            Some(current.to_owned())
        } else {
            values.text_at(key, shown).await
        };
        // If only hidden values have changed, the placeholders stand for the new ones.
        let looks_current = base
            .as_ref()
            .is_some_and(|base| hide(base) == hide(current));
        if looks_current {
            let text = t(
                "Somebody else has changed hidden values since you began. A placeholder keeps their value, and a value that you have typed replaces it.",
                "您开始编辑后，其他人修改了隐藏的值。占位符会保留对方的值，您输入的值则会替换它。",
            );
            return Ok(Self {
                typed,
                base: current.to_owned(),
                conflict: (base.as_deref() != Some(current)).then(|| notice(text)),
            });
        }

        if base.is_none() && has_placeholders(&typed) {
            let text = t(
                "this has changed in the meantime, and the version with your hidden values is gone: copy your text, and open the page again",
                "对象已被修改，且含有这些隐藏值的版本已不存在：请复制您的内容，然后重新打开页面",
            );
            return Err(failure(409, text));
        }

        let conflict = html! {
            (notice(t(
                "Somebody else has saved since you began. Confirm to replace their version with yours, or close this and add their change to your text.",
                "您开始编辑后，其他人已保存。确认将用您的版本替换对方的版本；也可以关闭此窗口，把对方的修改合入您的内容。",
            )))
            @if let Some(base) = &base {
                h3 { (t("Their change", "对方的修改")) }
                (diff(&hide(base), &hide(current)))
                @if has_placeholders(&typed) && !have_same_secrets(base, current) {
                    (notice(t(
                        "They have also changed hidden values, and your version has the earlier ones. To keep theirs, copy your change, and open the page again.",
                        "对方还修改了隐藏的值，而您的版本仍是原来的值。如需保留对方的值，请复制您的修改，然后重新打开页面。",
                    )))
                }
            }
            h3 { (t("From their version to yours", "从对方的版本到您的版本")) }
        };
        Ok(Self {
            typed,
            base: base.unwrap_or_default(),
            conflict: Some(conflict),
        })
    }

    /// The text, with the secrets and the line ends of the version that the editor has shown.
    pub(super) fn text(&self) -> Result<String> {
        // Browsers send all line ends of a text area as line feeds.
        if self.base.contains("\r\n") && !self.typed.contains('\r') {
            restore(&self.typed.replace('\n', "\r\n"), &self.base)
        } else {
            restore(&self.typed, &self.base)
        }
    }

    /// Adds a conflict to the preview of a plan, or moves an error to its line in the editor.
    pub(super) fn explain<'a>(&self, planned: Result<Plan<'a>>) -> Result<Plan<'a>> {
        let mut plan = planned.map_err(|error| self.at_typed_line(error))?;
        plan.preview =
            html! { @if let Some(conflict) = &self.conflict { (conflict) } (plan.preview) };
        Ok(plan)
    }

    fn at_typed_line(&self, error: Error) -> Error {
        let Some(Ok(line)) = error.metadata().get("line").map(|line| line.parse()) else {
            return error;
        };
        let typed = line_with_placeholders(&self.typed, &self.base, line);
        let message =
            error
                .message()
                .replacen(&format!("line {line}"), &format!("line {typed}"), 1);
        error
            .with_message(message)
            .with_metadata("line", typed.to_string())
    }
}
