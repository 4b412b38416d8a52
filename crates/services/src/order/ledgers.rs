//! [`Ledgers`]: what the other services have stored about orders.

use std::{collections::HashSet, fmt, sync::Arc, time::Duration};

use catena_api::{
    ledger::{AuditRequest, Entry, ListEntriesRequest, State, ledger_client::LedgerClient},
    order,
};
use catena_app::{App, Outbound, StartError, balanced_transport, module::SharedKey};
use catena_middleware::{Error, Result, Transport};
use tonic::{Extensions, Request, Response, Status, metadata::MetadataMap};

use super::saga::Order;
use crate::chain::{COMPLETE_SINCE, ENTRIES_MAX, chain_key};

pub(super) const INVENTORY: &str = "catena-inventory";
const PAYMENT: &str = "catena-payment";
const NOTIFICATION: &str = "catena-notification";

/// The time limit of a call.
const CALL_LIMIT: Duration = Duration::from_secs(10);

/// The reservation and the charge of an order.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Entries(pub(super) [Option<Entry>; 2]);

impl Entries {
    /// A missing entry is `Unspecified`.
    pub(super) fn states(&self) -> [State; 2] {
        self.0.map(|entry| entry.unwrap_or_default().state())
    }

    pub(super) fn hold_stock_or_money(&self) -> bool {
        let holds = |state: &State| matches!(state, State::Held | State::Taken);
        self.states().iter().any(holds)
    }
}

impl fmt::Display for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [reservation, charge] = self.0.map(|entry| match entry {
            Some(entry) => format!("{} {}", entry.state().as_str_name(), entry.amount),
            None => "missing".to_owned(),
        });
        write!(
            f,
            "its reservation is {reservation}, and its charge is {charge}"
        )
    }
}

#[derive(Clone)]
pub(super) struct Ledgers {
    pub(super) key: SharedKey,
    /// Inventory and payment.
    clients: [LedgerClient<Transport>; 2],
    notifications: LedgerClient<Transport>,
    /// Whether a notification service runs. The chain also works without one.
    has_notifications: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Ledgers {
    pub(super) fn new(app: &App) -> Result<Self, StartError> {
        let client =
            |channel| LedgerClient::new(balanced_transport(channel, &Outbound::new(CALL_LIMIT)));
        let notifications = app.channel(NOTIFICATION)?;
        Ok(Self {
            key: chain_key(app),
            clients: [app.channel(INVENTORY)?, app.channel(PAYMENT)?].map(client),
            notifications: client(notifications.clone()),
            has_notifications: Arc::new(move || !notifications.instances().is_empty()),
        })
    }

    /// Reads the key of the chain, for the calls of one task.
    pub(super) async fn reader(&self) -> Result<LedgerReader<'_>> {
        Ok(LedgerReader {
            ledgers: self,
            metadata: self.key.metadata().await?,
            has_failed: [false; 3],
        })
    }
}

pub(super) struct LedgerReader<'a> {
    ledgers: &'a Ledgers,
    metadata: MetadataMap,
    /// For inventory, payment and notification. A task that can do without a service waits for it
    /// only once.
    has_failed: [bool; 3],
}

impl LedgerReader<'_> {
    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), Extensions::new(), message)
    }

    /// The next reservations (`index` 0) or charges (1).
    pub(super) async fn list(&self, index: usize, after: i64, limit: usize) -> Result<Vec<Entry>> {
        let limit = limit as i32;
        let request = self.request(ListEntriesRequest { after, limit });
        let listed = self.ledgers.clients[index].clone().list(request).await;
        let listed = listed.map_err(|status| failed(index, status))?;
        Ok(listed.into_inner().entries)
    }

    async fn entry(&self, index: usize, id: i64) -> Result<Option<Entry>> {
        let next = self.list(index, id - 1, 1).await?.pop();
        Ok(next.filter(|entry| entry.order_id == id))
    }

    pub(super) async fn entries(&self, id: i64) -> Result<Entries> {
        Ok(Entries([
            self.entry(0, id).await?,
            self.entry(1, id).await?,
        ]))
    }

    /// Whether inventory or payment says that it still waits for the end of an order.
    pub(super) async fn shows_as_open(&mut self, id: i64) -> bool {
        for index in 0..2 {
            if !self.has_failed[index] {
                match self.entry(index, id).await {
                    Ok(entry) => return entry.is_none_or(|entry| entry.state() == State::Held),
                    Err(_) => self.has_failed[index] = true,
                }
            }
        }
        false
    }

    /// A sentence for all stock and money that does not add up.
    pub(super) async fn audit(&self) -> Result<Vec<String>> {
        let mut findings = Vec::new();
        for (index, subject) in ["stock of", "balance of"].into_iter().enumerate() {
            let mut client = self.ledgers.clients[index].clone();
            let audit = client.audit(self.request(AuditRequest {})).await;
            let audit = audit.map_err(|status| failed(index, status))?.into_inner();
            let differences = audit.differences.iter();
            findings.extend(differences.map(|difference| format!("{subject} {difference}")));
        }
        Ok(findings)
    }

    /// The orders whose result the notification service should have, and lacks. `orders` are final,
    /// and sorted by id. While the service is down, later runs compare them.
    pub(super) async fn without_notification(&mut self, mut orders: Vec<Order>) -> Vec<Order> {
        if orders.is_empty() || self.has_failed[2] || !(self.ledgers.has_notifications)() {
            return Vec::new();
        }

        let request = self.request(ListEntriesRequest {
            after: orders[0].id - 1,
            limit: ENTRIES_MAX,
        });
        let listed = self.ledgers.notifications.clone().list(request).await;
        let (metadata, listed, _) = match listed.map(Response::into_parts) {
            Ok(parts) => parts,
            Err(status) => {
                let cause = status.message();
                tracing::warn!(cause, "cannot compare orders with their notifications");
                self.has_failed[2] = true;
                return Vec::new();
            }
        };

        let since = metadata.get(COMPLETE_SINCE);
        let since = since.and_then(|text| text.to_str().ok()?.parse().ok());
        let cut = listed.entries.get(ENTRIES_MAX as usize - 1);
        let notified = listed.entries.iter();
        let notified: HashSet<_> = notified
            .map(|entry| (entry.order_id, entry.state() == State::Taken))
            .collect();
        orders.retain(|order| {
            since.is_some_and(|since: i64| order.since() >= since)
                && cut.is_none_or(|last| order.id < last.order_id)
                && !notified.contains(&(order.id, order.state() == order::State::Confirmed))
        });
        orders
    }
}

fn failed(index: usize, status: Status) -> Error {
    let (service, error) = ([INVENTORY, PAYMENT][index], Error::from(status));
    let message = format!(
        "cannot read the records of {service} ({}): check that it runs",
        error.message()
    );
    error.with_message(message)
}
