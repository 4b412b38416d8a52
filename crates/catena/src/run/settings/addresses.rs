//! The addresses of a member and its services, derived from `--initial-cluster`.
//!
//! With `--name a --initial-cluster a=http://10.0.0.1:2380,b=…`, this machine is 10.0.0.1:
//!
//! | setting, if it is not set | value |
//! |---|---|
//! | `--initial-advertise-peer-urls`, `--listen-peer-urls` | `http://10.0.0.1:2380` |
//! | `--advertise-client-urls` | those of `--listen-client-urls`, with 10.0.0.1 for 0.0.0.0 |
//! | the address of a registered service, with `--auth` or `--insecure` | 0.0.0.0, advertised as 10.0.0.1 |
//! | the id of an instance | `10.0.0.1-PORT` |
//!
//! The client port of the store and the gateway stay on loopback until the user opens them.

use std::net::IpAddr;

use anyhow::Result;
use catena_text::{MemberUrl, Url};

use super::SettingValues;
use crate::{config::syntax, modules};

const ORIGIN: &str = "derived from --initial-cluster";

/// Sets the addresses that the user has not set.
pub(super) fn derive(settings: &mut SettingValues) -> Result<()> {
    let text = |settings: &SettingValues, flag| {
        let given = settings.member_value(flag);
        given.map(|given| catena_text::trim(&given.text).to_owned())
    };
    let name = text(settings, "name").unwrap_or_else(|| "default".to_owned());

    let cluster =
        syntax::parse_initial_cluster(&text(settings, "initial-cluster").unwrap_or_default());
    let own = cluster.iter().filter(|(member, _)| *member == name);
    // The member reports invalid URLs itself.
    let peers: Vec<MemberUrl> = own.filter_map(|(_, url)| url.parse().ok()).collect();
    let Some(Url::Http { host, .. }) = peers.first().map(|url| &url.socket) else {
        return Ok(());
    };

    if text(settings, "initial-advertise-peer-urls").is_none() {
        settings.set_member(
            "initial-advertise-peer-urls",
            &joined(peers.clone()),
            ORIGIN,
        )?;
        if text(settings, "listen-peer-urls").is_none() {
            // A member cannot listen on a name.
            let is_name = |host: &str| host != "localhost" && host.parse::<IpAddr>().is_err();
            let urls = with_host(peers.clone(), is_name, "0.0.0.0");
            settings.set_member("listen-peer-urls", &urls, ORIGIN)?;
        }
    }

    let is = |host: &str, test: fn(&IpAddr) -> bool| host.parse().is_ok_and(|ip| test(&ip));
    let clients =
        text(settings, "listen-client-urls").and_then(|urls| syntax::parse_urls(&urls).ok());
    if let (Some(mut urls), None) = (clients, text(settings, "advertise-client-urls")) {
        let is_local =
            |url: &MemberUrl| matches!(&url.socket, Url::Http { host, .. } if is_loopback(host));
        if !urls.iter().all(is_local) {
            urls.retain(|url| !is_local(url));
        }
        let urls = with_host(urls, |host| is(host, IpAddr::is_unspecified), host);
        settings.set_member("advertise-client-urls", &urls, ORIGIN)?;
    }

    if is_loopback(host) {
        return Ok(());
    }
    settings.host = Some(host.clone());

    let values = &mut settings.values;
    if values.is_on("insecure") || !values.text("auth").is_empty() {
        let any = if is(host, IpAddr::is_ipv6) {
            "[::]"
        } else {
            "0.0.0.0"
        };

        for module in modules::all()
            .iter()
            .filter(|module| !module.is_entry_point())
        {
            let name = format!("{}.listen", module.name());
            let address = values.text(&name).replace("127.0.0.1", any);
            values.set_default(&name, &address);
        }
    }
    Ok(())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// The URLs as a list, with another host for those hosts that must be replaced.
fn with_host(mut urls: Vec<MemberUrl>, must_replace: impl Fn(&str) -> bool, other: &str) -> String {
    for url in &mut urls {
        if let Url::Http { host, .. } = &mut url.socket
            && must_replace(host)
        {
            other.clone_into(host);
        }
    }
    joined(urls)
}

fn joined(urls: Vec<MemberUrl>) -> String {
    let urls: Vec<String> = urls.iter().map(MemberUrl::to_string).collect();
    urls.join(",")
}
