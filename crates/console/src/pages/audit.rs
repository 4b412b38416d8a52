//! The search in the audit log.

use catena_audit::{Outcome, Query, Record, parse_time};
use catena_middleware::Result;
use chrono::DateTime;
use maud::{Html, html};

use crate::{
    console::Console,
    errors::{invalid, unavailable},
    language::t,
    params::Params,
    user::User,
    view::{Page, Tone, badge, field, notice, select, table, time, time_range},
};

const PAGE_RECORDS: usize = 100;

pub(super) fn title() -> &'static str {
    t("Audit log", "审计日志")
}

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    // Records have the addresses of clients, and the names of keys that other pages hide.
    user.check_may_change()?;

    let time = |name| match params.text(name) {
        text if text.is_empty() => Ok(text),
        text => parse_time(&text).map_err(invalid),
    };
    let query = Query {
        target: catena_audit::key_text(params.bytes("target")).into_owned(),
        is_prefix: params.text("match") == "prefix",
        user: params.text("by"),
        action: params.text("what").to_lowercase(),
        result: params.text("result"),
        since: time("since")?,
        // The list shows whole seconds, so such a time includes the records that show it.
        until: time("until")?.replace(".000000Z", ".999999Z"),
        limit: PAGE_RECORDS,
    };

    let found = catena_audit::search(&*console.app.kv(), &query).await;
    let found = found.map_err(unavailable)?;
    let oldest = found.records.first().filter(|_| found.has_more);
    let content = html! {
        section.card {
            (form(&query, params))
            @for gap in &found.gaps { (notice(&gap.to_string())) }
            (records(&found.records))
            @if let Some(oldest) = oldest {
                p { a.button href=(params.link_with("until", oldest.time.as_bytes())) { (t("Older records", "更早的记录")) } }
            }
        }
    };
    Ok(Page::new(title(), content).once())
}

fn form(query: &Query, params: &Params) -> Html {
    let matches = [
        ("", t("exactly", "精确")),
        ("prefix", t("as a prefix", "前缀")),
    ];

    let mut results = vec![("", t("any", "全部"))];
    results.extend(Outcome::NAMES.map(|name| (name, name)));
    html! {
        form.row {
            (field(t("Key or other target", "键或其他对象"), "target", &query.target, "/shop/greeting"))
            (select(t("Match", "匹配"), "match", &params.text("match"), &matches))
            (field(t("Who", "操作人"), "by", &query.user, "root"))
            // A field with the name `action` would hide the form's own property from scripts.
            (field(t("Action", "操作"), "what", &query.action, "delete"))
            (select(t("Result", "结果"), "result", &query.result, &results))
            (time_range::fields(&params.text("since"), &params.text("until")))
            button { (t("Search", "搜索")) }
        }
    }
}

fn records(records: &[Record<'_>]) -> Html {
    let titles = [
        t("Time", "时间"),
        t("Who", "操作人"),
        t("From", "来源"),
        t("Action", "操作"),
        t("Target", "对象"),
        t("Result", "结果"),
    ];

    let rows = html! {
        @for record in records.iter().rev() {
            @let tone = match record.result {
                Outcome::Ok => Tone::Good,
                Outcome::Unknown => Tone::Warning,
                Outcome::Refused | Outcome::Failed => Tone::Bad,
            };
            @let at = DateTime::parse_from_rfc3339(&record.time).unwrap_or_default();
            tr {
                td { (time(at.timestamp_millis())) }
                td { (record.who()) }
                td { (record.origin()) }
                td { (record.action) }
                td { code { (catena_text::printable(&record.what())) } }
                td { (badge(tone, record.result.name())) " " (record.error) }
            }
        }
    };
    table(&titles, &rows)
}
