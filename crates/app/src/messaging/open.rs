//! Opens the databases and the queue of a process, and closes them at its end.

use std::sync::Arc;

use catena_data::{
    Admission, Database, DatabaseKeys, IdentityGuard, OpenError, ShardGuard, Tables,
};
use catena_queue::{
    Messaging, Metrics, Queue,
    namespace::{self, Claimant},
};
use catena_util::task::{join_all, spawn};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use super::MessagingSettings;
use crate::{App, Health, StartError, settings::parse::without_password};

/// The queue that the services of a process share.
pub(crate) struct OpenQueue {
    queue: Arc<dyn Queue>,
    /// Whether it is the queue in the settings, which other namespaces may share.
    is_shared: bool,
    metrics: Metrics,
    admission: Admission,
    /// For each service, what stops it. They must end before the queue is closed.
    stops: Arc<Mutex<Vec<BoxFuture<'static, ()>>>>,
}

impl App {
    /// Opens the database of [`Settings::database`](crate::Settings::database), migrates it, and
    /// connects it with the queue. Call it once.
    ///
    /// The program is not ready while the database is down, or if the store remembers another
    /// database or another queue for the service. Everything is closed at shutdown.
    pub async fn messaging(&self, tables: &Tables) -> Result<Messaging, StartError> {
        let urls = &self.messaging_settings()?.databases;
        let urls: Vec<&str> = urls.iter().map(String::as_str).collect();
        let name = &self.inner.settings.name;
        Box::pin(self.open_messaging(tables, &urls, ("--database", tables.owner()), name)).await
    }

    /// Like [`messaging`](Self::messaging), with the databases that `flag` sets. All services with the
    /// same `system` must use the same queue.
    #[doc(hidden)]
    pub async fn messaging_at(
        &self,
        tables: &Tables,
        urls: &[&str],
        flag: &'static str,
        system: &str,
    ) -> Result<Messaging, StartError> {
        self.open_messaging(tables, urls, (flag, system), tables.owner())
            .await
    }

    /// `traced_as` is the name of the service in traces.
    async fn open_messaging(
        &self,
        tables: &Tables,
        urls: &[&str],
        (flag, system): (&'static str, &str),
        traced_as: &str,
    ) -> Result<Messaging, StartError> {
        let (service, settings) = (tables.owner(), self.messaging_settings()?);
        catena_data::check_name("name of a service", service)
            .map_err(|error| StartError::Setting(error.message().to_owned()))?;

        let unusable = |cause| {
            StartError::Setting(format!(
                "cannot use the database of {service} ({flag}): {cause}"
            ))
        };

        let keys = DatabaseKeys::new(self.kv(), self.namespace(), service);
        let mut shard_guard = Box::pin(ShardGuard::open(urls, tables, keys.clone()))
            .await
            .map_err(|error| unusable(error.cause()))?;
        let shards = shard_guard.shards();
        Messaging::prepare(&shards)
            .await
            .map_err(|error| unusable(error.cause()))?;

        let connect = || async {
            let queue = catena_queue::connect(&settings.queue_url, &settings.options).await;
            let url = without_password(&settings.queue_url);
            let queue = queue.map_err(|cause| {
                StartError::Setting(format!("cannot use the queue {url} (--queue-url): {cause}"))
            })?;
            self.adopt_queue(queue, system, true).await
        };

        let open = self.inner.queue.get_or_try_init(connect).await?;
        let (mut queue, database) = (open.queue.clone(), &shards.databases()[0]);
        let mut claimant = None;
        if open.is_shared {
            let new = Claimant::new(database, &settings.queue_url, self.namespace(), system);
            claimant = Some(new.await.map_err(|error| unusable(error.to_string()))?);
        }

        let guard = self.guard(database, service, flag).await?;
        shard_guard.start(self.inner.settings.is_store_embedded, flag);
        if let Some(claimant) = claimant {
            let claimant = claimant.with_database(guard.token(), keys);
            queue = namespace::for_service(queue, claimant, open.admission.clone());
        }

        // The relay and the consumers work from here on, before any service listens.
        self.start_exporter()?;
        let messaging = Messaging::start(
            shards,
            queue,
            settings.options.clone(),
            open.metrics.clone(),
            self.tracer(traced_as),
        );

        let admissions = [guard.admission(), open.admission.clone()];
        let check = format!("{service}-database").leak();
        self.assign_check(check, service);
        self.health().set(
            check,
            admissions[0].check().and(messaging.shards().readiness()),
        );

        let readiness = follow_readiness(self.health(), check, messaging.clone(), admissions);
        let (readiness, stopped) = (AbortOnDropHandle::new(spawn(readiness)), messaging.clone());
        open.stops.lock().push(Box::pin(async move {
            drop(readiness);
            stopped.stop().await;
            shard_guard.release().await;
            guard.release().await;
            for database in stopped.shards().databases() {
                database.close().await;
            }
        }));
        Ok(messaging)
    }

    /// Uses this queue instead of the one in the settings, for tests that inject faults.
    #[doc(hidden)]
    pub async fn use_queue(&self, queue: Arc<dyn Queue>, system: &str) -> Result<(), StartError> {
        let adopt = || self.adopt_queue(queue, system, false);
        self.inner.queue.get_or_try_init(adopt).await.map(drop)
    }

    /// The URL of the queue, with its password.
    #[doc(hidden)]
    pub fn queue_url(&self) -> Result<&str, StartError> {
        Ok(&self.messaging_settings()?.queue_url)
    }

    async fn adopt_queue(
        &self,
        queue: Arc<dyn Queue>,
        system: &str,
        is_shared: bool,
    ) -> Result<OpenQueue, StartError> {
        let (name, flag) = (&*format!("{system}.queue").leak(), "--queue-url");
        let guard = match queue.database() {
            Some(database) => self.guard(database, name, flag).await?,
            None => {
                let keys = DatabaseKeys::new(self.kv(), self.namespace(), name);
                let queue = queue.clone();
                IdentityGuard::for_kafka(keys, flag, move || {
                    let queue = queue.clone();
                    Box::pin(async move { queue.cluster_id().await })
                })
            }
        };

        let open = OpenQueue {
            queue: queue.clone(),
            is_shared,
            metrics: Metrics::register(&self.metrics())?,
            admission: guard.admission(),
            stops: Arc::default(),
        };

        let stops = open.stops.clone();
        self.on_stop(async move {
            let stops = std::mem::take(&mut *stops.lock());
            join_all(stops).await;
            queue.close().await;
            guard.release().await;
        });
        Ok(open)
    }

    /// Claims a database for the service `name`. `flag` sets the database.
    #[doc(hidden)]
    pub async fn claim_database(
        &self,
        database: &Database,
        name: &str,
        flag: &'static str,
    ) -> Result<IdentityGuard, OpenError> {
        let keys = DatabaseKeys::new(self.kv(), self.namespace(), name);
        IdentityGuard::start(database, keys, self.inner.settings.is_store_embedded, flag).await
    }

    /// Starts an [`IdentityGuard`]. Statements on `database` then fail while other instances use a different database.
    async fn guard(
        &self,
        database: &Database,
        name: &'static str,
        flag: &'static str,
    ) -> Result<IdentityGuard, StartError> {
        let guard = self.claim_database(database, name, flag).await;
        let guard =
            guard.map_err(|error| StartError::Setting(format!("{flag}: {}", error.cause())))?;
        database.require(guard.admission());
        Ok(guard)
    }

    fn messaging_settings(&self) -> Result<&MessagingSettings, StartError> {
        let missing = || {
            StartError::Setting("the program has no database: call `Settings::database`".to_owned())
        };
        self.inner.settings.messaging.as_ref().ok_or_else(missing)
    }
}

async fn follow_readiness(
    health: Health,
    check: &'static str,
    messaging: Messaging,
    admissions: [Admission; 2],
) {
    let [mut database, mut queue] = admissions;
    let mut reachable = Ok(());
    loop {
        let shards = messaging.shards().readiness();
        health.set(
            check,
            database
                .check()
                .and(queue.check())
                .and(shards.clone())
                .and(reachable.clone()),
        );

        tokio::select! {
            // The causes are not included, because anyone can read `/readyz`.
            error = messaging.next_database_error() => reachable = error.map_or(Ok(()), |error| Err(error.message().to_owned())),
            () = database.changed() => {}
            () = queue.changed() => {}
            () = messaging.shards().readiness_changed(&shards) => {}
        }
    }
}
