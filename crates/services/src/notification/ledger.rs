//! [`ResultLedger`]: the gRPC service through which the reconciliation finds lost results.

use std::time::Duration;

use catena_api::ledger::{
    AuditRequest, AuditResponse, Entry, ListEntriesRequest, ListEntriesResponse, State,
    ledger_server::Ledger,
};
use catena_app::module::SharedKey;
use catena_data::{Database, FromRow, millis, now_ms, row, values};
use tonic::{Request, Response};

use crate::chain::{COMPLETE_SINCE, ENTRIES_MAX, RpcResult, split};

/// Older results are not sent again. By default, consumers recognise a duplicate for seven days.
const AGE_MAX: Duration = Duration::from_secs(6 * 24 * 3600);

row! { struct Notified { order_id: String, state: String } }

/// Has an entry for each notification: `TAKEN` for a confirmed order, and otherwise `RETURNED`.
pub(super) struct ResultLedger {
    pub(super) database: Database,
    pub(super) key: SharedKey,
    pub(super) retention: Duration,
}

#[tonic::async_trait]
impl Ledger for ResultLedger {
    async fn list(&self, request: Request<ListEntriesRequest>) -> RpcResult<ListEntriesResponse> {
        let (call, ListEntriesRequest { after, limit }) = split(request);
        self.key.check(&call).await?;

        // The ids are text. Those of a few days have the same length, and so sort like numbers.
        let page = "FROM order_notifications WHERE order_id > ? ORDER BY order_id LIMIT ?";
        let values = values![after.to_string(), limit.clamp(1, ENTRIES_MAX)];
        let rows = self.database.query(&Notified::select(page), values).await?;

        let entry = |row: Notified| Entry {
            order_id: row.order_id.parse().unwrap_or_default(),
            state: match &*row.state {
                "CONFIRMED" => State::Taken,
                _ => State::Returned,
            } as i32,
            amount: 0,
        };
        let entries = Notified::all(&rows)?.into_iter().map(entry).collect();
        let mut response = Response::new(ListEntriesResponse { entries });

        // Half of the retention leaves room for clocks that differ.
        let since = now_ms() - millis(AGE_MAX.min(self.retention / 2));
        response.metadata_mut().insert(COMPLETE_SINCE, since.into());
        Ok(response)
    }

    /// Notifications have no amounts to add up.
    async fn audit(&self, request: Request<AuditRequest>) -> RpcResult<AuditResponse> {
        self.key.check(&split(request).0).await?;
        Ok(Response::new(AuditResponse::default()))
    }
}
