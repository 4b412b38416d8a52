//! [`Products`]: the gRPC service `catena.inventory.v1.Inventory`.

use catena_api::inventory::{
    AddStockRequest, GetProductRequest, ListProductsRequest, ListProductsResponse, Product,
    PutProductRequest, inventory_server::Inventory,
};
use catena_app::audit::note_change;
use catena_data::{Database, FromRow, Row, row, values};
use catena_middleware::{
    Error, Reason, Result,
    validate::{Checker, Field, Rule},
};
use futures_util::future::BoxFuture;
use tonic::{Request, Response};

use crate::chain::{
    Callers, PRODUCT_NOT_FOUND, RpcResult, check_sku, idempotency_key, is_new_request, page_size,
    split,
};

static STOCK_OUT_OF_RANGE: Reason = Reason::new(
    409,
    "STOCK_OUT_OF_RANGE",
    "库存超出范围",
    "the stock would be negative, or too large",
);

/// With this limit, the total of the largest order fits into 63 bits.
const AMOUNT_MAX: i64 = 1_000_000_000_000;

const NAME: Field = Field::new(
    "name",
    "名称",
    &[
        Rule::Required,
        Rule::NotBlank,
        Rule::Printable,
        Rule::MaxChars(200),
    ],
);
const PRICE: Field = Field::new(
    "price_cents",
    "价格",
    &[Rule::Required, Rule::Gte(0), Rule::Lte(AMOUNT_MAX)],
);
const QUANTITY: Field = Field::new(
    "quantity",
    "数量",
    &[
        Rule::Required,
        Rule::Gte(-AMOUNT_MAX),
        Rule::Lte(AMOUNT_MAX),
    ],
);

row! { struct ProductRow { sku: String, name: String, price_cents: i64, available: i64 } }

const CREATE: &str =
    "INSERT INTO products (sku, name, price_cents, available, received) VALUES (?, ?, ?, ?, ?)";

pub(super) struct Products {
    pub(super) database: Database,
    pub(super) callers: Callers,
}

#[tonic::async_trait]
impl Inventory for Products {
    async fn get_product(&self, request: Request<GetProductRequest>) -> RpcResult<Product> {
        let (sku, mut checker) = (request.into_inner().sku, Checker::new());
        check_sku(&mut checker, "sku", &sku);
        checker.finish()?;
        Ok(Response::new(self.read(&sku).await?))
    }

    async fn list_products(
        &self,
        request: Request<ListProductsRequest>,
    ) -> RpcResult<ListProductsResponse> {
        let (request, mut checker) = (request.into_inner(), Checker::new());
        let size = page_size(&mut checker, request.limit);
        if !request.cursor.is_empty() {
            check_sku(&mut checker, "cursor", &request.cursor);
        }
        checker.finish()?;

        let page = ProductRow::select("FROM products WHERE sku > ? ORDER BY sku LIMIT ?");
        let rows = self
            .database
            .query(&page, values![request.cursor, size as i64 + 1])
            .await?;
        let products: Vec<Product> = rows.iter().take(size).map(product).collect::<Result<_>>()?;
        let last = products.last().filter(|_| rows.len() > size);
        let next_cursor = last.map(|last| last.sku.clone()).unwrap_or_default();
        Ok(Response::new(ListProductsResponse {
            products,
            next_cursor,
        }))
    }

    async fn put_product(&self, request: Request<PutProductRequest>) -> RpcResult<Product> {
        let (
            call,
            PutProductRequest {
                sku,
                name,
                price_cents,
            },
        ) = split(request);

        note_change("product-put", &sku);
        self.callers.require_admin(&call)?;

        let mut checker = Checker::new();
        check_sku(&mut checker, "sku", &sku);
        checker.text(&NAME, name.as_deref());
        checker.integer(&PRICE, price_cents);
        checker.finish()?;

        if !self
            .database
            .insert_new(CREATE, values![&sku, name.clone(), price_cents, 0, 0])
            .await?
        {
            let update = "UPDATE products SET name = ?, price_cents = ? WHERE sku = ?";
            self.database
                .execute(update, values![name, price_cents, &sku])
                .await?;
        }
        Ok(Response::new(self.read(&sku).await?))
    }

    async fn add_stock(&self, request: Request<AddStockRequest>) -> RpcResult<Product> {
        let (call, AddStockRequest { sku, quantity }) = split(request);
        note_change("stock-add", &sku);
        self.callers.require_admin(&call)?;

        let mut checker = Checker::new();
        check_sku(&mut checker, "sku", &sku);
        checker.integer(&QUANTITY, quantity);
        let key = idempotency_key(&mut checker, &call, false);
        checker.finish()?;
        self.read(&sku).await?;

        let mut tx = self.database.begin().await?;
        if is_new_request(&mut tx, key, &format!("stock/{sku}"), quantity).await? {
            let add = "UPDATE products SET available = available + ?, received = received + ? WHERE sku = ? AND available + ? BETWEEN 0 AND ?";
            if tx
                .execute(
                    add,
                    values![quantity, quantity, &sku, quantity, 1000 * AMOUNT_MAX],
                )
                .await?
                == 0
            {
                return Err(Error::of(&STOCK_OUT_OF_RANGE).into());
            }
        }
        tx.commit().await?;
        Ok(Response::new(self.read(&sku).await?))
    }
}

impl Products {
    async fn read(&self, sku: &str) -> Result<Product> {
        let rows = self
            .database
            .query(
                &ProductRow::select("FROM products WHERE sku = ?"),
                values![sku],
            )
            .await?;
        product(rows.first().ok_or_else(|| Error::of(&PRODUCT_NOT_FOUND))?)
    }
}

fn product(row: &Row) -> Result<Product> {
    let row = ProductRow::from_row(row)?;
    Ok(Product {
        sku: row.sku,
        name: row.name,
        price_cents: row.price_cents,
        available: row.available,
    })
}

/// There is no cake, so that an order can be rejected.
pub(super) fn create_examples(database: Database) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let mut tx = database.begin().await?;
        for (sku, name, cents, stock) in [
            ("tea", "Green tea", 450, 1000),
            ("coffee", "Coffee beans", 1200, 1000),
            ("cake", "Lemon cake", 350, 0),
        ] {
            tx.insert_new(CREATE, values![sku, name, cents, stock, stock])
                .await?;
        }
        tx.commit().await
    })
}
