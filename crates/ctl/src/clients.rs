//! `catena ctl clients`: who is loading the store.

use std::num::NonZeroUsize;

use anyhow::{Context, Result, bail, ensure};
use catena_api::errors;
use catena_app::module::table;
use catena_audit::clients::{ClientList, ClientUsage, Order};
use catena_client::Kv;
use catena_terminal::humanized;
use catena_text::printable;

/// Arguments of `catena ctl clients`.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = None)]
pub(crate) struct Command {
    /// Show each open connection with its port, instead of adding up those of a host
    #[arg(long)]
    connections: bool,

    /// The figure to sort by; requests and bytes are those of the last minute
    #[arg(long, value_name = "FIGURE", default_value = "requests", value_parser = Order::NAMES, ignore_case = true)]
    sort: String,

    /// Show only this many clients
    #[arg(long, value_name = "NUMBER")]
    limit: Option<NonZeroUsize>,

    /// Print a line of JSON for each client
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(kv: &dyn Kv, command: Command) -> Result<()> {
    let mut list = match ClientList::fetch(kv).await {
        Ok(list) => list,
        Err(error) if error.is(errors::PERMISSION_DENIED) || error.is(errors::USER_EMPTY) => {
            bail!("{error}: only a user with the role `root` may list the clients")
        }
        Err(error) => bail!("cannot list the clients: {error}"),
    };

    if !command.connections {
        list.group_by_host();
    }
    list.sort(Order::from_name(&command.sort).context("unknown figure for --sort")?);
    if let Some(limit) = command.limit {
        list.clients.truncate(limit.get());
    }

    if command.json {
        for client in &list.clients {
            crate::print(&serde_json::to_string(client)?);
        }
    } else {
        crate::print(to_table(&list.clients).trim_end());
    }

    for member in &list.missing {
        crate::print_to_stderr(format_args!("warning: {}", printable(&member.to_string())));
    }
    ensure!(
        list.missing.is_empty(),
        "the list is incomplete, because not all members have reported their clients"
    );
    Ok(())
}

fn to_table(clients: &[ClientUsage]) -> String {
    let titles = [
        "USER",
        "ADDRESS",
        "CONNECTIONS",
        "REQUESTS",
        "REQUESTS/MIN",
        "SENT/MIN",
        "RECEIVED/MIN",
        "WATCHES",
        "LEASES",
        "MEMBERS",
    ];
    let mut rows = vec![titles.map(str::to_owned)];

    for client in clients {
        let user = if client.user.is_empty() {
            "-"
        } else {
            &client.user
        };
        rows.push([
            user.to_owned(),
            client.address.clone(),
            client.connections.to_string(),
            client.total.requests.to_string(),
            client.last_minute.requests.to_string(),
            humanized(client.last_minute.request_bytes),
            humanized(client.last_minute.response_bytes),
            client.watches.to_string(),
            client.leases.to_string(),
            Vec::from_iter(client.members.iter().cloned()).join(","),
        ]);
    }
    table(&rows)
}
