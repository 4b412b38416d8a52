//! [`Chain`]: the orders and their queue.

use std::sync::{Arc, OnceLock};

use catena_api::order::{
    FindOrdersRequest, ListOrdersResponse, ListReconciliationsRequest, Order, ReconcileRequest,
    Reconciliation, RepairOrderRequest, State, order_operations_client::OrderOperationsClient,
    reconciliations::Run,
};
use catena_app::{
    App, balanced_transport,
    data::sqlite_file,
    module::{Module, parse::without_password},
};
use catena_console::section::{Console, TIME_LIMIT, not_found, t, unavailable};
use catena_middleware::{Outbound, Result, Transport};
use catena_queue::{Options, Queue, dead_letters, namespace};
use tokio::sync::Mutex;
use tonic::Request;

use crate::{
    OrderModule,
    chain::{chain_key, key_location, queue_location},
};

/// What a console keeps open between its requests.
pub(super) struct Connections {
    app: App,
    orders: OnceLock<Result<Transport, String>>,
    /// The open queue, with its URL.
    queue: Mutex<Option<(String, Arc<dyn Queue>)>>,
}

impl Connections {
    pub(super) fn new(app: &App) -> Self {
        Self {
            app: app.clone(),
            orders: OnceLock::new(),
            queue: Mutex::default(),
        }
    }

    pub(super) async fn close(&self) {
        let open = self.queue.lock().await.take();
        if let Some((_, queue)) = open {
            queue.close().await;
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Chain<'a> {
    pub(super) console: &'a Console,
    pub(super) connections: &'a Connections,
}

/// A consumer group of a topic.
pub(super) struct Group {
    pub(super) topic: String,
    pub(super) name: String,
    pub(super) lag: i64,
    pub(super) dead: i64,
}

impl Chain<'_> {
    fn client(&self) -> Result<OrderOperationsClient<Transport>> {
        let transport = self.connections.orders.get_or_init(|| {
            let channel = self
                .connections
                .app
                .channel(OrderModule.registered_name())
                .map_err(|error| error.to_string())?;
            Ok(balanced_transport(channel, &Outbound::new(TIME_LIMIT)))
        });
        Ok(OrderOperationsClient::new(
            transport.clone().map_err(unavailable)?,
        ))
    }

    /// A call with the key of the chain. An existing key is read without a quorum.
    async fn order_request<T>(&self, message: T) -> Result<Request<T>> {
        let name = OrderModule.registered_name();
        if !self.console.has_instances(name).await? {
            return Err(unavailable(t(
                "no order service is running",
                "订单服务未运行",
            )));
        }

        let app = &self.connections.app;
        let key = match self
            .console
            .read_for_call(key_location(app.namespace()))
            .await?
        {
            Some(stored) => stored,
            None => chain_key(app).value().await?,
        };

        let mut request = Request::new(message);
        let key = key.try_into().map_err(unavailable)?;
        request.metadata_mut().insert("catena-chain-key", key);
        Ok(request)
    }

    pub(super) async fn orders(&self, find: FindOrdersRequest) -> Result<ListOrdersResponse> {
        let request = self.order_request(find).await?;
        Ok(self.client()?.find(request).await?.into_inner())
    }

    pub(super) async fn order(&self, id: &str) -> Result<Order> {
        let find = FindOrdersRequest {
            id: id.to_owned(),
            ..FindOrdersRequest::default()
        };
        let order = self.orders(find).await?.orders.pop();
        order
            .filter(|_| !id.is_empty())
            .ok_or_else(|| not_found(id))
    }

    /// Repeats the current step of an order, or ends it in a state.
    pub(super) async fn repair(&self, id: String, state: State) -> Result<Order> {
        let resolve_as = state.into();
        let request = self
            .order_request(RepairOrderRequest { id, resolve_as })
            .await?;
        Ok(self.client()?.repair(request).await?.into_inner())
    }

    pub(super) async fn reconcile(&self, dry_run: bool) -> Result<Reconciliation> {
        let request = self.order_request(ReconcileRequest { dry_run }).await?;
        Ok(self.client()?.reconcile(request).await?.into_inner())
    }

    pub(super) async fn reconciliations(&self) -> Result<Vec<Run>> {
        let request = self.order_request(ListReconciliationsRequest {}).await?;
        let response = self.client()?.list_reconciliations(request).await?;
        Ok(response.into_inner().runs)
    }

    /// The queue of the order service.
    pub(super) async fn queue(&self) -> Result<Arc<dyn Queue>> {
        let url = self.queue_url().await?;
        let mut open = self.connections.queue.lock().await;
        if let Some((_, queue)) = open.as_ref().filter(|(known, _)| *known == url) {
            return Ok(queue.clone());
        }

        // Opening would create it.
        if sqlite_file(&url).is_some_and(|file| !file.exists()) {
            let text = t("the queue is not on this machine: ", "队列不在本机：");
            return Err(unavailable(format!("{text}{url}")));
        }

        let mut options = Options::default();
        // The services know the retention and the size limit.
        (options.retention, options.max_bytes) = (None, u64::MAX);

        let queue = catena_queue::connect(&url, &options)
            .await
            .map_err(unavailable)?;
        let queue = namespace::for_operator(queue, self.connections.app.namespace());
        *open = Some((url, queue.clone()));
        Ok(queue)
    }

    /// The order service announces the URL without its password. `--queue-url` has the password.
    async fn queue_url(&self) -> Result<String> {
        let location = queue_location(self.connections.app.namespace());
        let announced = self.console.read_for_call(location).await?;
        let missing = || unavailable(t("no order service has run yet", "订单服务尚未运行过"));
        let url = String::from_utf8_lossy(&announced.ok_or_else(missing)?).into_owned();
        if !url.contains("***") {
            return Ok(url);
        }

        let own = self
            .connections
            .app
            .queue_url()
            .ok()
            .filter(|own| without_password(own) == url);
        let text = t(
            "the queue needs a password: set --queue-url",
            "队列需要密码：请设置 --queue-url",
        );
        own.map(str::to_owned).ok_or_else(|| unavailable(text))
    }

    pub(super) async fn groups(&self) -> Result<Vec<Group>> {
        let (queue, mut groups) = (self.queue().await?, Vec::new());
        let mut names = queue.topic_names().await?;
        names.retain(|name| !dead_letters::is_dead_letter_topic(name));

        for name in names {
            let topic = queue.topic(&name).await?.unwrap_or_default();
            for group in topic.groups.keys() {
                groups.push(Group {
                    topic: name.clone(),
                    name: group.clone(),
                    lag: topic.lag(group),
                    dead: dead_letters::count(&*queue, &name, group).await?,
                });
            }
        }
        Ok(groups)
    }
}
