//! Cards, tables, badges and forms.

use std::ops::Range;

use catena_collector::topology::Summary;
use catena_middleware::{Error, Result};
use maud::{Markup, html};

use super::{millis, percent, rate, t};
use crate::{changes::log, params::Params, secrets::hide, session::User};

#[derive(Clone, Copy)]
pub(crate) enum Tone {
    Good,
    Warning,
    Bad,
    Plain,
}

pub(crate) fn badge(tone: Tone, text: &str) -> Markup {
    let class = match tone {
        Tone::Good => "badge good",
        Tone::Warning => "badge warning",
        Tone::Bad => "badge bad",
        Tone::Plain => "badge",
    };
    html! { span class=(class) { (text) } }
}

pub(crate) fn notice(text: &str) -> Markup {
    html! { p.notice { (text) } }
}

pub(crate) fn problem(error: &Error) -> Markup {
    html! {
        p.problem data-line=[error.metadata().get("line")] {
            (hide(error.message()))
            @for violation in error.violations() { ": " (hide(&violation.message)) }
        }
    }
}

pub(crate) fn card(title: &str, content: &Markup) -> Markup {
    html! { section.card { h2 { (title) } (content) } }
}

/// A card that shows the error if its part has failed.
pub(crate) fn try_card<T>(
    title: &str,
    data: &Result<T>,
    show: impl FnOnce(&T) -> Markup,
) -> Markup {
    card(title, &data.as_ref().map_or_else(problem, show))
}

/// A title that begins with `#` belongs to a column of numbers.
pub(crate) fn table(titles: &[&str], rows: &Markup) -> Markup {
    html! {
        @if rows.0.is_empty() {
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

pub(crate) fn figure_cells(summary: Option<&Summary>) -> Markup {
    html! {
        @if let Some(summary) = summary.filter(|summary| summary.count > 0) {
            td.number { (rate(summary.rate)) }
            td.number.failed[summary.error_ratio > 0.0] { (percent(summary.error_ratio)) }
            @for latency in [summary.p50_ms, summary.p95_ms] { td.number { (latency.map(millis).unwrap_or_default()) } }
        } @else {
            @for _ in 0..4 { td.number.muted { "–" } }
        }
    }
}

pub(crate) fn hidden(fields: &[(&str, &str)]) -> Markup {
    html! {
        @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
        @if let Some(id) = crate::namespace::open() { input type="hidden" name=(crate::namespace::FIELD) value=(id); }
    }
}

/// Buttons that open the previews of changes. Users who may only read get none.
pub(crate) fn action(user: &User, actions: &[&str], fields: &[(&str, &str)]) -> Markup {
    html! {
        @if user.may_change {
            form.inline method="post" action="preview" {
                (hidden(fields))
                @for action in actions { button name="action" value=(action) { (log::title(action)) } }
            }
        }
    }
}

pub(crate) fn field(label: &str, name: &str, value: &str, example: &str) -> Markup {
    html! { label { (label) input name=(name) value=(value) placeholder=(example) autocomplete="off"; } }
}

/// `options` has values and their texts.
pub(crate) fn select(label: &str, name: &str, chosen: &str, options: &[(&str, &str)]) -> Markup {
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
    pub(crate) links: Markup,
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
