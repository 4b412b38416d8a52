//! [`DeclaredChecks`]: the health checks that built-in services declare.

use std::{sync::Arc, time::Duration};

use catena_app::{
    App,
    module::{Module, Parts},
};
use catena_client::Result;
use catena_util::task::join_all;
use tokio::time::{Instant, timeout_at};

use super::Check;
use crate::alerts::AlertKind;

const RESTORE_DATABASES: &str = ". A service refuses a database that lacks its latest changes. In that \
    case, stop this machine, and run `catena backup restore --databases-only` with the last complete \
    backup of another machine";

/// The checks that a service declares. They run in other processes, also while the service is down.
#[tonic::async_trait]
pub trait CheckSource: Send + Sync {
    /// The kind of the alerts that these checks raise.
    fn alert_kind(&self) -> AlertKind;

    /// Runs the checks, and returns within `limit`. Of several checks for one alert, the last counts.
    async fn checks(&self, limit: Duration) -> Vec<Check>;

    /// Forgets the failures of a place, because an operator has closed their incident.
    async fn forget(&self, _place: &str) -> Result<()> {
        Ok(())
    }

    /// The services that have an SQLite database on a machine.
    async fn databases_on(&self, _host: &str) -> Result<Vec<String>> {
        Ok(Vec::new())
    }
}

/// All sources of a program.
#[derive(Clone)]
pub struct DeclaredChecks(Vec<Arc<dyn CheckSource>>);

impl DeclaredChecks {
    /// The sources that these services declare.
    pub fn of(modules: &[&dyn Module], app: &App) -> Self {
        Self(
            modules
                .iter()
                .flat_map(|module| Parts::of(*module, app))
                .collect(),
        )
    }

    pub(crate) async fn checks(&self, limit: Duration) -> Vec<Check> {
        let running = Vec::from_iter(self.0.iter().map(|source| source.checks(limit)));
        join_all(running).await.concat()
    }

    /// Adds the SQLite databases of a machine to the check of its old disk, because only the store
    /// catches up. Returns within `limit`.
    pub(crate) async fn name_old_databases(&self, checks: &mut [Check], limit: Duration) {
        let deadline = Instant::now() + limit;
        for check in checks {
            let Some(host) = &check.old_disk_of else {
                continue;
            };
            let mut services = Vec::new();
            for source in &self.0 {
                if let Ok(Ok(found)) = timeout_at(deadline, source.databases_on(host)).await {
                    services.extend(found);
                }
            }

            if !services.is_empty() {
                check.detail += &format!(
                    "; no other member can repair its SQLite databases: {}",
                    services.join(", ")
                );
                check.advice += RESTORE_DATABASES;
            }
        }
    }

    pub(crate) async fn forget(&self, kind: AlertKind, place: &str) -> Result<()> {
        for source in &self.0 {
            if source.alert_kind() == kind {
                source.forget(place).await?;
            }
        }
        Ok(())
    }
}
