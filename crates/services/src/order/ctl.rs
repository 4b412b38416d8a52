//! `catena ctl order` and `catena ctl reconcile`.

use std::time::Duration;

use catena_api::order::{
    FindOrdersRequest, MoveBucketsRequest, Order, ReconcileRequest, RepairOrderRequest, State,
    order_operations_client::OrderOperationsClient,
};
use catena_app::{
    App, Discovery, StartError, balanced_transport,
    module::{
        clap::{Arg, ArgAction, ArgMatches, Command, value_parser},
        table,
    },
};
use catena_data::Bucket;
use catena_middleware::{Error, Outbound, Transport};
use tonic::{Extensions, Request, Status, metadata::MetadataMap};

use super::{
    book::TABLES,
    operations::{GIVE_UP, SETTLED},
};
use crate::chain::chain_key;

/// The time limit of commands that read or move all orders, and that of the others.
const LONG_LIMIT: Duration = Duration::from_secs(3600);
const LIMIT: Duration = Duration::from_secs(10);

const STATES: [&str; 8] = [
    "PENDING",
    "RESERVED",
    "PAID",
    "CONFIRMED",
    "REJECTED",
    "CANCELLING",
    "CANCELLED",
    "MANUAL",
];

/// The commands that the audit log does not record.
pub(super) const READ_ONLY: &[&str] = &["order ls", "order show", "order shards"];

pub(super) fn commands() -> Vec<Command> {
    let id = || {
        Arg::new("id")
            .value_name("ID")
            .required(true)
            .help("Id of the order")
    };

    let flag = |name, value, help| Arg::new(name).long(name).value_name(value).help(help);
    let order = Command::new("order")
        .about("List and repair orders, and move them between databases")
        .subcommand_required(true)
        .subcommands([
            Command::new("ls")
                .about("List the newest orders")
                .arg(
                    flag("state", "STATE", "Only orders in this state")
                        .value_parser(STATES)
                        .ignore_case(true),
                )
                .arg(flag("user", "NAME", "Only orders of this user"))
                .arg(
                    flag("limit", "NUMBER", "Number of orders")
                        .default_value("20")
                        .value_parser(value_parser!(u32).range(1..)),
                ),
            Command::new("show")
                .about("Show an order with its items and its history")
                .arg(id()),
            Command::new("retry")
                .about("Retry the current step of an order now, even if the order is MANUAL")
                .arg(id()),
            Command::new("resolve")
                .about(
                    "End a MANUAL order; confirming takes any outstanding stock and payment, and \
                     cancelling returns both",
                )
                .arg(id())
                .arg(
                    Arg::new("state")
                        .value_name("STATE")
                        .required(true)
                        .help("Final state")
                        .value_parser(["CONFIRMED", "CANCELLED"])
                        .ignore_case(true),
                )
                .arg(
                    Arg::new("settled")
                        .long("settled")
                        .action(ArgAction::SetTrue)
                        .help(
                            "With CANCELLED: you have returned the money that the payment \
                             provider has refused to refund",
                        ),
                ),
            Command::new("shards").about("List the hash buckets of each database"),
            Command::new("move")
                .about("Move hash buckets of users to another database, while orders continue")
                .arg(
                    Arg::new("buckets")
                        .value_name("BUCKETS")
                        .required(true)
                        .help("Hash buckets from 0 to 1023, such as 0-511,700")
                        .value_parser(buckets),
                )
                .arg(
                    flag(
                        "to",
                        "SHARD",
                        "1 for --order-database, 2 for the first URL in --order-shards, and so on",
                    )
                    .required(true)
                    .value_parser(value_parser!(u32)),
                ),
            Command::new("give-up")
                .about(
                    "Give up lost shards for good; their users continue in the first database, \
                     without their orders",
                )
                .arg(
                    Arg::new("shards")
                        .value_name("SHARDS")
                        .required(true)
                        .num_args(1..)
                        .value_delimiter(',')
                        .help("2 for the first URL in --order-shards, and so on")
                        .value_parser(value_parser!(u32).range(1..)),
                )
                .arg(
                    Arg::new("lose-orders")
                        .long("lose-orders")
                        .required(true)
                        .action(ArgAction::SetTrue)
                        .help(
                            "Confirm that the orders in these shards are not used again, even if \
                             a shard returns",
                        ),
                ),
        ]);

    let reconcile = Command::new("reconcile")
        .about(
            "Compare all orders with their stock and payments, and repair them; exits with 1 if \
             manual repair is needed",
        )
        .arg(
            Arg::new("dry-run")
                .long("dry-run")
                .action(ArgAction::SetTrue)
                .help("Only report; change nothing"),
        );
    vec![order, reconcile]
}

fn buckets(text: &str) -> Result<Vec<u32>, String> {
    let number = |text: &str| {
        text.trim()
            .parse()
            .ok()
            .and_then(Bucket::new)
            .map(Bucket::number)
    };
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(number(first)?..=number(last)?).filter(|range| !range.is_empty())
    };
    let ranges: Option<Vec<_>> = text.split(',').map(range).collect();
    let ranges = ranges.ok_or("expected numbers and ranges from 0 to 1023, such as 0-511,700")?;
    Ok(ranges.into_iter().flatten().collect())
}

pub(super) async fn run(
    app: &App,
    command: &str,
    flags: &ArgMatches,
) -> Result<String, StartError> {
    let (action, flags) = flags.subcommand().unwrap_or((command, flags));
    let service = catena_app::ServiceName::new(TABLES.owner())?;
    if app
        .registry()
        .instances(&service)
        .await?
        .instances
        .is_empty()
    {
        return Err(StartError::Setting(
            "no order service is running: start one with `catena run order`, or check --endpoints \
             and --namespace"
                .to_owned(),
        ));
    }

    let limit = if ["reconcile", "move", "give-up"].contains(&action) {
        LONG_LIMIT
    } else {
        LIMIT
    };

    let ctl = Ctl {
        client: OrderOperationsClient::new(balanced_transport(
            app.channel(TABLES.owner())?,
            &Outbound::new(limit),
        )),
        metadata: chain_key(app).metadata().await?,
    };
    match action {
        "reconcile" => ctl.reconcile(flags.get_flag("dry-run")).await,
        "give-up" => ctl.give_up(flags).await,
        _ => ctl.order(action, flags).await.map_err(failed),
    }
}

pub(super) fn failed(status: Status) -> StartError {
    let error = Error::from(status);
    let fields = error
        .violations()
        .iter()
        .map(|violation| violation.message.as_str());
    StartError::Setting(
        [error.message()]
            .into_iter()
            .chain(fields)
            .collect::<Vec<_>>()
            .join(": "),
    )
}

struct Ctl {
    client: OrderOperationsClient<Transport>,
    metadata: MetadataMap,
}

impl Ctl {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::from_parts(self.metadata.clone(), Extensions::new(), message);
        request.metadata_mut().insert(
            "accept-language",
            tonic::metadata::MetadataValue::from_static("en"),
        );
        request
    }

    async fn order(&self, action: &str, flags: &ArgMatches) -> Result<String, Status> {
        let text = |name| {
            flags
                .try_get_one::<String>(name)
                .ok()
                .flatten()
                .cloned()
                .unwrap_or_default()
        };

        let number = |name| {
            flags
                .try_get_one::<u32>(name)
                .ok()
                .flatten()
                .copied()
                .unwrap_or_default()
        };

        let state =
            State::from_str_name(&text("state").to_ascii_uppercase()).unwrap_or_default() as i32;
        let (mut client, id) = (self.client.clone(), text("id"));
        let mut find = FindOrdersRequest {
            id: id.clone(),
            user: text("user"),
            state,
            ..FindOrdersRequest::default()
        };

        match action {
            "ls" => {
                let mut orders = Vec::new();
                while orders.len() < number("limit") as usize {
                    find.limit = Some((number("limit") as usize - orders.len()).min(100) as i32);
                    let page = client.find(self.request(find.clone())).await?.into_inner();
                    orders.extend(page.orders);
                    find.cursor = page.next_cursor;
                    if find.cursor.is_empty() {
                        break;
                    }
                }
                Ok(list(&orders))
            }
            "show" if !id.is_empty() => Ok(client
                .find(self.request(find))
                .await?
                .into_inner()
                .orders
                .iter()
                .map(details)
                .collect()),
            "shards" | "move" => {
                let buckets = flags
                    .try_get_one("buckets")
                    .ok()
                    .flatten()
                    .cloned()
                    .unwrap_or_default();
                let shards = client
                    .move_buckets(self.request(MoveBucketsRequest {
                        buckets,
                        shard: number("to"),
                    }))
                    .await?;

                let rows = (1..)
                    .zip(shards.into_inner().buckets)
                    .map(|(shard, buckets): (u32, _)| [shard.to_string(), buckets]);
                Ok(table(
                    &[["SHARD", "BUCKETS"].map(str::to_owned)]
                        .into_iter()
                        .chain(rows)
                        .collect::<Vec<_>>(),
                ))
            }
            _ => {
                let resolve_as = state;
                let mut request = self.request(RepairOrderRequest { id, resolve_as });
                if action == "resolve" && flags.get_flag("settled") {
                    request.metadata_mut().insert(SETTLED, 1.into());
                }
                Ok(list(&[client.repair(request).await?.into_inner()]))
            }
        }
    }

    async fn give_up(&self, flags: &ArgMatches) -> Result<String, StartError> {
        let mut request = self.request(MoveBucketsRequest::default());
        for &shard in flags.get_many::<u32>("shards").into_iter().flatten() {
            request.metadata_mut().append(GIVE_UP, shard.into());
        }

        let response = self
            .client
            .clone()
            .move_buckets(request)
            .await
            .map_err(failed)?;

        match response
            .metadata()
            .get(GIVE_UP)
            .and_then(|count| count.to_str().ok())
        {
            Some(count) => Ok(format!(
                "buckets that shard 1 has taken: {count}\n`catena ctl reconcile` lists the stock and the money of the lost orders"
            )),
            None => Err(StartError::Setting(
                "nothing was given up: upgrade all instances of the order service first".to_owned(),
            )),
        }
    }

    async fn reconcile(&self, dry_run: bool) -> Result<String, StartError> {
        let report = self
            .client
            .clone()
            .reconcile(self.request(ReconcileRequest { dry_run }))
            .await;
        let report = report.map_err(failed)?.into_inner();
        let (orders, count) = (report.compared_orders, report.findings.len());

        let lines: String = report
            .findings
            .iter()
            .map(|finding| format!("\n{}", catena_text::printable(finding)))
            .collect();
        let text = format!(
            "compared orders: {orders}, findings: {count}, need manual repair: {}{lines}",
            report.unresolved
        );
        match report.unresolved {
            0 => Ok(text),
            _ => Err(StartError::Setting(text)),
        }
    }
}

fn list(orders: &[Order]) -> String {
    let mut rows = vec![["ID", "STATE", "REASON", "USER", "CENTS", "PLACED"].map(str::to_owned)];
    rows.extend(orders.iter().map(|order| {
        let placed = order
            .history
            .first()
            .and_then(|change| change.time)
            .unwrap_or_default();

        let state = order.state().as_str_name().to_owned();
        [
            order.id.clone(),
            state,
            order.reason.clone(),
            order.user.clone(),
            order.total_cents.to_string(),
            placed.to_string(),
        ]
    }));
    table(&rows)
}

fn details(order: &Order) -> String {
    let mut items = vec![["SKU", "QUANTITY", "CENTS EACH"].map(str::to_owned)];
    items.extend(order.items.iter().map(|item| {
        [
            item.sku.clone(),
            item.quantity.to_string(),
            item.price_cents.to_string(),
        ]
    }));

    let mut history = vec![["STATE", "SINCE"].map(str::to_owned)];
    history.extend(order.history.iter().map(|change| {
        [
            change.state().as_str_name().to_owned(),
            change.time.unwrap_or_default().to_string(),
        ]
    }));

    [
        list(std::slice::from_ref(order)),
        table(&items),
        table(&history),
    ]
    .join("\n")
}
