//! [`Load`]: users who place orders, and the check that everything adds up afterwards.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use serde_json::Value;

use crate::{
    fixture::Chain,
    gateway::{Gateway, PRICE, column},
    poll,
};

const STOCK: i64 = 1_000_000;

/// Each user with their money. The last one cannot pay.
const USERS: [(&str, i64); 4] = [
    ("ann", STOCK * PRICE),
    ("bob", STOCK * PRICE),
    ("chen", STOCK * PRICE),
    ("poor", 1),
];

/// The most orders of a user that are not final. It limits the backlog during an outage.
const OPEN_MAX: usize = 4;

pub(crate) struct Load {
    gateway: Gateway,
    /// The user and the id of each order that got 202.
    accepted: RefCell<Vec<(&'static str, String)>>,
    finished: Cell<usize>,
    is_stopping: Cell<bool>,
}

impl Load {
    /// Creates the product and the balances.
    pub(crate) async fn prepare(gateway: &Gateway) -> Result<Self> {
        gateway.add_product("tea", STOCK).await?;
        for (user, cents) in USERS {
            gateway.deposit(user, cents).await?;
        }
        Ok(Self {
            gateway: gateway.clone(),
            accepted: RefCell::default(),
            finished: Cell::new(0),
            is_stopping: Cell::new(false),
        })
    }

    /// Places orders before, during and after `work`.
    pub(crate) async fn during(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let work = async {
            self.progress().await?;
            work.await?;
            self.progress().await?;
            self.is_stopping.set(true);
            Ok(())
        };
        let users = try_join_all(USERS.map(|(user, _)| self.order_as(user)));
        tokio::try_join!(work, users).map(drop)
    }

    /// Waits until several more orders are final.
    pub(crate) async fn progress(&self) -> Result<()> {
        let wanted = self.finished.get() + USERS.len() * 2;
        poll("orders become final", async || {
            (self.finished.get() >= wanted).then_some(())
        })
        .await
    }

    /// Of five orders, one is cancelled at once.
    async fn order_as(&self, user: &'static str) -> Result<()> {
        let mut ids = Vec::new();
        while !self.is_stopping.get() {
            let number = ids.len();
            let quantity = number as i64 % 3 + 1;
            let id = self
                .gateway
                .place(user, &number.to_string(), quantity)
                .await?;
            self.accepted.borrow_mut().push((user, id.clone()));
            if number % 5 == 2 {
                let path = format!("/orders/{id}/cancel?user={user}");
                let response = self.gateway.call("POST", &path, "", Value::Null).await?;
                ensure!([202, 409].contains(&response.status), "{response:?}");
            }

            ids.push(id);
            if let Some(oldest) = ids.len().checked_sub(OPEN_MAX) {
                self.gateway.result(user, &ids[oldest]).await?;
                self.finished.set(self.finished.get() + 1);
            }
        }
        Ok(())
    }

    /// Checks that each accepted order exists once, becomes final and is notified once, and that stock
    /// and money are gone only for confirmed orders.
    pub(crate) async fn verify(self, chain: &Chain) -> Result<()> {
        let (shop, accepted, mut all_sold) = (&self.gateway, self.accepted.take(), 0);
        for (user, cents) in USERS {
            let own = accepted.iter().filter(|(owner, _)| *owner == user);
            let ids: Vec<&str> = own.map(|(_, id)| id.as_str()).collect();
            let mut sold = 0;
            for (number, id) in (0..).zip(&ids) {
                match (&*shop.result(user, id).await?, user, number % 5) {
                    ("CONFIRMED", "ann" | "bob" | "chen", _) => sold += number % 3 + 1,
                    ("CANCELLED PAYMENT_DECLINED", "poor", _)
                    | ("CANCELLED CANCELLED_BY_USER", _, 2) => {}
                    other => panic!("order {id}: {other:?}"),
                }
            }
            assert_eq!(shop.balance(user).await?, cents - sold * PRICE, "{user}");
            all_sold += sold;

            for (list, field) in [("orders", "id"), ("notifications", "orderId")] {
                let path = format!("/{list}?user={user}&limit=100");
                let all = poll(&path, async || {
                    let all = shop.get_all(&path, list).await.ok()?;
                    (all.len() >= ids.len()).then_some(all)
                });
                let all = all.await?;
                let found = BTreeSet::from_iter(column(&all, field));
                assert_eq!(found, ids.iter().copied().collect(), "{path}");
                assert_eq!(all.len(), ids.len(), "{path}");
            }
        }
        assert_eq!(shop.available().await?, STOCK - all_sold);

        let orders = accepted.len();
        let expected = format!("compared orders: {orders}, findings: 0, need manual repair: 0");
        assert_eq!(chain.ctl("reconcile").await?, [expected]);
        Ok(())
    }
}
