//! [`Service`]: the database of a service, for cases that need more than a queue.

use std::sync::Arc;

use anyhow::{Result, anyhow};
use catena_data::{Database, Shards, Tables, values};
use catena_queue::{Messaging, Metrics, Options, Queue, namespace::Claimant};
use catena_telemetry::{metrics::Registry, trace::Tracer};
use tempfile::TempDir;

use crate::fixture::Fixture;

pub(crate) struct Service {
    shards: Shards,
    _dir: TempDir,
}

impl Service {
    /// A service with a new database, which has the table `handled`.
    pub(crate) async fn new(name: &'static str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let url = format!("sqlite:{}/service.db", dir.path().display());
        let tables = Tables::new(name, &["CREATE TABLE handled (id {key} NOT NULL)"]);
        let shards = Shards::connect(&[&url], &tables).await;
        let shards = shards.map_err(|error| anyhow!(error.cause()))?;
        let prepared = Messaging::prepare(&shards).await;
        prepared.map_err(|error| anyhow!(error.cause()))?;
        Ok(Self { shards, _dir: dir })
    }

    /// A service whose relay has run in a release without claims.
    pub(crate) async fn upgraded(name: &'static str) -> Result<Self> {
        let service = Self::new(name).await?;
        let lease = "INSERT INTO catena_leases (name, holder, expires_ms) VALUES (?, 1, 0)";
        service.database().execute(lease, values![name]).await?;
        Ok(service)
    }

    pub(crate) fn database(&self) -> &Database {
        &self.shards.databases()[0]
    }

    pub(crate) async fn rows(&self, table: &str) -> Result<i64> {
        let count = format!("SELECT COUNT(*) FROM {table}");
        Ok(self.database().query(&count, values![]).await?[0].integer(0)?)
    }

    /// The queue and the topic of a case, as this service sees them in a namespace.
    pub(crate) async fn in_namespace(&self, f: &Fixture, namespace: &str) -> Result<Fixture> {
        let database = self.database();
        let claimant = Claimant::new(database, &f.url, namespace, database.owner()).await?;
        Ok(f.seen_by(claimant))
    }

    /// Starts the relay.
    pub(crate) fn start(&self, queue: &Arc<dyn Queue>, options: Options) -> Result<Messaging> {
        let (metrics, tracer) = (Metrics::register(&Registry::new()?)?, Tracer::off("test"));
        let (shards, queue) = (self.shards.clone(), queue.clone());
        Ok(Messaging::start(shards, queue, options, metrics, tracer))
    }
}
