//! [`Messaging`]: the databases of a service, connected with a queue.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use catena_data::{Database, Lease, OpenError, Shards, check_name, outbox};
use catena_middleware::{Error, Result, reasons};
use catena_telemetry::trace::Tracer;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::{
    Failures, Handler, Job, Metrics, Note, Schedule, Tasks,
    barrier_trim::BarrierTrim,
    consumer::Consumer,
    job,
    monitor::{self, Status},
    note,
    parking::{self, Parking, Retries},
    relay::Relay,
};
use crate::{Options, Queue};

/// The longest pause between two trims of the barrier.
const TRIM_INTERVAL: Duration = Duration::from_secs(10);

/// The databases of a service, connected with a queue. What the service's transactions publish is
/// sent to the queue. Clones share everything.
#[derive(Clone)]
pub struct Messaging {
    shared: Arc<Shared>,
    tasks: Arc<Tasks>,
}

pub(super) struct Shared {
    pub(super) service: &'static str,
    pub(super) shards: Shards,
    pub(super) queue: Arc<dyn Queue>,
    pub(super) options: Options,
    pub(super) metrics: Metrics,
    tracer: Tracer,
    pub(super) status: watch::Sender<Status>,
    /// One for each database.
    leases: Vec<Lease>,
    consumers: Mutex<Vec<Arc<Consumer>>>,
}

impl Shared {
    pub(super) fn consumers(&self) -> Vec<Arc<Consumer>> {
        self.consumers
            .lock()
            .expect("no panic under this lock")
            .clone()
    }
}

impl Messaging {
    /// Adds the tables that [`start`](Self::start) needs.
    #[doc(hidden)]
    pub async fn prepare(shards: &Shards) -> Result<(), OpenError> {
        let database = &shards.databases()[0];
        database.migrate(&parking::TABLES).await?;
        database.migrate(&note::TABLES).await
    }

    /// Starts the relays.
    #[doc(hidden)]
    pub fn start(
        shards: Shards,
        queue: Arc<dyn Queue>,
        options: Options,
        metrics: Metrics,
        tracer: Tracer,
    ) -> Self {
        let tasks = Arc::new(Tasks::default());
        let compete = |database: &Database| {
            let (lease, task) = Lease::new(database.clone(), options.lease_time, tasks.stopping());
            tasks.spawn(task);
            lease
        };

        let shared = Arc::new(Shared {
            service: shards.databases()[0].owner(),
            leases: shards.databases().iter().map(compete).collect(),
            shards,
            queue,
            options,
            metrics,
            tracer,
            status: watch::Sender::default(),
            consumers: Mutex::default(),
        });

        tasks.spawn_until_stopped(monitor::watch_outboxes(shared.clone()));
        tasks.spawn_until_stopped(monitor::watch_queue_size(shared.clone()));
        tasks.spawn_until_stopped(monitor::watch_lag(shared.clone()));

        let this = Self { shared, tasks };
        for (shard, database) in this.shards().databases().iter().enumerate() {
            let relay = Relay::new(database.clone(), this.queue(), this.shared.tracer.clone());
            this.repeat_on(
                shard,
                "send the outbox",
                Schedule::Signal(outbox::SIGNAL),
                Box::new(relay),
            );
        }

        let pause = (this.shared.options.barrier_retention / 4).min(TRIM_INTERVAL);
        let trim = BarrierTrim {
            shared: this.shared.clone(),
            mark: None,
        };
        this.repeat("trim the barrier", Schedule::Every(pause), Box::new(trim));
        this
    }

    /// The database; the first one if there are several shards.
    pub fn database(&self) -> &Database {
        &self.shards().databases()[0]
    }

    /// All databases.
    pub fn shards(&self) -> &Shards {
        &self.shared.shards
    }

    /// The queue. Publish through a transaction instead, if a message belongs to a change.
    pub fn queue(&self) -> Arc<dyn Queue> {
        self.shared.queue.clone()
    }

    /// Gives the messages of a topic to a handler, until the service stops. The consumer group is
    /// the name of the service, so each message goes to one of its instances.
    ///
    /// Fails if a name is invalid, or if the topic has a handler already.
    pub fn consume(&self, topic: &str, handler: impl Handler) -> Result<()> {
        self.consume_boxed(topic, Box::new(handler))
    }

    fn consume_boxed(&self, topic: &str, handler: Box<dyn Handler>) -> Result<()> {
        let Shared {
            service, options, ..
        } = &*self.shared;
        check_name("topic", topic)?;
        check_name("group", service)?;

        let mut consumers = self
            .shared
            .consumers
            .lock()
            .expect("no panic under this lock");
        if consumers.iter().any(|consumer| consumer.topic == topic) {
            return Err(Error::of(&reasons::CONFLICT)
                .with_message(format!("the topic {topic} has a handler already")));
        }

        let consumer = Arc::new(Consumer {
            topic: topic.to_owned(),
            group: service,
            handler,
            shards: self.shards().clone(),
            parking: Parking::new(self.database().clone(), topic, options.clone()),
            trimmed: Note::new(self.database(), &format!("trimmed/{topic}")),
            barrier_retention: options.barrier_retention,
            metrics: self.shared.metrics.clone(),
            tracer: self.shared.tracer.clone(),
            lease: self
                .database()
                .has_single_writer()
                .then(|| self.shared.leases[0].clone()),
        });

        // A counter that begins at 0 shows its first increase.
        consumer
            .metrics
            .consumed
            .with_label_values(&[topic, service]);
        consumers.push(consumer.clone());
        self.tasks
            .spawn(consumer.clone().run(self.queue(), self.tasks.stopping()));

        self.repeat(
            "repeat failed messages",
            Schedule::Signal(parking::SIGNAL),
            Box::new(Retries {
                consumer,
                has_parked: true,
            }),
        );
        Ok(())
    }

    /// Fails with 503 while the queue or an outbox is full. Call it before accepting new work. It
    /// uses a measurement of the last second, and costs nothing.
    pub fn check_capacity(&self) -> Result<()> {
        self.shared.status.borrow().check_capacity()
    }

    /// Waits for the next measurement, and returns an error if the first database is down.
    #[doc(hidden)]
    pub async fn next_database_error(&self) -> Option<Error> {
        let mut status = self.shared.status.subscribe();
        let _sender_is_alive = status.changed().await;
        status.borrow().database_error.clone()
    }

    /// Repeats a job on the elected instance. `work` completes the log message "cannot …".
    #[doc(hidden)]
    pub fn repeat(&self, work: &str, schedule: Schedule, job: Box<dyn Job>) {
        self.repeat_on(0, work, schedule, job);
    }

    /// Does something in the background, and repeats it until it succeeds.
    #[doc(hidden)]
    pub fn once(&self, work: &str, run: fn(Database) -> BoxFuture<'static, Result<()>>) {
        let (database, mut failures) = (
            self.database().clone(),
            Failures::new(self.shared.service, work),
        );
        self.tasks.spawn_until_stopped(async move {
            while failures.check(run(database.clone()).await).await.is_none() {}
        });
    }

    fn repeat_on(&self, shard: usize, work: &str, schedule: Schedule, job: Box<dyn Job>) {
        let (database, lease) = (
            &self.shards().databases()[shard],
            &self.shared.leases[shard],
        );
        let failures = Failures::new(self.shared.service, work);
        self.tasks.spawn_until_stopped(job::repeat(
            job,
            schedule,
            database.clone(),
            lease.clone(),
            failures,
        ));
    }

    /// Stops all tasks, and hands the partitions and the relays over to other instances.
    #[doc(hidden)]
    pub async fn stop(&self) {
        self.tasks.stop().await;
        // A handler can hold a clone of this object.
        self.shared
            .consumers
            .lock()
            .expect("no panic under this lock")
            .clear();
    }
}

impl std::fmt::Debug for Messaging {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Messaging")
            .field("service", &self.shared.service)
            .finish_non_exhaustive()
    }
}
