//! The results of the search box.

use catena_middleware::Result;
use catena_util::task::join_all;
use maud::html;

use super::{documents, keys, services};
use crate::{
    console::Console,
    errors::invalid,
    language::t,
    params::{Params, link_to},
    secrets::hide,
    sources::keys::Entry,
    timeouts::part,
    user::User,
    view::{Page, card, omitted, try_card},
};

const LINKS_MAX: usize = 100;

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let text = params.text("q");
    if text.is_empty() {
        return Err(invalid(t(
            "enter a text to search for",
            "请输入要搜索的内容",
        )));
    }

    let of_sections = async {
        let sections = console.sections().await.into_iter();
        let searches =
            sections.map(|section| part(async { Ok(section.search(console, &text).await) }));
        join_all(searches.collect::<Vec<_>>()).await
    };
    let (keys, (services, _), cards, trace) = tokio::join!(
        console.store.search(&text, params.bytes("from"), user),
        services::names(console),
        of_sections,
        part(console.collector.trace(&text)),
    );

    let lower = text.to_lowercase();
    let services = services
        .iter()
        .flatten()
        .filter(|name| name.to_lowercase().contains(&lower));
    let services = services.map(|name| (link_to("service", "name", name), name.clone()));

    let prefix = console.store.prefix("config");
    let documents = keys.iter().flat_map(|it| &it.entries).filter_map(|entry| {
        let Entry::Key(key) = entry else { return None };
        let (app, name) = str::from_utf8(&key.name)
            .ok()?
            .strip_prefix(&prefix)?
            .split_once('/')?;
        Some((documents::link_of(app, name), format!("{app}/{name}")))
    });

    let trace = trace.iter().flat_map(|trace| {
        Some((
            link_to("trace", "id", &trace.id),
            hide(&trace.rows.first()?.name),
        ))
    });
    let requests = text.starts_with('/').then(|| {
        let title = t("Requests with this path", "包含此路径的请求");
        (link_to("traces", "name", &text), title.to_owned())
    });
    let groups = [
        (
            t("Traces", "链路"),
            trace.chain(requests).collect::<Vec<_>>(),
        ),
        (t("Services", "服务"), services.collect()),
        (t("Documents", "配置文档"), documents.collect()),
    ];

    let content = html! {
        @for card in cards.iter().flatten().flatten() { (card) }
        @for (title, links) in groups.iter().filter(|(_, links)| !links.is_empty()) {
            (card(title, &html! {
                ul { @for (link, text) in links.iter().take(LINKS_MAX) { li { a href=(link) { (text) } } } }
                (omitted(links.len(), LINKS_MAX))
            }))
        }
        (try_card(t("Keys and values", "键和值"), &keys, |keys| keys::entries(keys, user, params)))
    };
    Ok(Page::new(t("Search", "搜索"), content).once())
}
