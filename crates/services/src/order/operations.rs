//! [`Operations`]: the gRPC service `catena.order.v1.OrderOperations`.

use catena_api::order::{
    self as pb, FindOrdersRequest, ListOrdersResponse, ListReconciliationsRequest,
    MoveBucketsRequest, ReconcileRequest, Reconciliation, Reconciliations, RepairOrderRequest,
    Shards, State, order_operations_server::OrderOperations,
};
use catena_app::audit::note_change;
use catena_data::{Bucket, now_ms, values};
use catena_middleware::{Error, Result, reasons, validate::Checker};
use tonic::{Request, Response, metadata::MetadataMap};

use super::{
    api::page,
    book::not_found,
    commands::Action,
    ledgers::Entries,
    reconciliation::{Mode, Reconciler},
    repair::{RESOLVED, Refusal},
    saga::{Order, is_final},
};
use crate::chain::{RpcResult, page_size, parse_id, split};

/// The metadata of a cancellation whose money a person has returned at the provider.
pub(super) const SETTLED: &str = "catena-settled";

/// The metadata with which `MoveBuckets` gives up shards. In a request, each value is the number of a
/// shard. In the response, it is the number of buckets that the first database has taken.
pub(super) const GIVE_UP: &str = "catena-give-up";

pub(super) struct Operations(pub(super) Reconciler);

#[tonic::async_trait]
impl OrderOperations for Operations {
    async fn find(&self, request: Request<FindOrdersRequest>) -> RpcResult<ListOrdersResponse> {
        let ((call, request), mut checker) = (split(request), Checker::new());
        self.0.ledgers.key.check(&call).await?;

        let (size, before) = (
            page_size(&mut checker, request.limit),
            parse_id(&mut checker, "cursor", &request.cursor),
        );
        let id = parse_id(&mut checker, "id", &request.id);

        checker.finish()?;
        if let Some(id) = id {
            return Ok(Response::new(page(
                vec![self.0.book.get(id).await?.ok_or_else(not_found)?],
                1,
            )));
        }

        let (mut conditions, mut values) = (vec!["id < ?"], values![before.unwrap_or(i64::MAX)]);
        if request.state() != State::Unspecified {
            // The index on `due_ms` finds the open orders.
            conditions.push(if is_final(request.state()) {
                "state = ?"
            } else {
                "state = ? AND id IN (SELECT id FROM orders WHERE due_ms > 0)"
            });
            values.push(request.state().as_str_name().into());
        }

        if !request.user.is_empty() {
            conditions.push("user_name = ?");
            values.push((&request.user).into());
        }

        let rest = format!(
            "{} ORDER BY id DESC LIMIT {}",
            conditions.join(" AND "),
            size + 1
        );

        if !request.user.is_empty() {
            let orders = self
                .0
                .book
                .read(Bucket::of_user(&request.user), &rest, values)
                .await?;
            return Ok(Response::new(page(orders, size)));
        }

        let mut orders = self.0.book.read_all(&rest, values).await?;
        orders.reverse();
        Ok(Response::new(page(orders, size)))
    }

    async fn repair(&self, request: Request<RepairOrderRequest>) -> RpcResult<pb::Order> {
        let ((call, request), mut checker) = (split(request), Checker::new());
        note_change("order-repair", &request.id);
        self.0.ledgers.key.check(&call).await?;
        let id = parse_id(&mut checker, "id", &request.id);
        checker.finish()?;

        let id = id.ok_or_else(not_found)?;
        let order = match request.resolve_as() {
            State::Unspecified => self.change(id, &|order| order.retry(now_ms())).await?,
            State::Confirmed => self.confirm(id).await?,
            State::Cancelled => match call.metadata().contains_key(SETTLED) {
                true => self.cancel(id, Action::Settle).await?,
                false => self.cancel(id, Action::Repair).await?,
            },
            _ => {
                let text = "an order is resolved as CONFIRMED or CANCELLED";
                return Err(Error::of(&reasons::INVALID_PARAM).with_message(text).into());
            }
        };
        Ok(Response::new(order.into()))
    }

    async fn reconcile(&self, request: Request<ReconcileRequest>) -> RpcResult<Reconciliation> {
        let (call, request) = split(request);
        if !request.dry_run {
            note_change("order-reconcile", "");
        }
        self.0.ledgers.key.check(&call).await?;
        Ok(Response::new(
            self.0
                .reconcile(Mode::All {
                    is_dry_run: request.dry_run,
                })
                .await?,
        ))
    }

    async fn list_reconciliations(
        &self,
        request: Request<ListReconciliationsRequest>,
    ) -> RpcResult<Reconciliations> {
        self.0.ledgers.key.check(&split(request).0).await?;
        let runs = self.0.last_runs().await?;
        Ok(Response::new(Reconciliations { runs }))
    }

    async fn move_buckets(&self, request: Request<MoveBucketsRequest>) -> RpcResult<Shards> {
        let ((call, request), shards) = (split(request), &self.0.book.shards);
        self.0.ledgers.key.check(&call).await?;

        let buckets: Option<Vec<Bucket>> = request.buckets.into_iter().map(Bucket::new).collect();
        let buckets = buckets.ok_or_else(|| {
            Error::of(&reasons::INVALID_PARAM).with_message("buckets are numbered from 0 to 1023")
        })?;
        if !buckets.is_empty() {
            note_change("order-move", &ranges(&buckets));
            shards
                .move_buckets(&buckets, (request.shard as usize).wrapping_sub(1))
                .await?;
        }

        let taken = self.give_up(call.metadata()).await?;
        let describe = |(buckets, problem): (Vec<Bucket>, Option<&str>)| match problem {
            Some(problem) => format!("{} ({problem})", ranges(&buckets))
                .trim_start()
                .to_owned(),
            None => ranges(&buckets),
        };

        let buckets = shards.overview().await.into_iter().map(describe).collect();
        let mut response = Response::new(Shards { buckets });
        if let Some(taken) = taken {
            response.metadata_mut().insert(GIVE_UP, taken.into());
        }
        Ok(response)
    }
}

impl Operations {
    /// Gives up the shards in the metadata, if it names any. Returns the number of their buckets.
    async fn give_up(&self, metadata: &MetadataMap) -> Result<Option<usize>> {
        let lost: Option<Vec<usize>> = metadata
            .get_all(GIVE_UP)
            .iter()
            .map(|number| number.to_str().ok()?.parse::<usize>().ok()?.checked_sub(1))
            .collect();
        let lost = lost.ok_or_else(|| {
            Error::of(&reasons::INVALID_PARAM).with_message("shards are numbered from 1")
        })?;
        if lost.is_empty() {
            return Ok(None);
        }

        let numbers = Vec::from_iter(lost.iter().map(|shard| (shard + 1).to_string()));
        note_change("order-give-up", &numbers.join(","));

        let buckets = Box::pin(self.0.book.shards.give_up(&lost)).await?;
        tracing::warn!(
            buckets = ranges(&buckets),
            "an operator has given up the orders of lost shards"
        );
        Ok(Some(buckets.len()))
    }

    async fn confirm(&self, id: i64) -> Result<Order> {
        let order = self.0.book.get(id).await?.ok_or_else(not_found)?;
        order.check_manual().map_err(conflict)?;
        let entries = self.0.ledgers.reader().await?.entries(id).await?;
        self.change(id, &|order| order.resolve_as_confirmed(&entries, now_ms()))
            .await
    }

    /// Also returns the stock and the money of an order that the database has lost.
    async fn cancel(&self, id: i64, action: Action) -> Result<Order> {
        if self.0.book.get(id).await?.is_some() {
            let cancel = |order: &mut Order| order.resolve_as_cancelled(action, now_ms());
            return self.change(id, &cancel).await;
        }
        let Entries(entries) = self.0.ledgers.reader().await?.entries(id).await?;
        if entries == [None; 2] {
            return Err(not_found());
        }
        let mut lost = Order {
            id,
            ..Order::default()
        };
        lost.enter(State::Cancelling, RESOLVED, now_ms());
        self.0.book.send(&lost, action).await.map(|()| lost)
    }

    async fn change(
        &self,
        id: i64,
        repair: &(dyn Fn(&mut Order) -> Result<Action, Refusal> + Sync),
    ) -> Result<Order> {
        let change = |order: &mut Order| repair(order).map_err(conflict);
        self.0.book.change(id, &change).await
    }
}

fn conflict(refusal: Refusal) -> Error {
    Error::of(&reasons::CONFLICT).with_message(refusal)
}

/// Writes sorted buckets as `0-511,700`.
fn ranges(buckets: &[Bucket]) -> String {
    let runs = buckets.chunk_by(|first, second| first.number() + 1 == second.number());
    let runs = runs.map(|run| match run {
        [first, .., last] => format!("{}-{}", first.number(), last.number()),
        _ => run[0].number().to_string(),
    });
    runs.collect::<Vec<_>>().join(",")
}
