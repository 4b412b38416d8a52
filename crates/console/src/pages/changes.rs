//! The log of changes.

use catena_middleware::Result;
use maud::{Html, html};

use crate::{
    change_log::{self, Entry},
    console::Console,
    language::t,
    params::Params,
    user::User,
    view::{Page, Paging, Tone, badge, table, time},
};

const PAGE_ENTRIES: usize = 100;

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let entries = change_log::read(console, user, change_log::ENTRIES_MAX).await?;
    let paging = Paging::new(params, entries.len(), PAGE_ENTRIES)?;
    let content =
        html! { section.card { (entries_table(console, &entries[paging.range])) (paging.links) } };
    Ok(Page::new(t("Changes", "变更记录"), content))
}

pub(super) fn entries_table(console: &Console, entries: &[Entry]) -> Html {
    let titles = [
        t("Time", "时间"),
        t("Author", "操作人"),
        t("Change", "变更"),
        t("Result", "结果"),
    ];

    let rows = html! {
        @for entry in entries {
            tr {
                td { (time(entry.at_ms)) }
                td { (entry.author) }
                td { (console.action_title(&entry.action)) " " code { (entry.object) } }
                td {
                    @match &entry.outcome {
                        Some(Ok(summary)) => (summary),
                        Some(Err(error)) => { (badge(Tone::Bad, t("failed", "失败"))) " " (error) }
                        None => (badge(Tone::Warning, t("unknown", "未知"))),
                    }
                }
            }
        }
    };
    table(&titles, &rows)
}
