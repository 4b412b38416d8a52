//! Keys by prefix, and one key with its editor, lease and history.

use catena_middleware::Result;
use maud::{Html, html};

use super::{audit, clients};
use crate::{
    console::Console,
    errors::not_found,
    language::t,
    params::{Params, link_to},
    secrets::{closed_prefix, hide_value},
    sources::{
        keys::{Entry, Key, Listing},
        protected::{check_key, check_value},
    },
    timeouts::part,
    user::User,
    view::{
        Page, action_title, bytes, card, diff, editor_text, field, hidden, notice, omitted,
        shorten, table, values_notice,
    },
};

/// A list shows only the size of larger values.
const LISTED_BYTES_MAX: usize = 4096;
const LISTED_CHARS_MAX: usize = 100;

/// The page of a key shows this much of each version.
const SHOWN_CHARS_MAX: usize = 50_000;

pub(super) fn tabs(current: &str) -> Html {
    html! {
        p.row {
            a.tab href="keys" aria-current=[(current == "keys").then_some("true")] { (t("Keys", "键")) }
            a.tab href="documents" aria-current=[(current == "documents").then_some("true")] { (t("Documents", "配置文档")) }
            a.tab href="leases" aria-current=[(current == "leases").then_some("true")] { (t("Leases", "租约")) }
            a.tab href="clients" aria-current=[(current == "clients").then_some("true")] { (clients::title()) }
            a.tab href="audit" { (audit::title()) }
        }
    }
}

pub(super) async fn list(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let prefix = params.bytes("prefix");
    let listing = console
        .store
        .list(prefix, params.bytes("from"), user)
        .await?;
    let content = html! {
        (tabs("keys"))
        section.card {
            form.row {
                (field(t("Prefix", "前缀"), "prefix", &params.untrimmed("prefix"), "/registry/"))
                button { (t("List", "列出")) }
            }
            (path(prefix))
            @if closed_prefix(prefix).is_some() {
                (notice(t("The keys below this prefix are hidden, because they can contain secrets.", "此前缀下的键可能包含机密，已隐藏。")))
            } @else {
                (entries(&listing, user, params))
            }
        }
        @if user.may_change {
            form.card.row action="key" {
                (field(t("Key", "键"), "key", &params.untrimmed("prefix"), "/shop/greeting"))
                button { (t("New key", "新建键")) }
            }
        }
    };
    Ok(Page::new(t("Keys and configuration", "键与配置"), content))
}

/// A link for each folder above a key.
fn path(key: &[u8]) -> Html {
    let ends = (1..key.len()).filter(|at| key[*at] == b'/');
    let mut start = 0;
    let folders = ends.map(|end| (std::mem::replace(&mut start, end + 1), end));
    html! {
        p.row {
            a href="keys" { (t("All keys", "全部键")) }
            @for (start, end) in folders { "›" a href=(link_to("keys", "prefix", &key[..=end])) { (text(&key[start..=end])) } }
        }
    }
}

/// Bytes that are not text are escaped.
pub(super) fn text(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) => catena_text::printable(text).to_string(),
        Err(_) => key.escape_ascii().to_string(),
    }
}

/// `None` if the user may not see values.
fn value(key: &Key, chars_max: usize) -> Option<String> {
    Some(shorten(
        &hide_value(&key.name, key.value.as_ref()?),
        chars_max,
    ))
}

pub(super) fn entries(listing: &Listing, user: &User, params: &Params) -> Html {
    let rows = html! {
        @for entry in &listing.entries {
            @match entry {
                Entry::Folder(folder) => tr { td colspan="4" { a.folder href=(link_to("keys", "prefix", folder)) { (text(folder)) } } },
                Entry::Key(key) => tr {
                    td { a href=(link_to("key", "key", &key.name)) { (shorten(&text(&key.name), 2 * LISTED_CHARS_MAX)) } }
                    td {
                        @let small = Some(key).filter(|key| key.size <= LISTED_BYTES_MAX);
                        @if let Some(value) = small.and_then(|key| value(key, LISTED_CHARS_MAX)) { code { (value) } }
                        @else { span.muted { (bytes(key.size as f64)) } }
                    }
                    td { @if key.lease != 0 { (lease_link(key.lease)) } }
                    td.number { (key.mod_revision) }
                },
            }
        }
    };

    html! {
        (table(&[t("Key", "键"), t("Value", "值"), t("Lease", "租约"), t("#Revision", "#修订号")], &rows))
        @if !user.sees_values { (values_notice()) }
        @if let Some(next) = &listing.next { p { a.button href=(params.link_with("from", next)) { (t("Further keys", "更多键")) } } }
    }
}

pub(super) async fn one(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let key = params.bytes("key");
    let versions = console.store.versions(key, user).await?;
    let editor = user.may_change.then(|| editor(key, versions.first()));

    let audit_link = html! {
        @if user.may_change { p { a href=(link_to("audit", "target", key)) { (t("Who has changed this key?", "谁修改过此键？")) } } }
    };
    let Some(current) = versions.first() else {
        let editor = editor.ok_or_else(|| not_found(&text(key)))?;
        let editor =
            editor.map_err(|error| not_found(&format!("{}; {}", text(key), error.message())))?;
        let content = html! { (path(key)) (audit_link) section.card #value { h2 { (t("New key", "新建键")) } (editor) } };
        return Ok(Page::new(&text(key), content));
    };

    let lease = match current.lease {
        0 => None,
        id => part(console.store.lease(id)).await.ok(),
    };

    let values: Option<Vec<String>> = versions
        .iter()
        .map(|version| value(version, SHOWN_CHARS_MAX))
        .collect();
    let history = html! {
        @for (index, kv) in versions.iter().enumerate() {
            details id={ "revision " (kv.mod_revision) } {
                summary { (t("Version ", "版本 ")) (kv.version) span.muted { (t(", revision ", "，修订号 ")) (kv.mod_revision) } }
                @match &values {
                    Some(values) => (diff(values.get(index + 1).map_or("", String::as_str), &values[index])),
                    None => p.muted { (bytes(kv.size as f64)) },
                }
            }
        }
        @if let Some(oldest) = versions.last() { (omitted(usize::try_from(oldest.version).unwrap_or(0), 1)) }
    };

    let content = html! {
        (path(key))
        (audit_link)
        section.card #value {
            @if let Some(Ok(editor)) = &editor { (editor) }
            @else if let Some(values) = &values { pre tabindex="0" { (values[0]) } }
            @else { (values_notice()) }
            @if let Some(Err(error)) = &editor { p.muted { (t("Read only: ", "只读：")) (error.message()) } }
            dl.facts {
                dt { (t("Size", "大小")) } dd { (bytes(current.size as f64)) }
                dt { (t("Created at revision", "创建时的修订号")) } dd { (current.create_revision) }
                dt { (t("Lease", "租约")) }
                dd {
                    @if current.lease == 0 { "–" } @else { (lease_link(current.lease)) }
                    @if let Some(lease) = lease { " (" (lease.ttl) " s / " (lease.granted_ttl) " s)" }
                }
            }
        }
        (card(t("History", "历史"), &history))
    };
    Ok(Page::new(&text(key), content))
}

/// The form for a key, or why it has none.
fn editor(key: &[u8], current: Option<&Key>) -> Result<Html> {
    let key = check_key(key)?;
    let value = current.and_then(|current| current.value.as_deref());
    let value = check_value(value.unwrap_or_default())?;
    let base = current.map_or(0, |kv| kv.mod_revision).to_string();
    Ok(html! {
        form.stack #editor method="post" action="preview" {
            (hidden(&[("key", key), ("base", &base)]))
            (editor_text(t("Value", "值"), "value", 8, value))
            div.row {
                button.primary name="action" value="put-key" { (action_title("put-key")) }
                @if current.is_some() { button name="action" value="delete-key" { (action_title("delete-key")) } }
            }
        }
    })
}

pub(super) fn lease_link(id: i64) -> Html {
    let id = format!("{id:x}");
    html! { a href=(link_to("leases", "id", &id)) { code { (id) } } }
}
