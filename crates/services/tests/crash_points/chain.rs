//! [`Chain`]: the store, the services and the databases of one run.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    ops::Range,
    rc::Rc,
    sync::{Arc, mpsc},
    time::Duration,
};

use catena_client::request;
use catena_data::values;
use catena_queue::{Options, Queue};
use catena_server::{Member, Runtime, ServerConfig, Url};
use framework::free_port;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sqlx::{
    AssertSqlSafe, FromRow, SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteRow},
};
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

use crate::{
    WAIT_LIMIT,
    customers::Accepted,
    eventually,
    faults::Faults,
    instance::{Flags, Instance, Service},
    mocks::{Mocks, SECRET},
};

/// Authenticates the calls of an operator.
pub(crate) const CHAIN_KEY: &str = "key-of-the-test";

thread_local! {
    /// The ports of the four services and of the store. The runs of a thread follow each other.
    static PORTS: [u16; 5] = std::array::from_fn(|_| free_port());
}

pub(crate) struct Chain {
    pub(crate) seed: u64,
    pub(crate) random: RefCell<StdRng>,
    pub(crate) faults: Arc<Faults>,
    pub(crate) mocks: Arc<Mocks>,
    /// The queue without faults.
    pub(crate) queue: Arc<dyn Queue>,
    /// The orders that the service has accepted, by id.
    pub(crate) accepted: RefCell<BTreeMap<i64, Accepted>>,
    flags: RefCell<Flags>,
    instances: RefCell<BTreeMap<Service, Rc<Instance>>>,
    store: RefCell<Option<Member>>,
    databases: [SqlitePool; 4],
    dir: TempDir,
}

impl Chain {
    /// Starts the store and the mock servers. A case changes settings, then calls `start`.
    pub(crate) async fn new(case: &str, seed: u64) -> Self {
        let mut random =
            StdRng::seed_from_u64(seed << 32 | u64::from(catena_data::murmur2(case.as_bytes())));
        let (dir, faults) = (
            TempDir::new().unwrap(),
            Arc::new(Faults::new(random.random())),
        );
        let url = |name: &str| format!("sqlite:{}/{name}.db", dir.path().display());
        let mut options = Options::default();
        options.retention = None;

        let connect = async || catena_queue::connect(&url("queue"), &options).await;
        let open = |service: Service| {
            let options: SqliteConnectOptions = url(service.module().name()).parse().unwrap();
            SqlitePool::connect_lazy_with(options.busy_timeout(WAIT_LIMIT))
        };
        let mut flags = Flags::from([("queue.url".to_owned(), url("queue"))]);
        for service in Service::ALL {
            let name = service.module().name();
            flags.insert(format!("{name}.database"), url(name));
            flags.insert(format!("{name}.listen"), address(service as usize));
        }

        let chain = Self {
            seed,
            random: RefCell::new(random),
            mocks: Mocks::start(faults.clone()).await,
            faults,
            queue: eventually("the queue is open", connect).await,
            accepted: RefCell::default(),
            flags: RefCell::new(flags),
            instances: RefCell::default(),
            store: RefCell::default(),
            databases: Service::ALL.map(open),
            dir,
        };
        chain.set("endpoints", &format!("http://{}", address(4)));

        // On a busy machine, the renewals of shorter leases would keep the queue's file locked.
        chain.set("queue.lease-time", "5s");
        chain.set("queue.retry-pause", "100ms");
        chain.set("order.step-timeout", "1h");
        chain.set(
            "notification.webhooks",
            &format!("{}/webhooks", chain.mocks.url),
        );
        chain.set("notification.webhook-secret", SECRET);
        chain.use_provider(chain.pick(0..2) == 1);
        chain.start_store().await;

        let kv = chain.store.borrow().as_ref().unwrap().kv();
        let put = async || {
            kv.put(request::put("/order-chain/v1/default/key", CHAIN_KEY))
                .await
        };
        eventually("the store has the key", put).await;
        chain
    }

    /// A number that depends on the seed.
    pub(crate) fn pick(&self, range: Range<usize>) -> usize {
        self.random.borrow_mut().random_range(range)
    }

    /// Changes a setting for the instances that start from now on.
    pub(crate) fn set(&self, name: &str, value: &str) {
        self.flags.borrow_mut().insert(name.into(), value.into());
    }

    pub(crate) fn setting(&self, name: &str) -> String {
        self.flags.borrow()[name].clone()
    }

    /// Selects the HTTP provider, or the built-in balances.
    pub(crate) fn use_provider(&self, is_used: bool) {
        self.set(
            "payment.provider",
            if is_used { &self.mocks.url } else { "" },
        );
    }

    pub(crate) async fn start_store(&self) {
        let mut config = ServerConfig::new("one", self.dir.path().join("store"));
        config.listen_client = vec![Url::http("127.0.0.1", PORTS.with(|ports| ports[4]))];
        config.listen_peer = vec![Url::http("127.0.0.1", 0)];
        config.advertise_client = Vec::new();
        config.heartbeat = Duration::from_millis(50);
        config.election = Duration::from_millis(500);
        let member = Member::start(config, Runtime::system()).await.unwrap();
        member.ready().await;
        self.store.replace(Some(member));
    }

    pub(crate) async fn stop_store(&self) {
        self.store.take().unwrap().stop().await;
    }

    /// Starts all services, and gives them products and balances.
    pub(crate) async fn start(&self) {
        for service in Service::ALL {
            self.launch(service).await;
        }
        self.stock_up().await;
    }

    /// Starts an instance that the caller owns, with the current settings.
    pub(crate) async fn instance(&self, service: Service) -> Instance {
        let flags = self.flags.borrow().clone();
        let start = async || Instance::start(service, flags.clone(), self.faults.clone()).await;
        eventually("a service starts", start).await
    }

    pub(crate) fn kill(&self, service: Service) {
        self.instances.borrow_mut().remove(&service).unwrap();
    }

    /// With every fifth seed, the new instance waits until the leases of the dead one have expired.
    /// Otherwise they are ended first, which saves that time.
    pub(crate) async fn revive(&self, service: Service) {
        if !self.seed.is_multiple_of(5) {
            self.end_leases(service).await;
        }
        self.launch(service).await;
    }

    async fn end_leases(&self, service: Service) {
        let name = service.module().registered_name();
        let end = format!("UPDATE catena_leases SET expires_ms = 0 WHERE name = '{name}'");
        self.execute(service, &end).await;
        let queue = self.queue.database().unwrap();
        let leave = "UPDATE catena_queue_groups SET state = json_set(state, '$.members', json_object()) WHERE name = ?";
        let leave = async || queue.execute(leave, values![name]).await;
        eventually("the group has no members", leave).await;
    }

    async fn launch(&self, service: Service) {
        let instance = Rc::new(self.instance(service).await);
        self.instances.borrow_mut().insert(service, instance);
    }

    /// Kills a service, and starts it again.
    pub(crate) async fn crash(&self, service: Service) {
        self.kill(service);
        self.revive(service).await;
    }

    /// Kills all services at once, and starts them again.
    pub(crate) async fn crash_all(&self) {
        self.instances.take();
        for service in Service::ALL {
            self.revive(service).await;
        }
    }

    /// See [`Instance::freeze`].
    pub(crate) async fn freeze(&self, service: Service) -> mpsc::SyncSender<()> {
        let instance = self.instances.borrow()[&service].clone();
        instance.freeze().await
    }

    pub(crate) async fn stop(self) {
        self.instances.take();
        self.queue.close().await;
        for database in &self.databases {
            database.close().await;
        }
        self.stop_store().await;
    }

    /// A new connection to a service.
    pub(crate) fn channel(&self, service: Service) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{}", address(service as usize)));
        endpoint.unwrap().timeout(WAIT_LIMIT).connect_lazy()
    }

    /// The sum of a service's metrics whose name or labels contain a text. It grows with each call
    /// of a method that has this name.
    pub(crate) async fn calls(&self, service: Service, method: &str) -> f64 {
        let address = address(service as usize);
        let metrics = eventually("the metrics are read", async || {
            framework::http_get(&address, "/metrics").await
        })
        .await;
        let lines = metrics.body.lines().filter(|line| line.contains(method));
        let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        values.sum()
    }

    pub(crate) fn database(&self, service: Service) -> &SqlitePool {
        &self.databases[service as usize]
    }

    pub(crate) async fn rows<T>(&self, service: Service, sql: &str) -> Vec<T>
    where
        T: for<'a> FromRow<'a, SqliteRow> + Send + Unpin,
    {
        let query = sqlx::query_as(AssertSqlSafe(sql));
        query.fetch_all(self.database(service)).await.unwrap()
    }

    /// `rest` follows `FROM`.
    pub(crate) async fn count(&self, service: Service, rest: &str) -> usize {
        let sql = format!("SELECT COUNT(*) FROM {rest}");
        self.rows::<(i64,)>(service, &sql).await[0].0 as usize
    }

    /// Runs statements in one transaction.
    pub(crate) async fn execute(&self, service: Service, sql: &str) {
        let script = sqlx::raw_sql(AssertSqlSafe(format!("BEGIN IMMEDIATE; {sql}; COMMIT")));
        script.execute(self.database(service)).await.unwrap();
    }
}

fn address(index: usize) -> String {
    format!("127.0.0.1:{}", PORTS.with(|ports| ports[index]))
}
