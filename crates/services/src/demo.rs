//! `catena demo`: places orders through a gateway, and shows their progress.

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use axum::http::{Method, Request, Uri, header};
use catena_app::module::clap;
use catena_middleware::web_client::{WebClient, WebOptions};
use catena_terminal::print;
use catena_tls::Trust;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until, timeout};

const PRODUCT: &str = "demo-tea";
const SOLD_OUT: &str = "demo-cake";
const PRICE_CENTS: u32 = 450;

/// The users with money, and the one without.
const USERS: [&str; 3] = ["demo-ann", "demo-bob", "demo-chen"];
const POOR_USER: &str = "demo-poor";

/// The most orders that are followed at a time.
const OPEN_MAX: usize = 64;

/// How long a request is repeated, and how long an order may take. Members may be killed meanwhile.
const PATIENCE: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// Flags of `catena demo`.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// URL of a gateway
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8080")]
    gateway: String,

    /// Number of orders
    #[arg(long, value_name = "NUMBER", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    orders: u32,

    /// Orders per second
    #[arg(long, value_name = "NUMBER", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rate: u32,

    /// Access token with the scope admin, if the gateway has authentication
    #[arg(
        long,
        value_name = "TOKEN",
        env = "CATENA_TOKEN",
        hide_env_values = true
    )]
    token: Option<String>,

    /// CA certificate of the gateway, in PEM format [default: the system's CAs]
    #[arg(long, value_name = "FILE", env = "CATENA_SERVICES_CA")]
    services_ca: Option<String>,
}

struct Demo<'a> {
    options: &'a Options,
    client: WebClient,
    /// Makes the idempotency keys of this run unique.
    run: i64,
}

/// Places the orders, and prints their states until all have ended.
#[tokio::main(flavor = "current_thread")]
pub async fn run(options: &Options) -> Result<ExitCode> {
    let url = options
        .gateway
        .parse::<Uri>()
        .ok()
        .filter(|url| matches!(url.scheme_str(), Some("http" | "https")));
    let url = url.context("--gateway must be a URL such as http://127.0.0.1:8080")?;

    let authority = options.services_ca.as_deref().map(catena_text::trim);
    let authority = authority.filter(|path| !path.is_empty());
    let web = WebOptions {
        trust: authority
            .map(|path| Trust::read(path.as_ref()))
            .transpose()?,
        ..WebOptions::default()
    };

    let client = WebClient::with_options(&url, web).map_err(anyhow::Error::msg)?;
    let demo = &Demo {
        options,
        client,
        run: chrono::Utc::now().timestamp_micros(),
    };
    if let Err(cause) = demo.send(Method::GET, "/ping", "", &Value::Null).await {
        bail!(
            "no gateway answers at {} ({cause}): start one with `catena up` or `catena dev`, or set --gateway",
            options.gateway
        );
    }

    demo.stock_up().await?;
    print(&format!(
        "{:<19}  {:<9}  {:<9}  PROGRESS",
        "ORDER", "USER", "PRODUCT"
    ));

    let start = Instant::now();
    let orders = stream::iter(0..options.orders).map(|number| async move {
        sleep_until(start + Duration::from_secs(number.into()) / options.rate).await;
        demo.order(number).await
    });
    let (mut results, mut counts) = (orders.buffer_unordered(OPEN_MAX), BTreeMap::new());
    while let Some(result) = results.next().await {
        *counts.entry(result?).or_insert(0) += 1;
    }

    let counts: Vec<String> = counts
        .iter()
        .map(|(result, count)| format!("{count} {result}"))
        .collect();
    print(&format!("\n{}", counts.join(", ")));
    Ok(ExitCode::SUCCESS)
}

impl Demo<'_> {
    async fn stock_up(&self) -> Result<()> {
        let count = u64::from(self.options.orders);
        for sku in [PRODUCT, SOLD_OUT] {
            self.call(
                Method::PUT,
                &format!("/admin/products/{sku}"),
                "",
                json!({"name": sku, "price_cents": PRICE_CENTS}),
            )
            .await?;
        }

        self.call(
            Method::POST,
            &format!("/admin/products/{PRODUCT}/stock"),
            "stock",
            json!({"quantity": count}),
        )
        .await?;

        for user in USERS {
            let deposit = json!({"cents": count * u64::from(PRICE_CENTS)});
            self.call(
                Method::POST,
                &format!("/admin/balances/{user}/deposits"),
                "deposit",
                deposit,
            )
            .await?;
        }
        Ok(())
    }

    /// Of ten orders, one is declined, one is cancelled, and one is out of stock. Returns the result.
    async fn order(&self, number: u32) -> Result<String> {
        let user = if number % 10 == 3 {
            POOR_USER
        } else {
            USERS[number as usize % USERS.len()]
        };

        let sku = if number % 10 == 8 { SOLD_OUT } else { PRODUCT };
        let request = json!({"user": user, "items": [{"sku": sku, "quantity": 1}]});
        let mut order = self
            .call(Method::POST, "/orders", &number.to_string(), request)
            .await?;
        let (id, begun) = (text(&order["id"]), Instant::now());
        if number % 10 == 5 {
            let _confirmed_first = self
                .call(
                    Method::POST,
                    &format!("/orders/{id}/cancel?user={user}"),
                    "",
                    Value::Null,
                )
                .await;
        }

        while !["CONFIRMED", "REJECTED", "CANCELLED"].contains(&&*text(&order["state"])) {
            if begun.elapsed() > PATIENCE {
                bail!(
                    "order {id} is still {}: `catena ctl queue lag` shows which service is behind",
                    text(&order["state"])
                );
            }

            sleep(POLL_PAUSE).await;
            order = self
                .call(
                    Method::GET,
                    &format!("/orders/{id}?user={user}"),
                    "",
                    Value::Null,
                )
                .await?;
        }

        let states: Vec<String> = order["history"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|change| text(&change["state"]))
            .collect();

        let reason = Some(text(&order["reason"])).filter(|reason| !reason.is_empty());
        let reason = reason
            .map(|reason| format!(" ({reason})"))
            .unwrap_or_default();
        print(&format!(
            "{id:<19}  {user:<9}  {sku:<9}  {}{reason}",
            states.join(" > ")
        ));
        Ok(format!("{}{reason}", text(&order["state"])))
    }

    /// Repeats a request until a service answers it, and returns the data of the response.
    async fn call(&self, method: Method, path: &str, key: &str, body: Value) -> Result<Value> {
        let begun = Instant::now();
        loop {
            let cause = match self.send(method.clone(), path, key, &body).await {
                Ok((200..300, mut response)) => return Ok(response["data"].take()),
                Ok((status @ (429 | 502..=504), response)) => {
                    format!("{status} {}", text(&response["message"]))
                }
                Ok((status @ (401 | 403), _)) => bail!(
                    "{method} {path}: status {status}: set --token to a token with the scope admin"
                ),
                Ok((status, response)) => {
                    bail!("{method} {path}: {status} {}", text(&response["message"]))
                }
                Err(cause) => cause.to_string(),
            };

            if begun.elapsed() > PATIENCE {
                bail!(
                    "{method} {path}: {cause}; the services order, inventory and payment must be running"
                );
            }
            sleep(5 * POLL_PAUSE).await;
        }
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        key: &str,
        body: &Value,
    ) -> Result<(u16, Value)> {
        let url = format!("{}{path}", self.options.gateway.trim_end_matches('/'));
        let mut request = Request::builder()
            .method(method)
            .uri(url)
            .header(header::ACCEPT_LANGUAGE, "en");
        if let Some(token) = &self.options.token {
            request = request.header(
                header::AUTHORIZATION,
                format!("Bearer {}", catena_text::trim(token)),
            );
        }

        if !key.is_empty() {
            request = request.header("idempotency-key", format!("demo-{}-{key}", self.run));
        }

        let request = match body {
            Value::Null => request.body(Default::default()),
            body => request
                .header(header::CONTENT_TYPE, "application/json")
                .body(body.to_string().into()),
        };

        let response = timeout(REQUEST_TIMEOUT, self.client.send(request?))
            .await?
            .map_err(|cause| anyhow!(cause))?;
        Ok((
            response.status().as_u16(),
            serde_json::from_slice(response.body()).unwrap_or_default(),
        ))
    }
}

fn text(value: &Value) -> String {
    catena_text::printable(value.as_str().unwrap_or_default()).into_owned()
}
