//! Cards, tables, badges and forms.

use std::ops::Range;

use catena_collector::topology::Summary;
use catena_middleware::{Error, Result};
use maud::{Html, html};

use super::{millis, percent, rate};
use crate::{
    language::t,
    params::{Params, link},
    secrets::{hide, with_placeholders},
    user::{User, VALUES_SCOPE},
};

/// The colour of a badge.
#[derive(Clone, Copy)]
pub enum Tone {
    /// All is well.
    Good,
    /// It deserves a look.
    Warning,
    /// It needs action.
    Bad,
    /// Neither good nor bad.
    Plain,
}

/// A short state.
pub fn badge(tone: Tone, text: &str) -> Html {
    let class = match tone {
        Tone::Good => "badge good",
        Tone::Warning => "badge warning",
        Tone::Bad => "badge bad",
        Tone::Plain => "badge",
    };
    html! { span class=(class) { (text) } }
}

pub(crate) fn notice(text: &str) -> Html {
    html! { p.notice { (text) } }
}

/// Takes the place of values that the user may not see.
pub(crate) fn values_notice() -> Html {
    let text = t(
        "To see the values of keys and documents, you need the scope ",
        "查看键和配置文档的值需要权限 ",
    );
    html! { p.muted { (text) code { (VALUES_SCOPE) } } }
}

/// An error.
pub fn problem(error: &Error) -> Html {
    html! {
        p.problem data-line=[error.metadata().get("line")] {
            (hide(error.message()))
            @for violation in error.violations() { ": " (hide(&violation.message)) }
        }
    }
}

/// A box with a title.
pub fn card(title: &str, content: &Html) -> Html {
    html! { section.card { h2 { (title) } (content) } }
}

/// A card that shows the error if its part has failed.
pub fn try_card<T>(title: &str, data: &Result<T>, show: impl FnOnce(&T) -> Html) -> Html {
    card(title, &data.as_ref().map_or_else(problem, show))
}

/// Whether a fragment has no text at all. maud lends no reference to the text, so it is copied.
pub(crate) fn is_empty(fragment: &Html) -> bool {
    fragment.clone().into_string().is_empty()
}

/// A title that begins with `#` belongs to a column of numbers.
pub fn table(titles: &[&str], rows: &Html) -> Html {
    html! {
        @if is_empty(rows) {
            p.muted { (t("None.", "无。")) }
        } @else {
            table {
                thead { tr {
                    @for title in titles { th.number[title.starts_with('#')] { (title.trim_start_matches('#')) } }
                } }
                tbody { (rows) }
            }
        }
    }
}

/// Adds the titles of [`figure_cells`].
pub(crate) fn figure_titles<'a>(before: &[&'a str], after: &[&'a str]) -> Vec<&'a str> {
    [
        before,
        &[t("#Rate", "#速率"), t("#Errors", "#错误率"), "#p50", "#p95"],
        after,
    ]
    .concat()
}

/// Whether the errors of a service, an edge or a route are shown in red, in tables and graphs alike.
pub(crate) fn is_failing(summary: &Summary) -> bool {
    summary.error_ratio >= 0.01
}

/// The link to the failed traces of a service, with a further field of the search unless its value is empty.
pub(crate) fn failures(service: &str, (field, value): (&str, &str)) -> String {
    let fields = [("service", service), (field, value), ("status", "error")];
    link(
        "traces",
        &fields.map(|(name, value)| (name, value.as_bytes())),
    )
}

/// `failures` is the link that a red figure gets.
pub(crate) fn figure_cells(summary: Option<&Summary>, failures: &str) -> Html {
    html! {
        @if let Some(summary) = summary.filter(|summary| summary.count > 0) {
            td.number { (rate(summary.rate)) }
            @if is_failing(summary) { td.number.failed { a href=(failures) { (percent(summary.error_ratio)) } } }
            @else { td.number { (percent(summary.error_ratio)) } }
            @for latency in [summary.p50_ms, summary.p95_ms] { td.number { (latency.map(millis).unwrap_or_default()) } }
        } @else {
            @for _ in 0..4 { td.number.muted { "–" } }
        }
    }
}

/// Says how many entries of a list are left out.
pub(crate) fn omitted(total: usize, shown_max: usize) -> Html {
    html! { @if total > shown_max { p.muted { (total - shown_max) (t(" more are not shown.", " 项未显示。")) } } }
}

/// The text area of the page's editor, whose form must have the id `editor`. The script numbers its lines, and
/// keeps its text until it is saved.
pub(crate) fn editor_text(label: &str, name: &str, rows: u8, text: &str) -> Html {
    html! {
        div.lines {
            div.gutter data-source aria-hidden="true" {}
            // Browsers drop a line feed after the start tag.
            textarea name=(name) rows=(rows) wrap="off" spellcheck="false" aria-label=(label) { "\n" (with_placeholders(text)) }
        }
        div #line-error data-source role="alert" {}
    }
}

pub(crate) fn hidden(fields: &[(&str, &str)]) -> Html {
    html! {
        @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
        @if let Some(id) = crate::namespace::open() { input type="hidden" name=(crate::namespace::FIELD) value=(id); }
    }
}

pub(crate) fn action_title(action: &str) -> &str {
    match action {
        "drain" => t("Drain", "摘除流量"),
        "enable" => t("Enable", "启用"),
        "weight" => t("Set weight", "设置权重"),
        "reset" => t("Remove override", "清除覆盖"),
        "publish" => t("Publish", "发布"),
        "rollback" => t("Roll back", "回滚"),
        "canary" => t("Start canary", "灰度发布"),
        "promote" => t("Promote canary", "全量发布"),
        "abort" => t("Abort canary", "终止灰度"),
        "delete" => t("Delete document", "删除文档"),
        "put-key" => t("Save key", "保存键"),
        "delete-key" => t("Delete key", "删除键"),
        "add-route" => t("Add route", "添加路由"),
        "add-limit" => t("Add limit", "添加限流"),
        "share" => t("Set share", "设置比例"),
        "take-back" => t("Take back", "撤回流量"),
        "silence" => t("Silence", "静默"),
        "unsilence" => t("End silence", "结束静默"),
        "request" => t("Send", "发送"),
        other => other,
    }
}

/// Buttons that open the previews of changes. Users who may only read get none.
pub(crate) fn action(user: &User, actions: &[&str], fields: &[(&str, &str)]) -> Html {
    let titled = actions.iter().map(|name| (*name, action_title(name)));
    form_of_buttons(user, &titled.collect::<Vec<_>>(), fields)
}

/// A change that a section offers.
#[derive(Clone, Copy, Debug)]
pub struct Action {
    /// Its name in requests, in the log of changes and in the audit log.
    pub name: &'static str,
    /// Its title in English.
    pub english: &'static str,
    /// Its title in Chinese.
    pub chinese: &'static str,
}

impl Action {
    pub(crate) fn title(&self) -> &'static str {
        t(self.english, self.chinese)
    }
}

/// Buttons that open the previews of changes, if the user may make changes.
pub fn buttons(user: &User, actions: &[Action], fields: &[(&str, &str)]) -> Html {
    let titled = actions.iter().map(|action| (action.name, action.title()));
    form_of_buttons(user, &titled.collect::<Vec<_>>(), fields)
}

fn form_of_buttons(user: &User, actions: &[(&str, &str)], fields: &[(&str, &str)]) -> Html {
    html! {
        @if user.may_change {
            form.inline method="post" action="preview" {
                (hidden(fields))
                @for (name, title) in actions { button name="action" value=(name) { (title) } }
            }
        }
    }
}

/// A text field with its label.
pub fn field(label: &str, name: &str, value: &str, example: &str) -> Html {
    html! { label { (label) input name=(name) value=(value) placeholder=(example) autocomplete="off"; } }
}

/// `options` has values and their texts.
pub fn select(label: &str, name: &str, chosen: &str, options: &[(&str, &str)]) -> Html {
    html! {
        label {
            (label)
            select name=(name) {
                @for (value, text) in options { option value=(value) selected[*value == chosen] { (text) } }
            }
        }
    }
}

/// The part of a long list that the field `page` selects.
pub(crate) struct Paging {
    pub(crate) range: Range<usize>,
    pub(crate) links: Html,
}

impl Paging {
    pub(crate) fn new(params: &Params, total: usize, size: usize) -> Result<Self> {
        Self::starting_at(0, params, total, size)
    }

    /// Shows the page `first` until the user chooses another.
    pub(crate) fn starting_at(
        first: usize,
        params: &Params,
        total: usize,
        size: usize,
    ) -> Result<Self> {
        let last = total.saturating_sub(1) / size;
        let page = params.optional("page")?.unwrap_or(first).min(last);
        let range = page * size..total.min((page + 1) * size);
        let link = |page: usize| params.link_with("page", page.to_string());
        let links = html! {
            @if last > 0 {
                p.row {
                    span.muted { (range.start + 1) "–" (range.end) " / " (total) }
                    @if page > 0 { a.button href=(link(page - 1)) { (t("Previous", "上一页")) } }
                    @if page < last { a.button href=(link(page + 1)) { (t("Next", "下一页")) } }
                }
            }
        };
        Ok(Self { range, links })
    }
}
