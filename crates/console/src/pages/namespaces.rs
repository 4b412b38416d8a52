//! All namespaces, and the services and documents of one.

use catena_middleware::Result;
use maud::{Html, html};

use super::{documents::link_of, services::registered};
use crate::{
    access,
    console::Console,
    errors::invalid,
    language::t,
    namespace::{self, FIELD},
    params::{Params, link_to},
    timeouts::part,
    user::User,
    view::{Page, Paging, field, hidden, table, try_card},
};

const PAGE_ROWS: usize = 100;

pub(super) async fn list(console: &Console, user: &User) -> Result<Page> {
    let own = console.app.namespace();
    let mut all = part(async { Ok(catena_nacos::namespace_ids(&console.app).await?) }).await?;
    all.retain(|(id, _)| access::permits(console, user, id, false));

    let rows = html! {
        @for (id, name) in &all {
            tr {
                td { a href=(link_to("namespace", FIELD, id)) { (catena_nacos::namespace(own, id)) } }
                td { (name.as_ref().unwrap_or(id)) }
            }
        }
    };

    let content = html! {
        section.card { (table(&[t("Namespace", "命名空间"), t("Name in Nacos", "在 Nacos 中的名称")], &rows)) }
        form.card.row action="namespace" { (field(t("Another namespace", "其他命名空间"), FIELD, "", "dev")) button { (t("Open", "打开")) } }
    };
    Ok(Page::new(t("Namespaces", "命名空间"), content).once())
}

pub(super) async fn one(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let id = namespace::open().ok_or_else(|| invalid(t("name a namespace", "请指定命名空间")))?;
    let (services, documents) = tokio::join!(
        services(console, user, params),
        part(documents(console, &id, params))
    );
    let content = html! {
        (try_card(t("Services", "服务"), &services, Html::clone))
        (try_card(t("Documents", "配置文档"), &documents, Html::clone))
        @if user.may_change {
            form.card.row action="document" {
                (hidden(&[]))
                (field(t("Group", "分组"), "app", "DEFAULT_GROUP", ""))
                (field(t("Document", "文档"), "name", "", "shop.yaml"))
                button { (t("New document", "新建文档")) }
            }
        }
    };

    Ok(Page::new(
        &format!("{} {id}", t("Namespace", "命名空间")),
        content,
    ))
}

/// The names of the services, and the instances of the chosen one.
async fn services(console: &Console, user: &User, params: &Params) -> Result<Html> {
    let mut all = console.store.open_services().await?;
    all.retain(|service| !service.as_str().starts_with("catena-"));

    let chosen = params.text("service");
    let instances = match chosen.is_empty() {
        true => None,
        false => Some(console.store.instances(&chosen, user).await?),
    };
    Ok(html! {
        @if all.is_empty() { p.muted { (t("None.", "无。")) } }
        p.row {
            @for name in all.iter().map(|service| service.as_str()) {
                a.tab href=(params.link_with("service", name)) aria-current=[(name == chosen).then_some("true")] { (name) }
            }
        }
        @if let Some(instances) = &instances { (registered(instances, None, user)) }
    })
}

async fn documents(console: &Console, id: &str, params: &Params) -> Result<Html> {
    let names = console.store.document_names(id).await?;

    let names = names.iter().filter_map(|name| {
        Some((
            catena_nacos::group(name.app().app(), &console.store.modules)?,
            name.doc(),
        ))
    });
    let names = Vec::from_iter(names);
    let paging = Paging::new(params, names.len(), PAGE_ROWS)?;
    let rows = html! { @for (group, doc) in &names[paging.range] { tr { td { (group) } td { a href=(link_of(group, doc)) { (doc) } } } } };
    Ok(html! { (table(&[t("Group", "分组"), t("Document", "文档")], &rows)) (paging.links) })
}
