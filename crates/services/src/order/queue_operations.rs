//! [`Operations`]: the gRPC service `catena.order.v1.QueueOperations`, and its client.

use std::time::Duration;

use catena_api::order::{
    QueueCommand, QueueReport, queue_operations_client::QueueOperationsClient,
    queue_operations_server::QueueOperations,
};
use catena_app::{App, Discovery, ServiceName, StartError, balanced_transport};
use catena_middleware::{Error, Outbound};
use tonic::{Request, Response, Status};

use super::{book::TABLES, ctl::failed};
use crate::chain::{QueueAction, RpcResult, chain_key, split};

/// Replaying many dead letters takes long.
const TIME_LIMIT: Duration = Duration::from_secs(600);

pub(super) struct Operations {
    pub(super) app: App,
    pub(super) url: String,
}

#[tonic::async_trait]
impl QueueOperations for Operations {
    async fn run(&self, request: Request<QueueCommand>) -> RpcResult<QueueReport> {
        let (call, command) = split(request);
        chain_key(&self.app).check(&call).await?;
        let action: QueueAction = serde_json::from_str(&command.json)
            .map_err(|error| Status::invalid_argument(format!("unknown command: {error}")))?;
        if let Some((name, target)) = action.change() {
            catena_app::audit::note_change(name, &target);
        }
        let text = action.run(&self.url, self.app.namespace()).await;
        let text = text.map_err(Status::failed_precondition)?;
        Ok(Response::new(QueueReport { text }))
    }
}

/// Has an order service run a subcommand of `catena ctl queue`. `None` if no instance is registered.
pub async fn run_on_order_service(
    app: &App,
    action: &QueueAction,
) -> Result<Option<String>, StartError> {
    let service = ServiceName::new(TABLES.owner())?;
    if app
        .registry()
        .instances(&service)
        .await?
        .instances
        .is_empty()
    {
        return Ok(None);
    }

    let json = serde_json::to_string(action).map_err(Error::internal)?;
    let mut request = Request::new(QueueCommand { json });
    *request.metadata_mut() = chain_key(app).metadata().await?;
    let transport = balanced_transport(app.channel(TABLES.owner())?, &Outbound::new(TIME_LIMIT));
    let report = QueueOperationsClient::new(transport).run(request).await;
    Ok(Some(report.map_err(failed)?.into_inner().text))
}
