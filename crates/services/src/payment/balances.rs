//! [`Balances`]: the gRPC service `catena.payment.v1.Payments`.

use catena_api::payment::{Balance, DepositRequest, GetBalanceRequest, payments_server::Payments};
use catena_app::audit::note_change;
use catena_data::{Database, values};
use catena_middleware::{
    Error, Reason, Result,
    validate::{Checker, Field, Rule},
};
use futures_util::future::BoxFuture;
use tonic::{Request, Response};

use crate::chain::{Callers, RpcResult, idempotency_key, is_new_request, split};

static BALANCE_OUT_OF_RANGE: Reason = Reason::new(
    409,
    "BALANCE_OUT_OF_RANGE",
    "余额超出范围",
    "the balance would be negative, or too large",
);

const CENTS_MAX: i64 = 1_000_000_000_000_000;

const CENTS: Field = Field::new(
    "cents",
    "金额",
    &[Rule::Required, Rule::Gte(-CENTS_MAX), Rule::Lte(CENTS_MAX)],
);

const CREATE: &str = "INSERT INTO balances (user_name, cents, deposited) VALUES (?, ?, ?)";

pub(super) struct Balances {
    pub(super) database: Database,
    pub(super) callers: Callers,
}

#[tonic::async_trait]
impl Payments for Balances {
    async fn get_balance(&self, request: Request<GetBalanceRequest>) -> RpcResult<Balance> {
        let (call, request) = split(request);
        Ok(Response::new(
            self.read(self.callers.user(&call, &request.user).await?)
                .await?,
        ))
    }

    async fn deposit(&self, request: Request<DepositRequest>) -> RpcResult<Balance> {
        let (call, DepositRequest { user, cents }) = split(request);
        note_change("balance-deposit", &user);
        self.callers.require_admin(&call)?;

        let (user, mut checker) = (self.callers.user(&call, &user).await?, Checker::new());
        checker.integer(&CENTS, cents);
        let key = idempotency_key(&mut checker, &call, false);
        checker.finish()?;

        let mut tx = self.database.begin().await?;
        if is_new_request(&mut tx, key, &format!("deposit/{user}"), cents).await? {
            let add = "UPDATE balances SET cents = cents + ?, deposited = deposited + ? WHERE user_name = ? AND cents + ? BETWEEN 0 AND ?";
            let values = values![cents, cents, &user, cents, CENTS_MAX];
            // On MySQL, an insert takes a shared lock on an existing row. Concurrent deposits that
            // began with it would deadlock.
            if tx.execute(add, values.clone()).await? == 0 {
                tx.insert_new(CREATE, values![&user, 0, 0]).await?;
                if tx.execute(add, values).await? == 0 {
                    return Err(Error::of(&BALANCE_OUT_OF_RANGE).into());
                }
            }
        }
        tx.commit().await?;
        Ok(Response::new(self.read(user).await?))
    }
}

impl Balances {
    async fn read(&self, user: String) -> Result<Balance> {
        let rows = self
            .database
            .query(
                "SELECT cents FROM balances WHERE user_name = ?",
                values![&user],
            )
            .await?;
        let cents = rows.first().map_or(Ok(0), |row| row.integer(0))?;
        Ok(Balance { user, cents })
    }
}

pub(super) fn create_example(database: Database) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        database
            .insert_new(CREATE, values!["guest", 100_000, 100_000])
            .await
            .map(drop)
    })
}
