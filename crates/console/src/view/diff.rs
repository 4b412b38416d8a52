//! The difference between two texts.

use std::time::Duration;

use maud::{Html, html};
use similar::{ChangeTag, TextDiff};

use crate::{language::t, secrets::HIDDEN};

/// After this time, the difference is correct, but longer than necessary.
const TIME_LIMIT: Duration = Duration::from_millis(200);

const CONTEXT_LINES: usize = 3;

/// The secrets of both texts must be hidden already.
pub(crate) fn diff(before: &str, after: &str) -> Html {
    let lines = TextDiff::configure()
        .timeout(TIME_LIMIT)
        .diff_lines(before, after);
    html! {
        @if before == after {
            p.muted { (t("No visible difference.", "没有可见的差异。")) }
        } @else {
            pre.diff tabindex="0" {
                @for (index, group) in lines.grouped_ops(CONTEXT_LINES).iter().enumerate() {
                    @if index > 0 { span.muted { "⋯" } }
                    @for change in group.iter().flat_map(|op| lines.iter_changes(op)) {
                        @let line = change.value().trim_end_matches(['\r', '\n']);
                        @match change.tag() {
                            ChangeTag::Delete => del { "- " (line) },
                            ChangeTag::Insert => ins { "+ " (line) },
                            ChangeTag::Equal => span { "  " (line) },
                        }
                    }
                }
            }
        }
        @if before.contains(HIDDEN) || after.contains(HIDDEN) {
            p.muted { (t("Hidden values are not compared.", "隐藏的值不参与比较。")) }
        }
    }
}
