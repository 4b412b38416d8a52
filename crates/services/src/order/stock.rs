//! [`StockCache`]: the prices and the stock that the inventory service has reported.

use std::time::Duration;

use catena_api::{
    inventory::{GetProductRequest, Product, inventory_client::InventoryClient},
    order::Stock,
};
use catena_data::{Cache, millis, now_ms};
use catena_middleware::{Error, Result, Transport};
use prost::Message;
use tonic::Request;

use crate::chain::PRODUCT_NOT_FOUND;

/// For this time, an order can get the previous price.
pub(super) const FRESH_FOR: Duration = Duration::from_secs(1);

/// The time limit of one call. If an inventory instance hangs, the call is retried once after this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// When the inventory service was asked for a product. In the cache, this field follows those of the
/// product.
#[derive(Clone, Copy, Message)]
pub(super) struct Asked {
    #[prost(int64, tag = "1000")]
    ms: i64,
}

impl Asked {
    /// Whether an order may get the price without a further check.
    pub(super) fn is_recent(self, now: i64) -> bool {
        (0..millis(FRESH_FOR)).contains(&(now - self.ms))
    }
}

pub(super) struct StockCache {
    pub(super) cache: Cache,
    pub(super) inventory: InventoryClient<Transport>,
}

impl StockCache {
    /// `None` if there is no such product.
    pub(super) async fn get(&self, sku: &str) -> Result<Option<(Stock, Asked)>> {
        let load = async {
            match self.load(sku).await {
                // Another instance may work.
                Err(error) if error.code() >= 500 => self.load(sku).await,
                result => result,
            }
        };
        let cached = self.cache.get(sku, Box::pin(load)).await?;
        let Some(encoded) = cached.value else {
            return Ok(None);
        };

        let Product {
            sku,
            price_cents,
            available,
            ..
        } = Product::decode(&*encoded).map_err(Error::internal)?;
        let stock = Stock {
            sku,
            price_cents,
            available,
            stale: cached.is_stale,
        };

        let asked = Asked::decode(&*encoded).map_err(Error::internal)?;
        Ok(Some((stock, asked)))
    }

    async fn load(&self, sku: &str) -> Result<Option<Vec<u8>>> {
        let mut request = Request::new(GetProductRequest {
            sku: sku.to_owned(),
        });
        request.set_timeout(CALL_TIMEOUT);

        let asked = Asked { ms: now_ms() }.encode_to_vec();
        match self
            .inventory
            .clone()
            .get_product(request)
            .await
            .map_err(Error::from)
        {
            Ok(product) => Ok(Some([product.get_ref().encode_to_vec(), asked].concat())),
            Err(error) if error.is(&PRODUCT_NOT_FOUND) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
