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
    module::{Module, SharedKey, parse::without_password},
};
use catena_middleware::{Outbound, Result, Transport};
use catena_queue::{Options, Queue, dead_letters, namespace};
use tokio::sync::Mutex;
use tonic::Request;

use super::store::Store;
use crate::{
    errors::{not_found, unavailable},
    language::t,
    timeouts::TIME_LIMIT,
};

/// The service that the pages for orders and the queue show.
#[derive(Clone, Copy)]
pub struct OrderService {
    /// The built-in service, which serves the gRPC service `OrderOperations`.
    pub module: &'static dyn Module,
    /// The first part of its keys in the store.
    pub key_root: &'static str,
    /// The secret that its operations require.
    pub shared_key: fn(&App) -> SharedKey,
    /// The key with the URL of its queue in a namespace.
    pub queue_location: fn(&str) -> String,
}

pub(crate) struct Chain {
    app: App,
    store: Arc<Store>,
    service: OrderService,
    orders: OnceLock<Result<Transport, String>>,
    /// The open queue, with its URL.
    queue: Mutex<Option<(String, Arc<dyn Queue>)>>,
}

/// A consumer group of a topic.
pub(crate) struct Group {
    pub(crate) topic: String,
    pub(crate) name: String,
    pub(crate) lag: i64,
    pub(crate) dead: i64,
}

impl Chain {
    pub(crate) fn new(app: &App, store: Arc<Store>, service: OrderService) -> Self {
        Self {
            app: app.clone(),
            store,
            service,
            orders: OnceLock::new(),
            queue: Mutex::default(),
        }
    }

    /// Whether the system has the order chain.
    pub(crate) async fn is_in_use(&self) -> bool {
        self.store.is_in_use(self.service.module).await
    }

    fn client(&self) -> Result<OrderOperationsClient<Transport>> {
        let transport = self.orders.get_or_init(|| {
            let channel = self
                .app
                .channel(self.service.module.registered_name())
                .map_err(|error| error.to_string())?;
            Ok(balanced_transport(channel, &Outbound::new(TIME_LIMIT)))
        });
        Ok(OrderOperationsClient::new(
            transport.clone().map_err(unavailable)?,
        ))
    }

    pub(crate) async fn close(&self) {
        let open = self.queue.lock().await.take();
        if let Some((_, queue)) = open {
            queue.close().await;
        }
    }

    /// A call with the key of the chain. An existing key is read without a quorum.
    async fn order_request<T>(&self, message: T) -> Result<Request<T>> {
        let name = self.service.module.registered_name();
        if self.store.stored_instances(name).await?.is_empty() {
            return Err(unavailable(t(
                "no order service is running",
                "订单服务未运行",
            )));
        }

        let location = self.store.prefix(self.service.key_root) + "key";
        let key = match self.store.get(location).await? {
            Some(stored) => stored.value,
            None => (self.service.shared_key)(&self.app).value().await?,
        };

        let mut request = Request::new(message);
        let key = key.try_into().map_err(unavailable)?;
        request.metadata_mut().insert("catena-chain-key", key);
        Ok(request)
    }

    pub(crate) async fn orders(&self, find: FindOrdersRequest) -> Result<ListOrdersResponse> {
        let request = self.order_request(find).await?;
        Ok(self.client()?.find(request).await?.into_inner())
    }

    pub(crate) async fn order(&self, id: &str) -> Result<Order> {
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
    pub(crate) async fn repair(&self, id: String, state: State) -> Result<Order> {
        let resolve_as = state.into();
        let request = self
            .order_request(RepairOrderRequest { id, resolve_as })
            .await?;
        Ok(self.client()?.repair(request).await?.into_inner())
    }

    pub(crate) async fn reconcile(&self, dry_run: bool) -> Result<Reconciliation> {
        let request = self.order_request(ReconcileRequest { dry_run }).await?;
        Ok(self.client()?.reconcile(request).await?.into_inner())
    }

    pub(crate) async fn reconciliations(&self) -> Result<Vec<Run>> {
        let request = self.order_request(ListReconciliationsRequest {}).await?;
        let response = self.client()?.list_reconciliations(request).await?;
        Ok(response.into_inner().runs)
    }

    /// The queue of the order service.
    pub(crate) async fn queue(&self) -> Result<Arc<dyn Queue>> {
        let url = self.queue_url().await?;
        let mut open = self.queue.lock().await;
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
        let queue = namespace::for_operator(queue, self.app.namespace());
        *open = Some((url, queue.clone()));
        Ok(queue)
    }

    /// The order service announces the URL without its password. `--queue-url` has the password.
    async fn queue_url(&self) -> Result<String> {
        let location = (self.service.queue_location)(self.app.namespace());
        let announced = self.store.get(location).await?;
        let missing = || unavailable(t("no order service has run yet", "订单服务尚未运行过"));
        let url = String::from_utf8_lossy(&announced.ok_or_else(missing)?.value).into_owned();
        if !url.contains("***") {
            return Ok(url);
        }

        let own = self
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

    pub(crate) async fn groups(&self) -> Result<Vec<Group>> {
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
