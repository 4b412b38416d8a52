//! [`Api`]: the gRPC service `catena.order.v1.Orders`.

use catena_api::order::{
    self as pb, GetStockRequest, ListOrdersRequest, ListOrdersResponse, OrderRequest,
    PlaceOrderRequest, RequestedItem, State, Stock, orders_server::Orders,
};
use catena_data::{Bucket, Listener, now_ms, values};
use catena_middleware::{
    Error, Language, Reason, Result, reasons,
    validate::{Checker, Rule, Violation},
};
use catena_queue::Messaging;
use catena_util::task::join_all;
use futures_util::{StreamExt, stream};
use tokio::sync::SemaphorePermit;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response};

use super::{
    book::{self, OrderBook, not_found},
    intake::Intake,
    saga::{Item, Order, is_final},
    stock::{Asked, StockCache},
};
use crate::chain::{
    Callers, IDEMPOTENCY_KEY_REUSED, PRODUCT_NOT_FOUND, RpcResult, Stream, check_sku,
    follower_permit, idempotency_key, page_size, parse_id, split,
};

static ORDER_NOT_CANCELLABLE: Reason = Reason::new(
    409,
    "ORDER_NOT_CANCELLABLE",
    "订单已结束，无法取消",
    "the order is confirmed or rejected already",
);

const ITEMS_MAX: usize = 50;
const QUANTITY_MAX: i64 = 10_000;

pub(super) struct Api {
    pub(super) book: OrderBook,
    pub(super) intake: Intake,
    pub(super) stock: StockCache,
    pub(super) messaging: Messaging,
    pub(super) callers: Callers,
    pub(super) closing: CancellationToken,
}

#[tonic::async_trait]
impl Orders for Api {
    type FollowStream = Stream<pb::Order>;

    async fn place(&self, request: Request<PlaceOrderRequest>) -> RpcResult<pb::Order> {
        let (call, request) = split(request);
        let (user, mut checker) = (
            self.callers.user(&call, &request.user).await?,
            Checker::new(),
        );
        let key = idempotency_key(&mut checker, &call, true).unwrap_or_default();
        let priced = self.price(&mut checker, &request.items).await;
        checker.finish()?;

        let error = match self.store(&user, &key, priced).await {
            Ok(Some(order)) => return Ok(Response::new(order.into())),
            Ok(None) => Error::of(&reasons::UNAVAILABLE),
            Err(error) => error,
        };

        // A repeated request gets its order even if a new one would be refused now.
        let earlier = self
            .book
            .read(
                Bucket::of_user(&user),
                "user_name = ? AND request_key = ?",
                values![user, key],
            )
            .await;

        let earlier = earlier
            .ok()
            .and_then(|mut orders| orders.pop())
            .ok_or(error)?;

        let requested = request
            .items
            .iter()
            .map(|item| (&item.sku, item.quantity as u32));
        match earlier
            .items
            .iter()
            .map(|(sku, quantity, _)| (sku, *quantity))
            .eq(requested)
        {
            true => Ok(Response::new(earlier.into())),
            false => Err(Error::of(&IDEMPOTENCY_KEY_REUSED).into()),
        }
    }

    async fn get(&self, request: Request<OrderRequest>) -> RpcResult<pb::Order> {
        Ok(Response::new(self.own_order(request).await?.into()))
    }

    async fn list(&self, request: Request<ListOrdersRequest>) -> RpcResult<ListOrdersResponse> {
        let (call, request) = split(request);
        let (user, mut checker) = (
            self.callers.user(&call, &request.user).await?,
            Checker::new(),
        );
        let (size, before) = (
            page_size(&mut checker, request.limit),
            parse_id(&mut checker, "cursor", &request.cursor),
        );
        checker.finish()?;
        Ok(Response::new(page(
            self.newest(&user, before, size + 1).await?,
            size,
        )))
    }

    async fn follow(&self, request: Request<OrderRequest>) -> RpcResult<Self::FollowStream> {
        let order = self.own_order(request).await?;
        let follower = Follower {
            listener: self
                .book
                .shards
                .database_of(Bucket::of_id(order.id))
                .listen(&book::signal_of(order.id)),
            book: self.book.clone(),
            closing: self.closing.clone(),
            order,
            sent: 0,
            _permit: follower_permit()?,
        };

        let stream = stream::try_unfold(follower, |mut follower| async {
            Ok(follower.next().await?.map(|next| (next, follower)))
        });
        Ok(Response::new(stream.boxed()))
    }

    async fn cancel(&self, request: Request<OrderRequest>) -> RpcResult<pb::Order> {
        let id = self.own_order(request).await?.id;
        let cancel = |order: &mut Order| {
            order
                .cancel(now_ms())
                .ok_or_else(|| Error::of(&ORDER_NOT_CANCELLABLE))
        };
        Ok(Response::new(self.book.change(id, &cancel).await?.into()))
    }

    async fn get_stock(&self, request: Request<GetStockRequest>) -> RpcResult<Stock> {
        let (sku, mut checker) = (request.into_inner().sku, Checker::new());
        check_sku(&mut checker, "sku", &sku);
        checker.finish()?;
        let found = self.stock.get(&sku).await?;
        let (stock, _) = found.ok_or_else(|| Error::of(&PRODUCT_NOT_FOUND))?;
        Ok(Response::new(stock))
    }
}

impl Api {
    /// Checks the items, and adds their prices. Only the reservation decides whether there is stock.
    async fn price(
        &self,
        checker: &mut Checker,
        items: &[RequestedItem],
    ) -> Result<Vec<(Item, Asked)>> {
        let language = Language::current();
        if !(1..=ITEMS_MAX).contains(&items.len()) {
            checker.add(Violation::new(
                "items",
                "size",
                language.pick("订单必须有1到50种商品", "an order must have 1 to 50 items"),
            ));
            return Ok(Vec::new());
        }

        let mut lookups = Vec::new();
        for (index, RequestedItem { sku, quantity }) in items.iter().enumerate() {
            let field = format!("items[{index}].sku");
            if let Some(rule) = [Rule::Gte(1), Rule::Lte(QUANTITY_MAX)]
                .into_iter()
                .find(|rule| !rule.admits_integer(Some((*quantity).into())))
            {
                let message = rule.message(language.pick("数量", "quantity"), language);
                checker.add(Violation::new(
                    format!("items[{index}].quantity"),
                    rule.name(),
                    message,
                ));
            }

            if items[..index].iter().any(|earlier| earlier.sku == *sku) {
                checker.add(Violation::new(
                    field,
                    "unique",
                    language.pick("商品重复", "the product is listed twice"),
                ));
            } else if check_sku(checker, &field, sku) {
                lookups.push(async move { (field, *quantity as u32, self.stock.get(sku).await) });
            }
        }

        let mut priced = Vec::new();
        for (field, quantity, stock) in join_all(lookups).await {
            match stock? {
                Some((stock, asked)) => {
                    priced.push(((stock.sku, quantity, stock.price_cents), asked))
                }
                None => checker.add(Violation::new(
                    field,
                    "exists",
                    PRODUCT_NOT_FOUND.message(language),
                )),
            }
        }
        Ok(priced)
    }

    /// `None` if the key was used before.
    async fn store(
        &self,
        user: &str,
        key: &str,
        priced: Result<Vec<(Item, Asked)>>,
    ) -> Result<Option<Order>> {
        self.messaging.check_capacity()?;
        let (priced, now) = (priced?, now_ms());
        let order = Order {
            has_current_prices: priced.iter().all(|(_, asked)| asked.is_recent(now)),
            items: priced.into_iter().map(|(item, _)| item).collect(),
            id: self.book.shards.next_row_id(Bucket::of_user(user)).await?,
            user: user.to_owned(),
            history: vec![(State::Pending, now)],
            ..Order::default()
        };
        Ok(self.intake.insert(&order, key).await?.then_some(order))
    }

    async fn newest(&self, user: &str, before: Option<i64>, limit: usize) -> Result<Vec<Order>> {
        let values = values![user, before.unwrap_or(i64::MAX), limit as i64];
        self.book
            .read(
                Bucket::of_user(user),
                "user_name = ? AND id < ? ORDER BY id DESC LIMIT ?",
                values,
            )
            .await
    }

    /// The order of another user is not found, so that nobody learns that it exists.
    async fn own_order(&self, request: Request<OrderRequest>) -> Result<Order> {
        let (call, request) = split(request);
        let user = self.callers.user(&call, &request.user).await?;
        if request.id == "latest" {
            return self
                .newest(&user, None, 1)
                .await?
                .pop()
                .ok_or_else(not_found);
        }

        let mut checker = Checker::new();
        let id = parse_id(&mut checker, "id", &request.id);
        checker.finish()?;

        let order = self.book.get(id.ok_or_else(not_found)?).await?;
        order
            .filter(|order| order.user == user)
            .ok_or_else(not_found)
    }
}

/// Builds a page from the first `size` orders. If `orders` has more than that, the page gets a `next_cursor`.
pub(super) fn page(orders: Vec<Order>, size: usize) -> ListOrdersResponse {
    ListOrdersResponse {
        next_cursor: orders
            .get(size)
            .map(|_| orders[size - 1].id.to_string())
            .unwrap_or_default(),
        orders: orders.into_iter().take(size).map(Into::into).collect(),
    }
}

/// The state of a stream.
struct Follower {
    book: OrderBook,
    listener: Listener,
    closing: CancellationToken,
    order: Order,
    /// The number of changes that the client has.
    sent: usize,
    _permit: SemaphorePermit<'static>,
}

impl Follower {
    async fn next(&mut self) -> Result<Option<pb::Order>> {
        let mut has_waited = false;
        while self.sent >= self.order.history.len() {
            if is_final(self.order.state()) {
                return Ok(None);
            }

            let wait = async {
                if has_waited {
                    self.listener.wait(false).await;
                }
            };
            self.closing
                .run_until_cancelled(wait)
                .await
                .ok_or_else(|| Error::of(&reasons::UNAVAILABLE))?;
            self.order = self.book.get(self.order.id).await?.ok_or_else(not_found)?;
            has_waited = true;
        }

        self.sent += 1;
        Ok(Some(self.order.after(self.sent)))
    }
}
