//! The requests of customers and operators. They are repeated with the same key until they succeed.

use std::time::Duration;

use catena_api::{
    inventory::{AddStockRequest, PutProductRequest, inventory_client::InventoryClient},
    order::{
        OrderRequest, PlaceOrderRequest, ReconcileRequest, Reconciliation, RequestedItem,
        order_operations_client::OrderOperationsClient, orders_client::OrdersClient,
    },
    payment::{DepositRequest, payments_client::PaymentsClient},
};
use catena_middleware::{Error, Result};
use futures_util::future::join_all;
use tokio::time::sleep;
use tonic::Request;

use crate::{
    chain::{CHAIN_KEY, Chain},
    eventually,
    instance::Service,
};

/// SKU, price and stock. Several orders compete for the cake.
pub(crate) const PRODUCTS: [(&str, i64, i64); 2] = [("tea", 450, 100_000), ("cake", 350, 3)];

/// The users with money.
pub(crate) const USERS: [&str; 3] = ["ann", "bob", "eve"];
pub(crate) const DEPOSIT: i64 = 100_000_000;

/// The payments of this user are declined.
pub(crate) const POOR: &str = "poor";

/// The number of orders of [`Chain::shop`] that are certainly confirmed.
pub(crate) const CONFIRMED_MIN: usize = 4;

/// The number of its orders that are declined.
pub(crate) const DECLINED: usize = 2;

/// An order before it is placed.
#[derive(Clone, Debug)]
pub(crate) struct Basket {
    pub(crate) key: String,
    pub(crate) user: &'static str,
    /// The quantity of each of the [`PRODUCTS`].
    pub(crate) quantities: [i64; 2],
}

impl Basket {
    pub(crate) fn cents(&self) -> i64 {
        let prices = PRODUCTS.iter().zip(self.quantities);
        prices.map(|((_, price, _), count)| price * count).sum()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Accepted {
    pub(crate) basket: Basket,
    /// Whether the service has accepted a cancellation.
    pub(crate) is_cancelled: bool,
}

fn with_header<T>(name: &'static str, value: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(name, value.parse().unwrap());
    request
}

pub(crate) fn as_operator<T>(message: T) -> Request<T> {
    with_header("catena-chain-key", CHAIN_KEY, message)
}

impl Chain {
    pub(crate) async fn stock_up(&self) {
        let mut inventory = InventoryClient::new(self.channel(Service::Inventory));
        for (sku, price, stock) in PRODUCTS {
            let product = PutProductRequest {
                sku: sku.to_owned(),
                name: Some(sku.to_owned()),
                price_cents: Some(price),
            };

            let stock = AddStockRequest {
                sku: sku.to_owned(),
                quantity: Some(stock),
            };
            eventually("a product is in stock", async || {
                inventory.put_product(product.clone()).await?;
                let request = with_header("idempotency-key", "first", stock.clone());
                inventory.add_stock(request).await
            })
            .await;
        }

        let mut payments = PaymentsClient::new(self.channel(Service::Payment));
        for user in USERS {
            let deposit = DepositRequest {
                user: user.to_owned(),
                cents: Some(DEPOSIT),
            };
            eventually("a user has money", async || {
                let request = with_header("idempotency-key", "first", deposit.clone());
                payments.deposit(request).await
            })
            .await;
        }
    }

    /// A basket with some tea, and a new key.
    pub(crate) fn basket(&self, user: &'static str, cakes: i64) -> Basket {
        Basket {
            key: format!("{:x}", self.pick(0..usize::MAX)),
            user,
            quantities: [self.pick(1..10) as i64, cakes],
        }
    }

    /// Sends one request, and returns the id.
    pub(crate) async fn try_place(&self, basket: &Basket) -> Result<i64> {
        let items = PRODUCTS.iter().zip(basket.quantities);
        let items = items.filter(|(_, quantity)| *quantity > 0);
        let items = items.map(|((sku, ..), quantity)| RequestedItem {
            sku: (*sku).to_owned(),
            quantity: quantity as i32,
        });
        let order = PlaceOrderRequest {
            items: items.collect(),
            user: basket.user.to_owned(),
        };
        let request = with_header("idempotency-key", &basket.key, order);

        let mut orders = OrdersClient::new(self.channel(Service::Order));
        let id = orders
            .place(request)
            .await?
            .into_inner()
            .id
            .parse()
            .unwrap();

        self.accepted.borrow_mut().entry(id).or_insert(Accepted {
            basket: basket.clone(),
            is_cancelled: false,
        });
        Ok(id)
    }

    pub(crate) async fn place(&self, basket: &Basket) -> i64 {
        eventually("an order is accepted", async || {
            self.try_place(basket).await
        })
        .await
    }

    /// Places orders until one gets the status 503 with this reason. Returns its basket.
    pub(crate) async fn place_until_refused(&self, reason: &str) -> Basket {
        let mut basket = self.basket(USERS[0], 0);
        let refusal = eventually(&format!("an order gets {reason}"), async || {
            match self.try_place(&basket).await {
                Err(error) if error.reason() == reason => Ok(error),
                other => Err(other.inspect(|_| basket = self.basket(USERS[0], 0))),
            }
        })
        .await;
        assert_eq!(refusal.code(), 503);
        let stored = format!("orders WHERE request_key = '{}'", basket.key);
        assert_eq!(self.count(Service::Order, &stored).await, 0);
        basket
    }

    /// Returns whether the cancellation came in time.
    pub(crate) async fn cancel(&self, id: i64) -> bool {
        let request = OrderRequest {
            id: id.to_string(),
            user: self.accepted.borrow()[&id].basket.user.to_owned(),
        };
        let is_cancelled = eventually("a cancellation is answered", async || {
            let mut orders = OrdersClient::new(self.channel(Service::Order));
            match orders.cancel(request.clone()).await.map_err(Error::from) {
                Err(error) if error.reason() == "ORDER_NOT_CANCELLABLE" => Ok(false),
                result => result.map(|_| true),
            }
        })
        .await;

        self.accepted
            .borrow_mut()
            .get_mut(&id)
            .unwrap()
            .is_cancelled = is_cancelled;
        is_cancelled
    }

    /// Places orders that are confirmed, declined, rejected and cancelled, at about the same time.
    pub(crate) async fn shop(&self) {
        let user = || USERS[self.pick(0..USERS.len())];
        let pause = || Duration::from_millis(self.pick(0..300) as u64);
        let mut plans = Vec::new();
        plans.extend((0..CONFIRMED_MIN).map(|_| (self.basket(user(), 0), pause(), None)));
        plans.extend((0..DECLINED).map(|_| (self.basket(POOR, 0), pause(), None)));
        plans.extend((0..3).map(|_| (self.basket(user(), 2), pause(), None)));
        plans.extend((0..3).map(|cakes| (self.basket(user(), cakes), pause(), Some(pause()))));

        let visit = async |(basket, start, cancel_after): (Basket, Duration, Option<Duration>)| {
            sleep(start).await;
            let id = self.place(&basket).await;
            if let Some(pause) = cancel_after {
                sleep(pause).await;
                self.cancel(id).await;
            }
        };
        join_all(plans.into_iter().map(visit)).await;
    }

    pub(crate) async fn reconcile(&self, dry_run: bool) -> Reconciliation {
        eventually("the reconciliation has run", async || {
            let mut operations = OrderOperationsClient::new(self.channel(Service::Order));
            let request = as_operator(ReconcileRequest { dry_run });
            operations.reconcile(request).await
        })
        .await
        .into_inner()
    }
}
