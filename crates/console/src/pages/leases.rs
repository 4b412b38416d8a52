//! The leases of the store, with their keys and their remaining time.

use catena_client::pb::LeaseTimeToLiveResponse;
use catena_middleware::Result;
use catena_util::task::join_all;
use maud::{Html, html};

use super::keys;
use crate::{
    console::Console,
    errors::invalid,
    language::t,
    params::{Params, link_to},
    secrets::closed_prefix,
    timeouts::part,
    view::{Page, Paging, problem, table},
};

/// Each lease takes a request to the leader.
const PAGE_LEASES: usize = 25;

/// The most keys that are shown of each lease in the list, and of a single lease.
const LISTED_KEYS_MAX: usize = 5;
const KEYS_MAX: usize = 1000;

pub(super) async fn page(console: &Console, params: &Params) -> Result<Page> {
    let (ids, keys_max) = match params.text("id").as_str() {
        "" => (part(console.store.leases()).await?, LISTED_KEYS_MAX),
        text => {
            let id = u64::from_str_radix(text, 16);
            let id = id.map_err(|_| invalid(t("expected a hexadecimal id", "应为十六进制 ID")))?;
            (vec![id.cast_signed()], KEYS_MAX)
        }
    };

    let paging = Paging::new(params, ids.len(), PAGE_LEASES)?;
    let ids = &ids[paging.range];
    let reads = Vec::from_iter(ids.iter().map(|id| part(console.store.lease(*id))));
    let leases = join_all(reads).await;
    let rows = html! {
        @for (id, lease) in ids.iter().zip(&leases) {
            tr data-key=(id) {
                td { (keys::lease_link(*id)) }
                @match lease {
                    Ok(lease) if lease.ttl < 0 => td.muted colspan="3" { (t("has expired", "已过期")) },
                    Ok(lease) => (cells(lease, keys_max)),
                    Err(error) => td colspan="3" { (problem(error)) },
                }
            }
        }
    };

    let titles = [
        t("Lease", "租约"),
        t("Keys", "键"),
        t("#Remaining", "#剩余"),
        "#TTL",
    ];
    let content =
        html! { (keys::tabs("leases")) section.card { (table(&titles, &rows)) (paging.links) } };
    Ok(Page::new(t("Leases", "租约"), content))
}

fn cells(lease: &LeaseTimeToLiveResponse, keys_max: usize) -> Html {
    let mut shown = Vec::from_iter(lease.keys.iter().filter(|key| closed_prefix(key).is_none()));
    shown.sort();
    shown.truncate(keys_max);
    let others = lease.keys.len() - shown.len();
    html! {
        td {
            @for key in shown { div { a href=(link_to("key", "key", key)) { (keys::text(key)) } } }
            @if others > 0 { div.muted { (others) (t(" not shown", " 个未显示")) } }
        }
        td.number { (lease.ttl) " s" }
        td.number { (lease.granted_ttl) " s" }
    }
}
