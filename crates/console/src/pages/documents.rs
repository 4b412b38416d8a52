//! Configuration documents: the list, and one document with its editor.

use std::collections::BTreeMap;

use catena_client::{pb::RangeRequest, request};
use catena_config::{
    AppName, Change, DocumentName, Format, GrayMatch, ListenerOutcome, ListenerState,
    center::HistoryEntry,
};
use catena_middleware::Result;
use catena_util::task::try_join_all;
use maud::{Html, html};

use super::keys::tabs;
use crate::{
    console::Console,
    errors::invalid,
    language::t,
    namespace,
    params::{Params, link, link_to},
    secrets::hide,
    sources::{
        document::{Current, visible},
        outline::Outline,
        store::document_error,
        values::Values,
    },
    timeouts::part,
    user::User,
    view::{
        Page, Paging, Tone, action, badge, bytes, card, diff, editor_text, field, hidden, notice,
        table, time, try_card, values_notice,
    },
};

/// The most documents in a list; the field `app` narrows it.
const LISTED_MAX: i64 = 10_000;
const PAGE_ROWS: usize = 100;

pub(crate) async fn name_of(console: &Console, params: &Params) -> Result<DocumentName> {
    if let Some(id) = namespace::open() {
        // No group leads to the documents of a built-in service.
        let app = catena_nacos::application(&params.text("app"), &console.store.modules);
        return DocumentName::new(&id, &app, &params.text("name")).map_err(invalid);
    }
    let app = AppName::new(console.app.namespace(), &params.text("app")).map_err(invalid)?;
    let doc = params.text("name");
    let app = part(console.store.resolve(&app, &doc)).await?;
    app.document(&doc).map_err(invalid)
}

/// The warnings about a document or a change to it, as far as they are known in time.
pub(crate) async fn warnings(
    values: Values<'_>,
    name: &DocumentName,
    change: Option<&Change>,
) -> Html {
    let warnings = part(async { Ok(values.documents().warnings(name, change).await) });
    let warnings = warnings.await.unwrap_or_default();
    html! { @for warning in warnings { (notice(&hide(&warning))) } }
}

pub(super) fn link_of(app: &str, name: &str) -> String {
    link(
        "document",
        &[
            ("app", app.as_bytes()),
            ("name", name.as_bytes()),
            (
                namespace::FIELD,
                namespace::open().unwrap_or_default().as_bytes(),
            ),
        ],
    )
}

pub(crate) fn audience(matches: &GrayMatch) -> String {
    let percent = matches.percent.map(|percent| format!("{percent} %"));
    let labels = matches
        .labels
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    Vec::from_iter(
        percent
            .into_iter()
            .chain(labels)
            .chain(matches.ids.iter().cloned()),
    )
    .join(", ")
}

pub(super) async fn list(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let (prefix, app) = (console.store.prefix("config"), params.text("app"));
    let keys = RangeRequest {
        keys_only: true,
        limit: LISTED_MAX,
        ..request::get_prefix(format!("{prefix}{app}"))
    };

    let keys = console.store.records(keys).await?;
    let paging = Paging::new(params, keys.len(), PAGE_ROWS)?;
    let names = Vec::from_iter(
        keys[paging.range]
            .iter()
            .map(|kv| String::from_utf8_lossy(&kv.key[prefix.len()..])),
    );
    let store = &console.store;
    let metas = names
        .iter()
        .map(|name| store.records(request::get(store.prefix("config-meta") + name)));
    let sizes = names
        .iter()
        .map(|name| store.size(format!("{prefix}{name}")));
    let (metas, sizes) = tokio::try_join!(try_join_all(metas), try_join_all(sizes))?;

    let rows = html! {
        @for ((name, meta), size) in names.iter().zip(metas).zip(sizes) {
            @let (app, name) = name.split_once('/').unwrap_or_default();
            tr {
                td { (app) }
                td { a href=(link_of(app, name)) { (name) } }
                td.number { @if let Some(size) = size { (bytes(size as f64)) } }
                @if let Some(entry) = meta.first().and_then(|kv| serde_json::from_slice::<HistoryEntry>(&kv.value).ok()) {
                    td.number { (entry.meta.version) } td { (time(entry.meta.at_ms.cast_signed())) } td { (entry.shown_author()) }
                } @else { td colspan="3" {} }
            }
        }
    };

    let titles = [
        t("Application", "应用"),
        t("Document", "文档"),
        t("#Size", "#大小"),
        t("#Version", "#版本"),
        t("Published", "发布时间"),
        t("Author", "作者"),
    ];

    let content = html! {
        (tabs("documents"))
        section.card {
            (table(&titles, &rows))
            (paging.links)
            @if keys.len() as i64 >= LISTED_MAX { (notice(t("Further documents are not listed. Search for their application.", "更多文档未列出，请按应用名搜索。"))) }
        }
        @if user.may_change {
            form.card.row action="document" {
                (field(t("Application", "应用"), "app", &app, "gateway"))
                (field(t("Document", "文档"), "name", "", "main.yaml"))
                button { (t("New document", "新建文档")) }
            }
        }
    };
    Ok(Page::new(t("Keys and configuration", "键与配置"), content))
}

/// The parts of a document's page that depend on the right to see values.
struct Parts {
    warnings: Html,
    content: Html,
    canaries: Html,
    /// `None` if the document does not exist.
    version: Option<u64>,
    may_roll_back: bool,
}

pub(super) async fn one(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let name = name_of(console, params).await?;
    let (parts, history, listeners) = tokio::join!(
        parts(console, user, &name, params),
        part(console.store.history(&name, user)),
        part(console.store.listeners(&name, user)),
    );

    let parts = parts?;
    let content = html! {
        @match namespace::open() {
            Some(id) => p { a href=(link_to("namespace", namespace::FIELD, &id)) { "← " (id) } },
            None => (tabs("documents")),
        }
        div { (parts.warnings) }
        div.columns {
            div { (parts.content) }
            div {
                (try_card(t("History", "历史"), &history, |history| versions(&name, history, &parts, user)))
                (card(t("Canaries", "灰度"), &parts.canaries))
                (try_card(t("Listeners", "监听者"), &listeners, followers))
            }
        }
    };

    Ok(Page::new(
        &format!("{}/{}", name.app().app(), name.doc()),
        content,
    ))
}

async fn parts(
    console: &Console,
    user: &User,
    name: &DocumentName,
    params: &Params,
) -> Result<Parts> {
    let Ok(values) = console.store.values(user) else {
        return Ok(sizes(&part(console.store.outline(name)).await?));
    };

    let (current, warnings) = tokio::join!(
        part(Current::read(values, name)),
        warnings(values, name, None)
    );
    let current = current?;
    let earlier = match params.optional("version")? {
        Some(version) => {
            let read = values.documents().version(name, version);
            Some(part(async { read.await.map_err(document_error) }).await?)
        }
        None => None,
    };

    let content = html! {
        div {
            @if let Some(earlier) = &earlier {
                (card(&format!("v{} → {}", earlier.meta.version, t("current version", "当前版本")),
                    &diff(&visible(name, &earlier.content), &visible(name, current.content()))))
            }
        }
        (editor(name, &current, user))
    };
    Ok(Parts {
        warnings,
        content,
        canaries: canaries(name, &current, user),
        version: current.version().map(|(number, _)| number),
        may_roll_back: !current.is_hidden(),
    })
}

fn sizes(outline: &Outline) -> Parts {
    let content = html! {
        dl.facts { dt { (t("Size", "大小")) } dd { (bytes(outline.size as f64)) } }
        (values_notice())
    };
    let canaries = html! {
        @if outline.canaries.is_empty() { p.muted { (t("None.", "无。")) } }
        @for (rule, size) in &outline.canaries { p { code { (rule) } " " span.muted { (bytes(*size as f64)) } } }
    };

    Parts {
        warnings: Html::default(),
        content: card(&title(outline.version), &content),
        canaries,
        version: outline.version.map(|(number, _)| number),
        may_roll_back: false,
    }
}

fn title(version: Option<(u64, Format)>) -> String {
    match version {
        Some((number, format)) => {
            format!("{} {number} · {}", t("Version", "版本"), format.as_str())
        }
        None => t("New document", "新建文档").to_owned(),
    }
}

fn editor(name: &DocumentName, current: &Current, user: &User) -> Html {
    let content = html! {
        @if user.may_change && current.is_editable() {
            form.stack #editor method="post" action="preview" {
                (hidden(&[("app", name.app().app()), ("name", name.doc()), ("base", &current.revision.to_string())]))
                (editor_text(t("Content", "内容"), "content", 16, &current.text()))
                div.row {
                    (field(t("Comment", "说明"), "comment", "", ""))
                    button.primary name="action" value="publish" { (t("Publish", "发布")) }
                }
                details {
                    summary { (t("Give it to some instances first", "先发布给部分实例")) }
                    div.row {
                        (field(t("Name of the canary", "灰度名称"), "rule", &free_rule_name(current), ""))
                        (field(t("Percent", "比例"), "percent", "", "10"))
                        (field(t("Labels", "标签"), "labels", "", "zone=a"))
                        (field(t("Instances", "实例"), "ids", "", "id-1,id-2"))
                        button name="action" value="canary" { (t("Start canary", "灰度发布")) }
                    }
                }
            }
        } @else {
            @if user.may_change { (notice(t("This document can have signing keys, or is not text. Change it with `catena ctl config put`.", "此文档可能含有签名密钥或不是文本，请用 `catena ctl config put` 修改。"))) }
            pre tabindex="0" { (visible(name, current.content())) }
        }
        @if current.document.is_some() && !current.is_hidden() {
            div.actions { (action(user, &["delete"], &[("app", name.app().app()), ("name", name.doc())])) }
        }
    };
    card(&title(current.version()), &content)
}

fn free_rule_name(current: &Current) -> String {
    let numbered = (2..).map(|number: u32| format!("canary-{number}"));
    let mut names = std::iter::once("canary".to_owned()).chain(numbered);
    names
        .find(|name| !current.rules.contains_key(name))
        .unwrap_or_default()
}

fn versions(name: &DocumentName, history: &[HistoryEntry], parts: &Parts, user: &User) -> Html {
    let (app, doc) = (name.app().app(), name.doc());
    let rows = html! {
        @for entry in history {
            @let meta = &entry.meta;
            @for deletion in &entry.deletions {
                tr { td { (t("deleted", "已删除")) } td { (time(deletion.at_ms.cast_signed())) } td { (deletion.shown_author()) } td {} }
            }
            @if meta.version > 0 {
                tr id={ "version " (meta.version) } {
                    td {
                        @if user.sees_values { a href={ (link_of(app, doc)) "&version=" (meta.version) } { "v" (meta.version) } }
                        @else { "v" (meta.version) }
                    }
                    td { (time(meta.at_ms.cast_signed())) }
                    td { (entry.shown_author()) div.muted { (hide(&meta.comment)) } }
                    td {
                        @if parts.version == Some(meta.version) { (badge(Tone::Good, t("current", "当前"))) }
                        @else if parts.may_roll_back { (action(user, &["rollback"], &[("app", app), ("name", doc), ("version", &meta.version.to_string())])) }
                    }
                }
            }
        }
    };

    table(
        &[
            t("Version", "版本"),
            t("Published", "发布时间"),
            t("Author", "作者"),
            t("Actions", "操作"),
        ],
        &rows,
    )
}

fn canaries(name: &DocumentName, current: &Current, user: &User) -> Html {
    html! {
        @if current.rules.is_empty() { p.muted { (t("None.", "无。")) } }
        @for (rule, gray) in &current.rules {
            div id={ "canary " (rule) } {
                p { code { (rule) } " → " (audience(&gray.matches)) }
                (diff(&visible(name, current.content()), &visible(name, gray.content.as_bytes())))
                (action(user, &["promote", "abort"], &[("app", name.app().app()), ("name", name.doc()), ("rule", rule)]))
            }
        }
    }
}

/// Instances that have not applied the document come first.
fn followers(listeners: &BTreeMap<String, Option<ListenerState>>) -> Html {
    let mut sorted = Vec::from_iter(listeners);
    sorted.sort_by_key(|(_, it)| {
        it.as_ref()
            .is_some_and(|it| it.state == ListenerOutcome::Applied)
    });

    let rows = html! {
        @for (instance, listener) in sorted.iter().take(PAGE_ROWS) {
            tr {
                td { (instance) }
                td {
                    @if let Some(listener) = listener {
                        "v" (listener.version) " "
                        @match listener.state {
                            ListenerOutcome::Applied => (badge(Tone::Good, t("applied", "已生效"))),
                            ListenerOutcome::Rejected => (badge(Tone::Bad, t("rejected", "已拒绝"))),
                            ListenerOutcome::RestartRequired => (badge(Tone::Warning, t("needs a restart", "需要重启"))),
                        }
                        " " (hide(&listener.error))
                    } @else { (badge(Tone::Plain, t("not received", "未收到"))) }
                }
            }
        }
    };

    html! {
        (table(&[t("Instance", "实例"), t("State", "状态")], &rows))
        @if sorted.len() > PAGE_ROWS { p.muted { (PAGE_ROWS) " / " (sorted.len()) } }
    }
}

/// The name of a document, as a link to its page.
pub(super) fn document_link(name: &DocumentName) -> Html {
    let (app, doc) = (name.app().app(), name.doc());
    html! { a href=(link_of(app, doc)) { (app) "/" (doc) } }
}
