//! [`Gateway`]: an HTTP client of the chain's routes.

use anyhow::{Context, Result, ensure};
use axum::body::{Body, BodyDataStream, to_bytes};
use framework::http_send;
use futures_util::StreamExt;
use serde_json::{Value, json};

use crate::poll;

/// The price of every product.
pub(crate) const PRICE: i64 = 100;

#[derive(Clone)]
pub(crate) struct Gateway {
    pub(crate) address: String,
    pub(crate) token: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: Value,
}

impl Response {
    /// The data of a response that must have this status.
    pub(crate) fn data(mut self, status: u16) -> Result<Value> {
        ensure!(self.status == status, "expected {status}: {self:?}");
        Ok(self.body["data"].take())
    }

    /// The status and the reason, such as `404 ORDER_NOT_FOUND`.
    pub(crate) fn error(&self) -> String {
        format!("{} {}", self.status, text(&self.body["reason"]))
    }
}

impl Gateway {
    /// The default address of its admin port.
    pub(crate) fn admin_address(&self) -> String {
        let public: std::net::SocketAddr = self.address.parse().expect("an IP address and a port");
        let port = catena_app::module::default_admin_port(public.port());
        format!("{}:{port}", public.ip())
    }

    pub(crate) fn at(address: String) -> Self {
        Self {
            address,
            token: None,
        }
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<(u16, Body)> {
        let bearer = self.token.as_ref().map(|token| format!("Bearer {token}"));
        let mut headers = headers.to_vec();
        headers.push(("authorization", bearer.as_deref().unwrap_or_default()));
        headers.retain(|(_, value)| !value.is_empty());
        let response = http_send(&self.address, method, path, &headers, body).await?;
        Ok((response.status().as_u16(), Body::new(response.into_body())))
    }

    /// Sends a request once. `key` is its idempotency key, unless it is empty.
    pub(crate) async fn request(
        &self,
        method: &str,
        path: &str,
        key: &str,
        body: &str,
    ) -> Result<Response> {
        let header = &[("idempotency-key", key)];
        let (status, body) = self.send(method, path, header, body).await?;
        let body = serde_json::from_slice(&to_bytes(body, usize::MAX).await?)?;
        Ok(Response { status, body })
    }

    /// Repeats a request while a process is down or too slow, as a client should.
    pub(crate) async fn call(
        &self,
        method: &str,
        path: &str,
        key: &str,
        body: Value,
    ) -> Result<Response> {
        let body = Some(body).filter(|body| !body.is_null());
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let (what, mut last) = (format!("{method} {path} is answered"), String::new());
        let result = poll(&what, async || {
            let response = self.request(method, path, key, &body).await;
            last = format!("{response:?}");
            response
                .ok()
                .filter(|response| !(502..=504).contains(&response.status))
        });
        result.await.context(last)
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Response> {
        self.call("GET", path, "", Value::Null).await
    }

    /// Reads a path until its data satisfies a condition.
    pub(crate) async fn get_until(
        &self,
        path: &str,
        condition: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        let mut last = String::new();
        let result = poll(path, async || {
            let response = self.request("GET", path, "", "").await;
            last = format!("{response:?}");
            response.ok()?.data(200).ok().filter(&condition)
        });
        result.await.context(last)
    }

    /// Reads all pages of a list. `path` must have a query.
    pub(crate) async fn get_all(&self, path: &str, list: &str) -> Result<Vec<Value>> {
        let (mut all, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("{path}&cursor={cursor}")).await?;
            let page = page.data(200)?;
            all.extend_from_slice(items(&page[list]));
            text(&page["nextCursor"]).clone_into(&mut cursor);
            if cursor.is_empty() {
                return Ok(all);
            }
        }
    }

    /// Opens a stream of server-sent events.
    pub(crate) async fn follow(&self, path: &str) -> Result<Events> {
        self.resume(path, "").await
    }

    /// Opens a stream again, as a browser does.
    pub(crate) async fn resume(&self, path: &str, last_id: &str) -> Result<Events> {
        let body = poll(path, async || {
            let headers = [("accept", "text/event-stream"), ("last-event-id", last_id)];
            let (status, body) = self.send("GET", path, &headers, "").await.ok()?;
            (status == 200).then_some(body)
        });
        Ok(Events {
            chunks: body.await?.into_data_stream(),
            received: String::new(),
            last_id: String::new(),
        })
    }

    /// Creates a product that costs [`PRICE`].
    pub(crate) async fn add_product(&self, sku: &str, quantity: i64) -> Result<()> {
        let path = format!("/admin/products/{sku}");
        let product = json!({"name": sku, "price_cents": PRICE});
        self.call("PUT", &path, "", product).await?.data(200)?;
        let (path, stock) = (path + "/stock", json!({"quantity": quantity}));
        let response = self.call("POST", &path, "first", stock).await?;
        response.data(200).map(drop)
    }

    /// Gives a user the first money.
    pub(crate) async fn deposit(&self, user: &str, cents: i64) -> Result<()> {
        let path = format!("/admin/balances/{user}/deposits");
        let response = self.call("POST", &path, "first", json!({"cents": cents}));
        response.await?.data(200).map(drop)
    }

    /// Orders the product `tea`, and returns the id.
    pub(crate) async fn place(&self, user: &str, key: &str, quantity: i64) -> Result<String> {
        let order = json!({"user": user, "items": [{"sku": "tea", "quantity": quantity}]});
        let order = self.call("POST", "/orders", key, order).await?.data(202)?;
        Ok(text(&order["id"]).to_owned())
    }

    /// Waits for the final state of an order. Returns it with its reason, if there is one.
    pub(crate) async fn result(&self, user: &str, id: &str) -> Result<String> {
        let is_final =
            |order: &Value| ["CONFIRMED", "REJECTED", "CANCELLED"].contains(&text(&order["state"]));
        let path = format!("/orders/{id}?user={user}");
        let order = self.get_until(&path, is_final).await?;
        let result = format!("{} {}", text(&order["state"]), text(&order["reason"]));
        Ok(result.trim_end().to_owned())
    }

    /// The units of `tea` that the inventory service has.
    pub(crate) async fn available(&self) -> Result<i64> {
        let product = self.get("/products/tea").await?.data(200)?;
        Ok(text(&product["available"]).parse()?)
    }

    pub(crate) async fn balance(&self, user: &str) -> Result<i64> {
        let balance = self.get(&format!("/balance?user={user}")).await?;
        Ok(text(&balance.data(200)?["cents"]).parse()?)
    }
}

/// A stream of server-sent events.
pub(crate) struct Events {
    chunks: BodyDataStream,
    received: String,
    /// The last line `id:` that was read. It follows the data of its event.
    pub(crate) last_id: String,
}

impl Events {
    /// The data of the next message; `None` after the event `end`.
    pub(crate) async fn next(&mut self) -> Result<Option<Value>> {
        loop {
            let Some(end) = self.received.find('\n') else {
                let chunk = self.chunks.next().await.context("the stream broke")??;
                self.received.push_str(&String::from_utf8_lossy(&chunk));
                continue;
            };

            let line: String = self.received.drain(..=end).collect();
            if line == "event: end\n" {
                return Ok(None);
            }

            if let Some(id) = line.strip_prefix("id: ") {
                id.trim_end().clone_into(&mut self.last_id);
            }
            if let Some(data) = line.strip_prefix("data: ") {
                let mut envelope: Value = serde_json::from_str(data)?;
                ensure!(envelope["code"] == 200, "{envelope}");
                return Ok(Some(envelope["data"].take()));
            }
        }
    }
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// One field of each object.
pub(crate) fn column<'a>(objects: &'a [Value], field: &str) -> Vec<&'a str> {
    objects.iter().map(|object| text(&object[field])).collect()
}
