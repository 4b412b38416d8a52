//! [`OrderSection`]: which page or change a request of the console is for.

use catena_app::App;
use catena_console::section::{Action, Console, Page, Params, Plan, Section, User, card, t};
use catena_middleware::Result;
use maud::Html;

use super::{
    chain::{Chain, Connections},
    changes::{self, CANCEL, CONFIRM, DISCARD, RECONCILE, REPLAY, RETRY},
    pages,
};

pub(in crate::order) struct OrderSection(Connections);

impl OrderSection {
    pub(in crate::order) fn new(app: &App) -> Self {
        Self(Connections::new(app))
    }

    fn chain<'a>(&'a self, console: &'a Console) -> Chain<'a> {
        Chain {
            console,
            connections: &self.0,
        }
    }
}

#[tonic::async_trait]
impl Section for OrderSection {
    fn title(&self) -> &'static str {
        t("Orders and queue", "订单与队列")
    }

    fn pages(&self) -> &'static [&'static str] {
        &["orders", "order", "dead-letters"]
    }

    async fn page(
        &self,
        console: &Console,
        user: &User,
        name: &str,
        params: &Params,
    ) -> Result<Page> {
        let chain = self.chain(console);
        match name {
            "order" => pages::one(chain, user, params).await,
            "dead-letters" => pages::dead(chain, user, params).await,
            _ => pages::list(chain, user, params).await,
        }
    }

    fn actions(&self) -> &'static [Action] {
        &[RETRY, CONFIRM, CANCEL, REPLAY, DISCARD, RECONCILE]
    }

    async fn plan<'a>(
        &'a self,
        console: &'a Console,
        user: &'a User,
        action: &str,
        params: &Params,
    ) -> Result<Plan<'a>> {
        let chain = self.chain(console);
        match action {
            "replay" | "discard" => changes::take_dead_letters(chain, user, action, params).await,
            "reconcile" => changes::reconcile(chain).await,
            _ => changes::repair(chain, action, params).await,
        }
    }

    fn search_subject(&self) -> Option<&'static str> {
        Some(t("order", "订单"))
    }

    async fn search(&self, console: &Console, text: &str) -> Option<Html> {
        text.parse::<u64>().ok()?;
        let order = self.chain(console).order(text).await.ok()?;
        Some(card(t("Orders", "订单"), &pages::orders_table(&[order])))
    }

    fn first_request(&self) -> Option<&'static str> {
        Some("POST /orders")
    }

    async fn close(&self) {
        self.0.close().await;
    }
}
