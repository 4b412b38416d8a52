//! What an operator does: repairs, backups and restores.

use catena_api::order::{
    RepairOrderRequest, State, order_operations_client::OrderOperationsClient,
};
use catena_middleware::Error;

use crate::{
    chain::Chain,
    customers::as_operator,
    eventually,
    instance::Service::{self, Notification, Order},
    until,
};

impl Chain {
    pub(crate) async fn wait_for_state(&self, id: i64, state: &str) {
        let read = format!("SELECT state FROM orders WHERE id = {id}");
        eventually(&format!("order {id} is {state}"), async || {
            let found: Vec<(String,)> = self.rows(Order, &read).await;
            (found[0].0 == state).then_some(()).ok_or(found)
        })
        .await;
    }

    /// Returns the message of a refusal. A call that has timed out may have succeeded, and its
    /// repetition is then refused.
    pub(crate) async fn resolve(&self, id: i64, state: State, is_settled: bool) -> Option<String> {
        eventually("a repair is answered", async || {
            let mut request = as_operator(RepairOrderRequest {
                id: id.to_string(),
                resolve_as: state as i32,
            });
            if is_settled {
                request.metadata_mut().insert("catena-settled", 1.into());
            }
            let mut operations = OrderOperationsClient::new(self.channel(Order));
            match operations.repair(request).await.map_err(Error::from) {
                Err(error) if error.code() == 409 => Ok(Some(error.message().to_owned())),
                result => result.map(|_| None),
            }
        })
        .await
    }

    /// Moves the history of the matching orders back by years, so that all their timeouts have passed.
    pub(crate) async fn age(&self, condition: &str) {
        let age = format!(
            "UPDATE orders SET due_ms = 1, repeats = 0,
            history = (SELECT json_group_array(json_array(json_extract(value, '$[0]'), 0)) FROM json_each(history))
            WHERE {condition}"
        );
        self.execute(Order, &age).await;
    }

    /// The invariants then require that the order is cancelled.
    pub(crate) fn expect_cancelled(&self, id: i64) {
        let mut accepted = self.accepted.borrow_mut();
        accepted.get_mut(&id).unwrap().is_cancelled = true;
    }

    /// Removes the notification and the webhook of a result that no longer counts.
    pub(crate) async fn forget_result(&self, id: i64) {
        let delete = format!("DELETE FROM order_notifications WHERE order_id = '{id}'");
        self.execute(Notification, &delete).await;
        let prefix = format!("{id}-");
        let mut calls = self.mocks.calls.lock();
        calls.retain(|key, _| !key.starts_with(&prefix));
    }

    pub(crate) async fn wait_for_request(&self, path: &str, id: i64) {
        until(&format!("{path} is called for {id}"), async || {
            self.mocks.was_asked(path, id)
        })
        .await;
    }

    async fn for_each_table(&self, service: Service, statements: impl Fn(&str) -> String) {
        // With its present progress, a restored file is served without a command, like a database on a server.
        let list = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%' AND name NOT LIKE 'backup%'
            AND name != 'catena_progress'";
        let tables: Vec<(String,)> = self.rows(service, list).await;
        let script = Vec::from_iter(tables.iter().map(|(table,)| statements(table)));
        self.execute(service, &script.join(";")).await;
    }

    /// Copies all tables of a running service, as they are at one moment.
    pub(crate) async fn back_up(&self, service: Service) {
        let copy = |table: &str| format!("CREATE TABLE backup_{table} AS SELECT * FROM {table}");
        self.for_each_table(service, copy).await;
    }

    /// Kills a service, and puts its backup in place. The service stays down.
    pub(crate) async fn restore(&self, service: Service) {
        self.kill(service);
        let copy = |table: &str| {
            format!("DELETE FROM {table}; INSERT INTO {table} SELECT * FROM backup_{table}")
        };
        self.for_each_table(service, copy).await;
    }
}
