//! The methods of [`Client`] for incidents, objectives, receivers and silences.

use std::time::Duration;

use bytes::Bytes;
use catena_middleware::Result;
use http::Method;
use tokio::time::Instant;

use super::{Incident, NewSilence, ObjectiveStatus, ReceiverStatus, Silence};
use crate::Client;

/// The time for finding the collectors, and for their tests.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

impl Client {
    /// The open incidents, and then the last resolved ones; in each group, the newest first.
    pub async fn incidents(&self) -> Result<Vec<Incident>> {
        self.get("/v1/incidents").await
    }

    /// One incident.
    pub async fn incident(&self, id: u64) -> Result<Incident> {
        self.get(&format!("/v1/incidents/{id}")).await
    }

    /// Resolves an incident whose subjects were removed on purpose.
    pub async fn close_incident(&self, id: u64) -> Result<Incident> {
        self.post(&format!("/v1/incidents/{id}/close"), &()).await
    }

    /// The objectives of the services that have had requests or messages.
    pub async fn objectives(&self) -> Result<Vec<ObjectiveStatus>> {
        self.get("/v1/objectives").await
    }

    /// The receivers of each collector, by its id.
    pub(crate) async fn receivers(
        &self,
        deadline: Instant,
    ) -> Result<Vec<(String, Result<Vec<ReceiverStatus>>)>> {
        self.ask_each(deadline, |client| async move {
            client.get("/v1/receivers").await
        })
        .await
    }

    /// Makes each collector send a test alert, because each may have to take over.
    pub(crate) async fn test_receivers(
        &self,
    ) -> Result<Vec<(String, Result<Vec<ReceiverStatus>>)>> {
        self.ask_each(Instant::now() + TEST_TIMEOUT, |client| async move {
            client.post("/v1/receivers/test", &()).await
        })
        .await
    }

    /// The silences that have not ended.
    pub async fn silences(&self) -> Result<Vec<Silence>> {
        self.get("/v1/silences").await
    }

    /// Creates a silence.
    pub async fn silence(&self, silence: &NewSilence) -> Result<Silence> {
        self.post("/v1/silences", silence).await
    }

    /// Removes a silence.
    pub async fn unsilence(&self, id: u64) -> Result<()> {
        let path = format!("/v1/silences/{id}");
        self.send(Method::DELETE, &path, Bytes::new()).await?;
        Ok(())
    }
}
