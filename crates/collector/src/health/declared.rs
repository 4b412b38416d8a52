//! [`DeclaredChecks`]: the checks of services whose crates depend on this one.

use std::{sync::Arc, time::Duration};

use catena_client::Result;
use catena_util::task::join_all;

use super::Check;
use crate::alerts::AlertKind;

/// The checks that a service declares. They run in other processes, also while the service is down.
#[tonic::async_trait]
pub trait CheckSource: Send + Sync {
    /// The kind of the alerts that these checks raise.
    fn alert_kind(&self) -> AlertKind;

    /// Runs the checks, and returns within `limit`. Of several checks for one alert, the last counts.
    async fn checks(&self, limit: Duration) -> Vec<Check>;

    /// Forgets the failures of a place, because an operator has closed their incident.
    async fn forget(&self, place: &str) -> Result<()>;
}

/// All sources of a program, which passes them to the collector and the console.
#[derive(Clone)]
pub struct DeclaredChecks(pub Vec<Arc<dyn CheckSource>>);

impl DeclaredChecks {
    pub(crate) async fn checks(&self, limit: Duration) -> Vec<Check> {
        let running = Vec::from_iter(self.0.iter().map(|source| source.checks(limit)));
        join_all(running).await.concat()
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
