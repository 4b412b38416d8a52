//! [`StoreDatabase`]: the replicated store as the database of a service.

use std::{fmt, sync::Arc};

use catena_client::{
    Kv,
    pb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse},
};
use catena_middleware::{
    deadline,
    error::{Error, Result, reasons},
};
use tokio::time::timeout;

use crate::{error::store_error, pools::STATEMENT_LIMIT};

/// The store, with the errors and the time limits of a database.
#[derive(Clone)]
pub struct StoreDatabase {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) namespace: String,
}

impl StoreDatabase {
    /// The namespace, which must be part of every key.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Reads a key or a range of keys.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        self.kv.range(request).await.map_err(store_error)
    }

    /// Executes a transaction. It is sent once: after an error, its outcome may be unknown.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        self.kv.txn(request).await.map_err(store_error)
    }

    /// Gives the calls of one operation the time limit of a statement.
    pub async fn limited<T>(&self, operation: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = deadline::outbound_timeout(STATEMENT_LIMIT)?;
        let result = timeout(limit, operation).await;
        result.map_err(|_elapsed| Error::of(&reasons::DEADLINE_EXCEEDED))?
    }
}

impl fmt::Debug for StoreDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreDatabase")
            .field("namespace", &self.namespace)
            .finish_non_exhaustive()
    }
}
